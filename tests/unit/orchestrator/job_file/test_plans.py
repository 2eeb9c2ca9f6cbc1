"""Plans of coding agents: the jobs that ask for one, what a plan may hold, and its job file."""

import json

import msgspec
import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from codeconvoy.orchestrator.job_file.job_yaml import parse
from codeconvoy.orchestrator.job_file.loading import roles_asked
from codeconvoy.orchestrator.job_file.plans import job_file_text
from codeconvoy.orchestrator.service.submissions import read_job
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import CODING_AGENT_SECONDS, Budget, JobSpec, OnMove, Pipeline, TaskSpec
from codeconvoy.workers.coding.wording.plan_format import parse_plan
from codeconvoy.workers.roles.registry import load_roles


def submitted(**fields):
    job = {"repository": "/r", "goal": "g", "planner": "codex"} | fields
    return read_job(json.dumps(job).encode(), load_roles(None))


def test_naming_a_coding_agent_as_the_planner_is_enough():
    job = submitted()
    assert (roles_asked(job), job.round_seconds) == (("codex",), CODING_AGENT_SECONDS)


@pytest.mark.parametrize(
    ("fields", "field"),
    [
        ({"files": ["*"]}, "files"),
        ({"pipeline": {"generate": ["codex", "generator"]}}, "pipeline.generate[1]"),
        ({"planner": "nobody", "plans_goals": True}, "planner"),
        ({"planner": "", "files": ["*"], "plan_only": True}, "plan_only"),
        ({"planner": "", "tasks": [{"role": "codex", "needs": ["x"]}]}, "tasks[0].needs[0]"),
    ],
)
def test_a_bad_submission_is_refused(fields, field):
    with pytest.raises(BadInput) as refused:
        submitted(**fields)
    assert refused.value.field == field


@pytest.mark.parametrize(
    ("tasks", "message"),
    [
        ([], "0 steps"),
        ([{"goal": "g"}] * 201, "201 steps"),
        ([{"goal": "g" * 250_000}], "Shorten"),
        ([{"goal": " "}], "empty"),
        ([{"goal": "a\0"}], "zero byte"),
        ([{"goal": "g", "role": "git"}], "unknown role"),
        ([{"goal": "g", "after": []}], "unknown field"),
        ([{"goal": "g", "needs": ["x"]}], "unknown task id"),
    ],
)
def test_a_bad_plan_is_explained(tasks, message):
    with pytest.raises((BadInput, msgspec.DecodeError), match=message):
        parse_plan(json.dumps({"tasks": tasks}).encode(), ["codex"])


@pytest.mark.extended
@given(st.text("a1ü😀 \t\r\n\x1b\x85\u2028#:-*&'\"|"))
@example("Fix #12\n  then: this\n")
def test_a_job_file_holds_exactly_the_job(goal):
    tasks = (
        TaskSpec(role="r", id="1", goal=goal),
        TaskSpec(role="r", needs=("1",), writes=("*.py",), priority=0),
    )
    job = JobSpec(repository="/r", goal=goal, tasks=tasks, budget=Budget(usd=1e-7), on_move=OnMove.IGNORE)
    text = job_file_text(job)
    assert msgspec.structs.replace(parse(text.encode()), given=None) == job
    assert "max_rounds" not in text
    assert text.index("\ngoal:") < text.index("\ntasks:") < text.index("\nrepository:")


def test_a_role_for_planning_gets_none_of_the_tasks(tmp_path):
    (path := tmp_path / "roles.toml").write_text(
        '[roles.architect]\nkind = "plan"\nprovider = "agent"\noptions.preset = "codex"'
    )
    job = JobSpec(
        repository="/r", goal="g", planner="architect", pipeline=Pipeline(generate=("architect", "codex"))
    )
    assert read_job(msgspec.json.encode(job), load_roles(path)).pipeline.generate == ("codex",)
