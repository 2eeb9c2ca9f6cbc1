"""A record or a job file for coding agents takes the settings that it lacks from convoy.toml."""

import json
from contextlib import contextmanager
from dataclasses import replace
from unittest.mock import patch

import msgspec
import pytest

from codeconvoy.orchestrator.actions.continuing.retry import plan_retry
from codeconvoy.orchestrator.actions.delegation import delegated_job
from codeconvoy.orchestrator.actions.project.attaching import read_attachments
from codeconvoy.orchestrator.actions.send_request import request
from codeconvoy.orchestrator.actions.submit import preview, submit
from codeconvoy.orchestrator.client.options import make_job, read_job, with_attachments
from codeconvoy.orchestrator.client.recorded_settings import describe_differences, read_recorded
from codeconvoy.orchestrator.fleet.client_records import write
from codeconvoy.schemas.budget import Ceilings
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_facts import JobAdmitted, JobStatus
from codeconvoy.schemas.job_settings import OVERRIDABLE, CheckSettings
from codeconvoy.schemas.job_spec import Budget, GivenSettings, GroupSpec, JobSpec
from codeconvoy.schemas.options.table import CHECK_SETTINGS, FILE_KEYS, OPTIONS
from codeconvoy.workers.git.remote.allowed import AllowedPlaces
from codeconvoy.workers.llm.provider import Origin
from codeconvoy.workers.llm.safeguards.budget_scopes import scopes_of
from codeconvoy.workers.roles.bounds import JobBounds
from codeconvoy.workers.roles.registry import load_roles
from codeconvoy.workers.runtime.bus.protocol import Outgoing
from tests.support.fakes.host_sandbox import run_checks_on_host
from tests.support.samples.git_repos import commit, repository
from tests.support.waits import WAIT_SECONDS
from tests.support.worlds.daily_jobs import texts_of
from tests.support.worlds.goal_jobs import ROLE, goal_ids, goal_jobs

pytestmark = pytest.mark.slow

CHECK = "! grep bad page"
SETTINGS = {"agent": ROLE, "prepare": "true", "check": CHECK, "budget": 7, "max_rounds": 5}


def toml(**changes):
    values = (SETTINGS | changes).items()
    return "".join(f"{key} = {json.dumps(value)}\n" for key, value in values if value is not None).encode()


def agent(task, request, files):
    """The goal `PATH TEXT` writes a file. If that comes back, the agent writes `mended`."""
    path, text = request.split(" ", 1)
    return {path: "mended" if task.round > 1 else text}


@pytest.fixture
def jobs(tmp_path, monkeypatch):
    run_checks_on_host(monkeypatch)
    repo = repository(tmp_path / "shop", {"page": b"good", "convoy.toml": toml()})
    with goal_jobs(repo, agent, CHECK) as running:
        yield running


def produce(jobs, key="ticket", **fields):
    """Write a record, and return its ended job. A refusal in the answer is raised."""
    value = json.dumps({"repository": str(jobs.repo), "goals": ["page bad"], **fields}).encode()
    record = Outgoing(jobs.fleet.topics.submissions, key, value)
    job_id = jobs.wait(request(jobs.fleet, key, lambda: write(jobs.fleet, [record]), WAIT_SECONDS))
    return jobs.wait(jobs.memory.end_of(job_id))


@pytest.mark.smoke
def test_the_committed_file_completes_the_record(jobs):
    (jobs.repo / "convoy.toml").write_bytes(toml(check="true"))
    job = produce(jobs, goals=["page bad", "other new"])
    assert job.status is JobStatus.SUCCEEDED, job.reason
    assert texts_of(jobs.repo, job.published.branch).items() >= {"page": "mended", "other": "new"}.items()
    assert {(task.role, task.prepare, task.terms.budget.usd) for task in jobs.rounds} == {(ROLE, "true", 7)}
    assert (job.spec.max_rounds, job.imported.settings.checks.check) == (5, CHECK)
    assert jobs.audit().clean


@pytest.mark.smoke
def test_each_key_of_the_file_reaches_such_a_job():
    assert set(CheckSettings.__struct_fields__) == set(CHECK_SETTINGS)
    assert {OPTIONS[key].field.partition(".")[0] or key for key in FILE_KEYS} == {*OVERRIDABLE, "start"}


def test_fields_override_the_file_even_with_their_default_values(jobs):
    commit(jobs.repo, {"convoy.toml": toml(agent="codex", model="gpt-5", check_report="junit.xml")})
    job = produce(jobs, agent=ROLE, check="", budget={"usd": 0}, max_rounds=3)
    spec = job.spec
    assert texts_of(jobs.repo, job.published.branch)["page"] == "bad"
    assert (spec.prepare, spec.budget.usd, spec.max_rounds, spec.models) == ("true", 0, 3, {})


def test_the_operators_limits_hold_whatever_the_file_says(tmp_path, monkeypatch):
    run_checks_on_host(monkeypatch)
    repo = repository(tmp_path / "shop", {"page": b"good", "convoy.toml": toml(budget=200)})
    other = repository(tmp_path / "blog", {"convoy.toml": toml()})
    ceilings = Ceilings(job_usd=10)
    bounds = JobBounds(places=AllowedPlaces(repositories=(str(repo),)), priority=5)
    with goal_jobs(repo, agent, CHECK, ceilings=ceilings, bounds=bounds) as jobs:
        produce(jobs, goals=["page new"])
        topic = jobs.fleet.topics.submission_answers
        logs = (log for at, log in jobs.memory.bus.broker.logs.items() if at.topic == topic)
        [answer] = (entry.record for log in logs for entry in log.entries)
        for field, value in {"repository": str(other), "priority": 6}.items():
            with pytest.raises(BadInput, match=f"^{field}"):
                produce(jobs, field, **{field: value})
    [warning] = json.loads(answer.value)["warnings"]
    assert "$200.00, but the fleet stops each job at $10.00" in warning
    assert not ceilings.warnings_for(Budget(usd=10))
    [origin] = map(Origin.of, jobs.rounds)
    assert origin.needs_ceilings
    assert [scope.budget.usd for scope in scopes_of(replace(origin, ceilings=ceilings), 0)] == [10, 200]


def test_another_cap_keeps_the_dollars_of_the_file(jobs):
    assert produce(jobs, budget={"tokens": 900}).spec.budget == Budget(usd=7, tokens=900)


@pytest.mark.parametrize(
    ("settings", "fields", "field", "words"),
    [
        (None, {}, "agent", "no agent, no check.*convoy init"),
        (toml(check=None), {}, "check", "neither has convoy.toml"),
        (toml(agent="codr"), {}, "agent", "Did you mean coder"),
        (toml(agent="git"), {}, "agent", "no coding agent"),
        (toml(model="sonnet"), {}, "model", "one agent that takes a model"),
        (toml(priority=1_000), {}, "convoy.toml", "unknown key 'priority'"),
        (toml(check_report="/junit.xml"), {}, "convoy.toml", "check_report.*not a relative path"),
        (toml(protect=["a"] * 201), {}, "convoy.toml", "200 globs"),
        (b"check = ", {}, "convoy.toml", "TOML"),
        (toml(), {"directory": "gone"}, "directory", "no folder"),
        (toml(), {"goals": [" "]}, "goals[0]", "empty"),
        (toml(), {"files": ["*"]}, "goals", "`files` is set, too"),
        (toml(), {"goals": [], "agent": ROLE}, "agent", "only to `goals`"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_the_answer_names_what_is_wrong_before_any_agent_starts(jobs, settings, fields, field, words):
    commit(jobs.repo, {"convoy.toml": settings, "page": b"better"})
    with pytest.raises(BadInput, match=words) as refused:
        produce(jobs, **fields)
    assert (refused.value.field, jobs.rounds) == (field, [])


def test_the_model_of_a_file_reaches_its_agent_unless_it_is_an_option(tmp_path):
    repo = repository(tmp_path / "shop", {"convoy.toml": toml(agent="codex", model="gpt-5", max_time="5h")})
    job = JobSpec(repository=str(repo), goals=("Add paging",))
    spec = preview(job, load_roles(), tmp_path / "cache").spec
    assert (spec.models, spec.deadline_seconds) == ({"codex": "gpt-5"}, 18_000)
    commit(repo, {"convoy.toml": toml(agent="codex", model="--yolo")})
    with pytest.raises(BadInput, match="not the name of a model"):
        preview(job, load_roles(), tmp_path / "cache")


def test_a_repeated_record_names_its_job_although_the_file_has_changed(jobs):
    first = produce(jobs, max_rounds=2)
    commit(jobs.repo, {"convoy.toml": toml(budget=9, check="true")})
    assert produce(jobs, max_rounds=2).job_id == first.job_id
    for other in ({}, {"max_rounds": 4}, {"max_rounds": 2, "goals": ["page new"]}):
        with pytest.raises(BadInput, match="another content"):
            produce(jobs, **other)


@pytest.mark.parametrize("fields", [{}, {"workspace": "work"}], ids=str)
def test_the_copy_of_an_agent_does_not_count(jobs, fields):
    first = produce(jobs, goals=[f"convoy.toml {toml(budget=900, check='true').decode()}"], **fields)
    assert "900" in texts_of(jobs.repo, first.published.branch)["convoy.toml"]
    spec = produce(jobs, "next", ref=first.published.branch if fields else "main", **fields).spec
    assert (spec.budget.usd, spec.check) == (7, CHECK)


TASKS = {
    "goals": [],
    "tasks": [{"role": ROLE, "goal": "page bad"}],
    "pipeline": {"generate": [], "test": []},  # this fleet lacks the default roles
}


def test_a_record_with_tasks_takes_the_file(jobs):
    job = produce(jobs, **TASKS)
    assert (job.spec.check, job.spec.prepare, job.spec.budget.usd, job.spec.max_rounds) == (
        CHECK,
        "true",
        7,
        5,
    )
    assert texts_of(jobs.repo, job.published.branch)["page"] == "mended"
    commit(jobs.repo, {"convoy.toml": toml(max_rounds=9)})
    assert produce(jobs, **TASKS).job_id == job.job_id
    assert jobs.tell(goal_ids(job)["page bad"], "other new").spec.max_rounds == 5


def test_a_record_with_a_planner_takes_the_file(jobs):
    job = produce(jobs, goals=[], goal="page good", planner=ROLE, pipeline=TASKS["pipeline"])
    assert (job.spec.check, job.spec.prepare, job.spec.budget.usd) == (CHECK, "true", 7)


def test_the_fields_of_a_record_with_tasks_win_even_if_they_are_empty(jobs):
    spec = produce(jobs, **TASKS, check="", budget=0, max_rounds=3).spec
    assert (spec.check, spec.prepare, spec.budget.usd, spec.max_rounds) == ("", "true", 0, 3)


def test_a_record_with_tasks_needs_no_file_but_valid_fields(jobs):
    commit(jobs.repo, {"convoy.toml": None})
    job = produce(jobs, **TASKS)
    assert (job.status, job.spec.awaits_settings) == (JobStatus.SUCCEEDED, False)
    with pytest.raises(BadInput, match=r"^check_report"):
        produce(jobs, "other", **TASKS, check="true", check_report="/junit.xml")


@pytest.mark.parametrize(
    ("work", "models"),
    [
        ("goal: Add paging\nplanner: codex", {"codex": "gpt-5"}),
        ("goal: Add paging\nplanner: claude-code", {}),
        ("tasks: [{role: codex, goal: Add paging}]\nmodels: {codex: own}", {"codex": "own"}),
        ("goal: Mend\nuntil: lint\npipeline: {generate: [codex]}", {"codex": "gpt-5"}),
    ],
)
def test_each_job_file_for_coding_agents_takes_the_file(tmp_path, work, models):
    repo = repository(tmp_path / "shop", {"convoy.toml": toml()})
    (repo / "convoy.toml").write_bytes(toml(agent="codex", model="gpt-5", max_time="5h"))
    (tmp_path / "job.yaml").write_text(f"repository: shop\nprepare: ''\n{work}")
    job = read_job(tmp_path / "job.yaml", {"max_rounds": 3}, tmp_path / "cache", print)
    spec = preview(job, load_roles(), tmp_path / "cache").spec
    assert (spec.check, spec.prepare, spec.max_rounds, spec.deadline_seconds) == (CHECK, "", 3, 18_000)
    assert (spec.models, spec.budget.usd) == (models, 7)


def test_a_bulk_edit_ignores_the_file(tmp_path):
    repository(tmp_path / "shop", {"a.py": b"", "convoy.toml": toml()})
    (tmp_path / "job.yaml").write_text("repository: shop\ngoal: Tidy\nfiles: ['*.py']")
    job = read_job(tmp_path / "job.yaml", {}, tmp_path / "cache", print)
    spec = preview(job, load_roles(), tmp_path / "cache").submitted
    assert (spec.check, spec.given) == ("", GivenSettings(names=CHECK_SETTINGS))


def test_a_record_asks_for_a_plan_only_with_planner(jobs):
    with pytest.raises(BadInput, match=r"^plans_goals.*`planner`"):
        produce(jobs, plans_goals=True)


def test_a_retry_of_a_refused_job_reads_the_corrected_file(jobs):
    commit(jobs.repo, {"convoy.toml": None})
    refused = jobs.finish(JobSpec(repository=str(jobs.repo), goals=("page new",)))
    commit(jobs.repo, {"convoy.toml": toml()})
    job = jobs.finish(jobs.wait(plan_retry(jobs.fleet, refused, 2)))
    assert (job.status, job.spec.check, job.spec.budget.usd) == (JobStatus.SUCCEEDED, CHECK, 2)


def test_a_job_file_lies_between_the_working_tree_and_the_options(jobs, tmp_path):
    (jobs.repo / "convoy.toml").write_bytes(toml(check="! grep worse page", agent="codex"))
    (tmp_path / "job.yaml").write_text("repository: shop\ngoals: [page worse]\nmax_rounds: 2\n")
    spec = read_job(tmp_path / "job.yaml", {"agent": ROLE, "budget": 3}, jobs.fleet.cache, print)
    job = jobs.finish(preview(spec, jobs.memory.roles, jobs.fleet.cache).submitted)
    assert texts_of(jobs.repo, job.published.branch)["page"] == "mended"
    assert (job.spec.prepare, job.spec.max_rounds, job.spec.budget.usd) == ("true", 2, 3)


def command(jobs, goal="page new", **options):
    return make_job(jobs.repo, [goal], options, jobs.fleet.cache, print)


def previewed(jobs, spec):
    return preview(spec, jobs.memory.roles, jobs.fleet.cache).spec


def sent(jobs, spec):
    return preview(spec, jobs.memory.roles, jobs.fleet.cache).submitted


def test_a_command_sends_only_what_was_typed_and_names_what_differs(jobs):
    commit(jobs.repo, {"convoy.toml": toml(agent="codex", model="gpt-5", budget=50, check="true")})
    first = preview(command(jobs, max_rounds=2), load_roles(), jobs.fleet.cache)
    expected, short = first.spec, first.submitted
    assert (short.goals, short.given.names) == (("page new",), ("max_rounds",))
    assert not any((short.tasks, short.agent, short.models, short.check, short.prepare, short.budget.usd))
    commit(jobs.repo, {"convoy.toml": toml()})
    job = jobs.finish(short)
    assert (job.status, job.spec.budget.usd, job.spec.max_rounds) == (JobStatus.SUCCEEDED, 7, 2)
    recorded = jobs.wait(read_recorded(jobs.fleet, job.job_id, short))
    assert describe_differences(expected, recorded).endswith("agent coder, no model, budget $7.00, check")


@pytest.mark.parametrize("options", [{}, {"plan": True}, {"until": "true"}, {"internet": True}], ids=str)
def test_the_fleet_restores_the_job_of_a_command_which_needs_no_check_or_budget(jobs, options):
    (jobs.repo / "convoy.toml").write_bytes(toml(check=None, budget=None, prepare="false"))
    spec = command(jobs, workspace="work", **options)
    assert jobs.finish(sent(jobs, spec)).spec == previewed(jobs, spec)


@contextmanager
def as_earlier_release():
    """Have the fleet accept jobs with `tasks` without reading convoy.toml."""
    with patch("codeconvoy.orchestrator.job_file.goals._resolve_named_agents", lambda spec, roles: spec):
        yield


def test_the_key_of_a_job_file_that_has_ignored_the_file_still_names_its_job(jobs):
    with as_earlier_release():
        first = produce(jobs, **TASKS, given={"names": CHECK_SETTINGS})
    assert produce(jobs, **TASKS).job_id == first.job_id


def test_a_key_from_before_the_short_form_still_names_its_job(jobs):
    def send(spec):
        return jobs.wait(submit(jobs.fleet, sent(jobs, spec), key="nightly"))

    spec = command(jobs, agent=[ROLE], budget=3)
    with as_earlier_release():
        job_id = send(msgspec.structs.replace(previewed(jobs, spec), agent=(), given=None, workspace=""))
    assert send(spec) == send(command(jobs, budget=3)) == job_id
    for other in (command(jobs, "page other", budget=3), command(jobs, budget=4)):
        with pytest.raises(BadInput, match="another content"):
            send(other)


def test_a_goal_keeps_its_name_and_its_files(jobs):
    spec = command(jobs)
    files = read_attachments([("crash.log", b"Traceback")], jobs.repo)
    short = sent(jobs, with_attachments(spec, (), [files], ["issue-12"]))
    assert short.all_attachments == files
    [recorded] = jobs.finish(short).spec.tasks
    assert (recorded.id, [file.name for file in recorded.attachments]) == ("issue-12", ["crash.log"])


def test_a_delegate_gains_no_budget_by_a_commit_after_its_call(jobs):
    short = sent(jobs, delegated_job(command(jobs), None, 7, is_sandboxed=True))
    commit(jobs.repo, {"convoy.toml": toml(budget=900)})
    assert jobs.finish(short).spec.budget.usd == 7


def test_consecutive_jobs_are_spread_although_they_name_no_agent(jobs):
    partitions = jobs.fleet.topics.partitions
    for number in range(partitions):
        produce(jobs, f"ticket-{number}", goals=[f"page {number}"], check="", prepare="")
    queues = [log for at, log in jobs.memory.bus.broker.logs.items() if at.topic.endswith(f".tasks.{ROLE}")]
    assert [len(log.entries) for log in queues] == [1] * partitions


@pytest.mark.parametrize("check", [CHECK, None])
def test_a_target_of_a_group_reads_the_file_when_it_starts(jobs, check):
    spec = JobSpec(repository=str(jobs.repo), goals=("page bad",), group=GroupSpec(name="tickets", usd=9))
    job_id = jobs.submit(sent(jobs, spec))
    jobs.wait(jobs.memory.settle())
    commit(jobs.repo, {"convoy.toml": toml(budget=None, check=check, max_rounds=4)})
    jobs.wait(jobs.memory.tell(job_id, JobAdmitted(usd=9)))
    job = jobs.wait(jobs.memory.end_of(job_id))
    if check:
        assert (job.status, job.spec.max_rounds) == (JobStatus.SUCCEEDED, 4), job.reason
        assert texts_of(jobs.repo, job.published.branch)["page"] == "mended"
    else:
        assert (job.status, jobs.rounds) == (JobStatus.FAILED, [])
        assert "the job has no check" in job.reason
        with pytest.raises(BadInput, match="the job has no check"):
            sent(jobs, spec)
