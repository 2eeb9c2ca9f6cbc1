"""Why a task waits, and how each front end words that."""

import pytest

from codeconvoy.orchestrator.views.jobs.gate import with_usual_time
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.tasks.waiting import (
    NO_WORKER_YET,
    Observations,
    WaitCause,
    normal_wait,
    standstill,
)
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import Queued
from codeconvoy.schemas.job_spec import TaskSpec
from codeconvoy.schemas.results import Checked
from codeconvoy.schemas.tasks import EditWork
from codeconvoy.schemas.workspace.state import GateState, QueueEntry, RunningCheck
from codeconvoy.workers.coding.turns.activities import Activity
from tests.support.samples.screens import RATES, split_vote, started
from tests.support.worlds.job_world import EDITS_ONLY, JobWorld, spec


@pytest.fixture
def world():
    tasks = (
        TaskSpec(role="agent", goal="One", id="first"),
        TaskSpec(role="agent", goal="Two", needs=("first",)),
    )
    world = JobWorld(spec(files=(), tasks=tasks, pipeline=EDITS_ONLY))
    world.imports()
    return world


def shown(world, goal="One", **observed):
    """Return the cause, the board's status and detail, and the column of `convoy tasks`."""
    views = JobView(world.state, Observations(**observed)).tasks
    [view] = [one for one in views if one.state.task.goal == goal and one.state.unit]
    return view.wait and view.wait.cause, view.status, view.detail, view.waiting


def test_a_task_waits_for_its_needs(world):
    assert shown(world, "Two") == (WaitCause.NEEDS, "waiting", "waits for first", "waits for first")


def test_a_dispatched_task_waits_for_the_most_specific_cause_that_is_known(world):
    task, _ = world.one(EditWork)
    assert shown(world) == (None, "working", "", "")
    known = {"coding_roles": ["agent"]}
    assert shown(world, **known) == (WaitCause.START, "waiting", NO_WORKER_YET, "")
    known["absent_roles"] = ["agent"]
    assert shown(world, **known) == (WaitCause.WORKER, "waiting", "no worker of role agent is running", "")
    world.delay(task, "HTTP 503")
    assert shown(world, **known) == (WaitCause.OUTAGE, "waiting", "HTTP 503", "")
    known["activities"] = {task.task_id: Activity(step="Edit a.py", waiting="rate limit")}
    assert shown(world, **known) == (WaitCause.MODEL, "waiting", "rate limit", "rate limit")
    known["activities"] = {task.task_id: Activity(step="Edit a.py")}
    assert shown(world, **known) == (None, "working", "Edit a.py", "")


def test_a_queued_task_has_its_place_at_the_gate(world):
    task_id = world.one(EditWork)[0].task_id
    world.say(Queued(task_id=task_id, round=1, proposal=1))
    assert shown(world) == (WaitCause.GATE, "at the gate", "", "")
    gate = GateState(queue=(QueueEntry(job_id="", task_id=task_id, round=1, proposal=1, since=0),))
    assert shown(world, gate=gate) == (
        WaitCause.GATE,
        "at the gate",
        "1 of 1 at the gate",
        "1 of 1 at the gate",
    )


def test_a_task_that_has_ended_waits_for_nothing(world):
    world.void(world.one(EditWork)[0], "refused\nat length")
    assert shown(world, absent_roles=["agent"]) == (None, "failed", "refused", "")


@pytest.mark.parametrize(
    ("usual", "elapsed", "absent", "line"),
    [
        (70.0, 61, (), "The fleet is checking change 0, for 1 min 01 s (usually 1 min 10 s)"),
        (0.0, 61, (), "The fleet is checking change 0, for 1 min 01 s"),
        (70.0, 141, (), ""),
        (0.0, 301, (), ""),
        (70.0, 61, ("runner",), ""),
    ],
)
def test_a_check_within_its_usual_time_is_a_normal_wait(usual, elapsed, absent, line):
    gate = GateState(running=(RunningCheck(run_id="r", head=0, tasks=(), since=0),), usual_seconds=usual)
    observed = Observations(gate=gate, now=1000 * elapsed, absent_roles=absent)
    assert normal_wait(JobState(job_id="j"), observed, 61) == line


def test_a_long_check_names_what_it_is_doing():
    commands = ("make test", "builds Go's standard library")
    run = RunningCheck(run_id="r", head=0, tasks=(), since=0, commands=commands)
    observed = Observations(gate=GateState(running=(run,)), now=61_000)
    job = JobState(job_id="j")
    for line in (normal_wait(job, observed, 61), standstill(job, observed)):
        assert line.endswith(": make test, builds Go's standard library")


@pytest.mark.parametrize(("measured", "has_passed", "usual"), [(0, True, 72), (50, True, 50), (0, False, 0)])
def test_the_first_run_of_a_gate_has_its_usual_time_from_the_preflight(
    monkeypatch, measured, has_passed, usual
):
    preflight = Checked(passed=has_passed, executed=True, exit_code=0, scratch_seconds=72)
    monkeypatch.setattr("codeconvoy.orchestrator.views.jobs.gate.preflight_of", lambda job: preflight)
    gate = GateState(usual_seconds=2 * measured, latest_seconds=measured)
    assert with_usual_time(gate, JobState(job_id="j")).usual_seconds == usual


def test_the_usual_time_of_a_first_run_is_shorter_if_the_preflight_was_split(monkeypatch):
    times = {"seconds": 20, "durations": {"": 60}, "scratch_seconds": 72}
    preflight = Checked(passed=True, executed=True, exit_code=0, **times)
    monkeypatch.setattr("codeconvoy.orchestrator.views.jobs.gate.preflight_of", lambda job: preflight)
    assert with_usual_time(GateState(), JobState(job_id="j")).usual_seconds == 32


def test_a_standstill_names_the_command_that_a_person_has_to_run():
    world, (prices,) = started("Show prices")
    world.answer(prices, result=RATES)
    answer = f'convoy answer {prices.task_id[:8]} "…"'
    assert standstill(world.state, Observations()) == f"A question waits for you: {answer}"
    assert split_vote().standstill.startswith("A vote waits for you: convoy approve ")
