"""A job that calls a model gets the default budget, unless something else bounds it or its user lifts it."""

import json

import msgspec
import pytest

from codeconvoy.orchestrator.actions.delegation import delegated_job
from codeconvoy.orchestrator.actions.submit import preview
from codeconvoy.orchestrator.client.options import make_job
from codeconvoy.orchestrator.fleet.announcing import assumed_prices
from codeconvoy.orchestrator.job_file.loading import free_roles, paid_roles
from codeconvoy.orchestrator.service.submissions import read_job
from codeconvoy.schemas.budget import Ceilings
from codeconvoy.schemas.default_budget import with_default_budget
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_settings import GoalSettings, JobLimits, JobSettings, with_settings
from codeconvoy.schemas.job_spec import Budget
from codeconvoy.schemas.roles import CODING_AGENT, Role, RoleKind
from codeconvoy.workers.roles.registry import load_roles
from tests.support.samples.git_repos import repository

ROLES = {
    **load_roles(),
    "script": Role("script", RoleKind.EDIT, "", CODING_AGENT, options={"argv": "true"}),
    "asking": Role("asking", RoleKind.EDIT, "", "openai", model="gpt-5.4"),
}
DEFAULT = Budget(usd=20, is_default=True)
UNLIMITED = Budget(is_unlimited=True)
NO_CEILINGS = Ceilings()


def accepted(record, ceilings=NO_CEILINGS):
    spec = read_job(record, ROLES)
    return with_default_budget(spec, paid_roles(spec, ROLES), ceilings)


def record_of(role="codex", **fields):
    task = {"role": role, "goal": "Add paging", **({"path": "a.py"} if role == "asking" else {})}
    pipeline = {"generate": [], "review": [], "test": []}
    return json.dumps({"repository": "/shop", "tasks": [task], "pipeline": pipeline, **fields}).encode()


@pytest.mark.parametrize(
    ("fields", "budget"),
    [
        ({}, DEFAULT),
        ({"role": "asking"}, DEFAULT),
        ({"group": {"name": "g"}}, DEFAULT),
        ({"budget": {"task_usd": 2}}, Budget(usd=20, task_usd=2, is_default=True)),
        ({"role": "script"}, Budget()),
        ({"budget": 0}, UNLIMITED),
        ({"budget": {"usd": 0}}, UNLIMITED),
        ({"budget": 5}, Budget(usd=5)),
        ({"budget": {"tokens": 9}}, Budget(tokens=9)),
        ({"budget": {"seconds": 9}}, Budget(seconds=9)),
        ({"group": {"name": "g", "usd": 1}}, Budget()),
    ],
    ids=str,
)
def test_a_record_with_tasks(fields, budget):
    assert accepted(record_of(**fields)).budget == budget


@pytest.mark.parametrize("ceiling", ["job_usd", "owner_day_usd", "fleet_day_usd"])
def test_a_ceiling_replaces_the_default(ceiling):
    assert accepted(record_of(), Ceilings(**{ceiling: 500})).budget == Budget()


@pytest.mark.parametrize(
    ("agent", "in_file", "options", "budget"),
    [
        ("codex", "", {}, DEFAULT),
        ("script", "", {}, Budget()),
        ("codex", "budget = 0", {}, UNLIMITED),
        ("codex", "budget = 50", {}, Budget(usd=50)),
        ("codex", "budget = 50", {"budget": 0}, UNLIMITED),
        ("codex", "budget = 0", {"budget": 3}, Budget(usd=3)),
    ],
    ids=str,
)
def test_the_goals_of_a_command(tmp_path, agent, in_file, options, budget):
    repo = repository(tmp_path / "shop", {"convoy.toml": f'agent = "{agent}"\n{in_file}'.encode()})
    job = make_job(repo, ["Add paging"], options, tmp_path / "cache", print)
    submitted = accepted(msgspec.json.encode(preview(job, ROLES, tmp_path / "cache").submitted))
    assert preview(submitted, ROLES, tmp_path / "cache").spec.budget == budget


def test_the_settings_of_an_old_log_give_no_budget():
    spec = read_job(b'{"repository": "/shop", "goals": ["Add paging"]}', ROLES)
    goals = GoalSettings(agents=("codex",), model="", usd=0, limits=JobLimits.of(spec))
    assert with_settings(spec, JobSettings(directory="", goals=goals)).budget == Budget()


def test_an_agent_that_delegates_can_only_lower_the_default():
    spec = read_job(record_of(), ROLES)
    assert accepted(msgspec.json.encode(delegated_job(spec, None, None, is_sandboxed=True))).budget == DEFAULT
    with pytest.raises(BadInput, match=r"the default budget allows up to \$20.00"):
        delegated_job(spec, 21, None, is_sandboxed=True)


@pytest.mark.parametrize(
    ("role", "model", "is_assumed"),
    [
        ("claude-code", "claude-opus-9-9", True),
        ("claude-code", "opus", False),
        ("codex", "mine", True),
        ("codex", "gpt-5.4", False),
        ("codex", "", False),
        ("script", "my-own", False),
    ],
)
def test_an_assumed_price_is_known_before_the_first_call(role, model, is_assumed):
    assert bool(assumed_prices(ROLES[role], model)) == is_assumed


def test_only_a_program_without_a_model_is_free():
    proxied = Role("proxied", RoleKind.EDIT, "", CODING_AGENT, options={"argv": "true", "key": "KEY"})
    assert free_roles({**ROLES, "proxied": proxied}) == ("script",)
