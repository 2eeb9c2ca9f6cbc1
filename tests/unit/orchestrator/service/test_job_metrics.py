"""The metrics of jobs, from their states: every figure counts once, wherever the job's partition is."""

import asyncio

import pytest

from codeconvoy.orchestrator.service import owner_metrics
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.budget import NANO, Amounts
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import CallBegun, CallEnded, JobAdmitted, JobFinished, JobStatus
from codeconvoy.schemas.job_spec import Budget, GroupSpec, Pipeline
from codeconvoy.schemas.parts.reports import AgentReport
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import EditWork
from tests.support.worlds.campaign_world import CampaignWorld, problems_in
from tests.support.worlds.job_world import EDITS_ONLY, JOB, JobWorld, spec
from tests.support.worlds.plan_world import planned, step
from tests.support.worlds.steered_job import SteeredJob, goal
from tests.support.worlds.watched_job import PARTITION, Watched


def edits(**fields: object) -> JobWorld:
    world = JobWorld(spec(pipeline=EDITS_ONLY, **fields))
    world.imports("a.py", "b.py")
    return world


def test_what_became_of_proposals_and_conflicts_is_counted() -> None:
    world = edits(strategies=(Strategy.THREE_WAY, Strategy.REWORK))
    of = Watched(world)
    of.store()
    task, _ = world.one(EditWork, "a.py")
    role = task.role
    assert of("open_tasks", role=role, status="dispatched") == 2
    world.merges(task)
    world.now += 7_000
    of.store()
    assert of("open_tasks", role="merge", status="merging") == 1
    assert of("open_tasks", role=role, status="dispatched") == 1
    assert of("oldest_undecided_proposal_seconds") == 7
    world.send_back(task, "no", Strategy.THREE_WAY)
    world.answer(world.one(EditWork, "b.py")[0], result=Worked())
    of.store()
    assert of("open_tasks", role="merge", status="merging") == 0
    assert of("oldest_undecided_proposal_seconds") == 0
    assert of("conflicts_total") == 1
    assert of("conflict_resolutions_total", strategy="three_way", outcome="failed") == 1
    world.writes(world.one(EditWork, "a.py"))
    of.store()
    assert of("conflict_resolutions_total", strategy="rework", outcome="resolved") == 1
    found = {
        kind: of("proposals_total", outcome=kind) for kind in ("landed", "sent_back", "unchanged", "void")
    }
    assert found == {"landed": 1, "sent_back": 1, "unchanged": 1, "void": 0}
    assert of("tasks_total", role=role, outcome="done") == 2


def test_turns_are_counted_by_reason() -> None:
    world = edits()
    of = Watched(world)
    for path in ("a.py", "b.py", "a.py"):
        world.begins_turn(world.one(EditWork, path)[0])
        of.store()
    assert [of("turns_total", reason=reason) for reason in ("first", "restart", "conflict")] == [2, 1, 0]


def test_the_cost_of_turns_and_of_expired_caches_is_counted_by_reason() -> None:
    world = edits()
    of = Watched(world)
    task = world.one(EditWork, "a.py")[0]
    for number in (1, 2):
        world.begins_turn(task)
        world.pays(task, usd=number, expired_usd=0.5)
        of.store()
    assert [of("turn_cost_usd_total", reason=reason) for reason in ("first", "restart", "check")] == [1, 2, 0]
    assert [of("expired_cache_cost_usd_total", reason=reason) for reason in ("first", "restart")] == [0, 0.5]


def test_reviews_tests_checks_and_stale_reads_are_counted() -> None:
    world = JobWorld(spec(check="make", pipeline=Pipeline(generate=("g",), review=("r",), test=("t",))))
    of = Watched(world)
    world.imports("a.py")
    world.passes_preflight()
    task, _ = world.one(EditWork)
    world.answer(task, AnswerKind.LANDED, Worked(), ["a.py"], stale=("b.py", "c.py"))
    world.votes()
    world.tests()
    world.closes()
    world.checks(passed=False)
    world.now += 60_000
    world.publishes()
    of.store()
    assert world.state.ended
    assert of("stale_reads_total") == 2
    assert of("reviews_total", outcome="approved") == 1
    assert of("test_runs_total", outcome="passed") == 1
    assert of("checks_total", outcome="failed") == 1
    assert of("job_seconds_count", status="failed") == 1
    assert of("job_seconds_sum", status="failed") == 60
    assert of("jobs", status="running") == of("jobs", status="ending") == 0


def test_figures_move_with_their_partition_and_counters_don_t() -> None:
    world = edits()
    one = Watched(world)
    other = Watched(world)
    one.store()
    one.metrics.revoked(PARTITION)
    other.take(world.state)
    other.take(world.state)
    for of, running in (one, 0), (other, 1):
        assert of("jobs", status="running") == running
        assert bool(of("open_tasks", role="generator", status="dispatched")) == bool(running)
    done = {"role": "git", "outcome": "done"}
    assert (one("tasks_total", **done), other("tasks_total", **done)) == (1, None)


def test_a_job_whose_budget_is_nearly_used_up_is_shown() -> None:
    world = edits(budget=Budget(tokens=100))
    of = Watched(world)
    for call, tokens, nearly in ("a", 80, 0), ("b", 10, 1):
        begun = CallBegun(call_id=call, task_id="t", round=1, worst=Amounts(tokens=100))
        world.say(begun, CallEnded(call_id=call, spent=Amounts(tokens=tokens)))
        of.store()
        assert of("jobs_nearly_out_of_budget") == nearly
    world.cancel()
    world.answer_voids()
    world.ends(JobStatus.CANCELLED)
    of.store()
    assert of("jobs_nearly_out_of_budget") == 0


def test_the_problems_of_a_campaign_are_shown_while_it_runs() -> None:
    world = CampaignWorld(problems_in(3, 20))
    watched = Watched(world)
    world.serve()
    world.fixes(world.agents[0])
    world.serve()
    watched.store()
    assert watched("campaign_problems") == 40
    world.cancel()
    world.answer_voids()
    world.ends(JobStatus.CANCELLED)
    watched.store()
    assert watched("campaign_problems") == 0


def test_an_owners_counters_start_at_zero_and_their_number_is_limited(monkeypatch):
    monkeypatch.setattr(owner_metrics, "MAX_OWNERS", 1)
    of = Watched(edits())
    cost = Amounts(nano_usd=NANO // 2)
    for owner in ("ann", "bob", "cy", ""):
        world = edits(owner=owner)
        world.say(CallBegun(call_id="c", task_id="", round=1, worst=cost), CallEnded(call_id="c", spent=cost))
        world.say(JobFinished(status=JobStatus.FAILED, reason=""))
        asyncio.run(of.metrics.stored({PARTITION: {JOB: (JobState(job_id=JOB), world.state)}}))
    assert of("owner_jobs_total", owner="ann", status="failed") == 0
    owners = ("ann", "bob", "(other)", "(none)")
    assert [of("owner_jobs_total", owner=owner, status="failed") for owner in owners] == [1, None, 2, 1]
    assert [of("owner_cost_usd_total", owner=owner) for owner in owners] == [0.5, None, 1, 0.5]


def test_a_new_owner_replaces_the_one_that_has_been_idle_for_a_day(monkeypatch):
    monkeypatch.setattr(owner_metrics, "MAX_OWNERS", 2)
    of = Watched(edits())
    day = owner_metrics.IDLE_MS
    for owner, now in (("ann", 0), ("bob", 0), ("ann", day), ("cy", day), ("di", day)):
        job = JobState(job_id=JOB, spec=spec(owner=owner), updated_at=now)
        asyncio.run(of.metrics.stored({PARTITION: {JOB: (JobState(job_id=JOB), job)}}))
    named = [name for name in ("ann", "bob", "cy", "di") if of("owner_cost_usd_total", owner=name) == 0]
    assert named == ["ann", "cy"]


@pytest.mark.parametrize(("group", "failed"), [(None, 0), (GroupSpec(name="backlog"), 1)])
def test_a_job_that_can_not_begin_has_failed_only_if_it_was_accepted(group, failed) -> None:
    world = JobWorld(spec(group=group))
    if group:
        world.say(JobAdmitted())
    world.imports()
    world.say(JobFinished(status=JobStatus.FAILED, reason=""))
    assert world.state.ended
    of = Watched(world)
    of.store()
    assert of("job_seconds_count", status="failed") == failed
    assert of("owner_jobs_total", owner=owner_metrics.NO_OWNER, status="failed") == failed


def test_the_agents_at_work_for_a_plan_are_compared_with_those_allowed() -> None:
    world = planned(step("a"), step("b"), step("c", "a"), parallel=5, check="true")
    of = Watched(world)
    of.store()
    assert (of("plan_agents_working"), of("plan_agents_allowed")) == (2, 5)
    world.lands("a", "b", "c")
    of.store()
    assert (of("plan_agents_working"), of("plan_agents_allowed")) == (0, 5)


def test_an_incomplete_goal_is_not_counted_as_done_and_its_job_is_partial() -> None:
    job = SteeredJob(goal("a"), goal("b"))
    of = Watched(job)
    job.land("a", report=AgentReport(is_incomplete=True))
    job.land("b")
    of.store()
    assert [of("tasks_total", role="agent", outcome=outcome) for outcome in ("done", "incomplete")] == [1, 1]
    job.ends(JobStatus.PARTIAL)
    of.store()
    assert of("job_seconds_count", status="partial") == 1
