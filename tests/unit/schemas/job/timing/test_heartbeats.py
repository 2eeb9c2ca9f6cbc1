"""Heartbeats reveal a pause, which moves each deadline by its length."""

import pytest

from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job.timing.pauses import LATE_SECONDS, beat_of, find_pause
from codeconvoy.schemas.job.timing.waits import next_look, timed_facts
from codeconvoy.schemas.job_facts import DeadlinePassed, FleetPaused, Heartbeat, WorkPaused
from tests.support.samples.submitted import submitted
from tests.support.worlds.begun_jobs import at_work, fold_alone
from tests.support.worlds.job_world import JobWorld, spec


@pytest.mark.parametrize(
    ("job_seconds", "round_seconds", "beat"),
    [(1_000, 10, 2_000), (200, 400, 10_000), (400, 200, 10_000), (9_000, 9_000, 60_000)],
)
def test_the_shorter_time_limit_sets_the_beat_within_bounds(job_seconds, round_seconds, beat):
    world = JobWorld(spec(deadline_seconds=job_seconds, task_deadline_seconds=round_seconds))
    due = world.now + beat
    assert (next_look(world.state), timed_facts(world.state, due)) == (due, [Heartbeat(at=due)])


@pytest.mark.parametrize(("deadline", "due"), [(-1, 3_000), (9_000, 3_000), (2_000, 2_000), (0, 1_000)])
def test_a_pause_is_found_if_a_heartbeat_or_a_deadline_is_overdue(deadline, due):
    job = JobWorld(spec()).state
    latest = due + 1_000 * LATE_SECONDS
    assert find_pause(job, deadline, latest) is None
    assert find_pause(job, deadline, latest + 1) == FleetPaused(since=1_000, until=latest + 1)


@pytest.mark.parametrize(
    ("fact", "seen_at"),
    [
        (Heartbeat(at=1_500), 1_500),
        (Heartbeat(at=500), 1_000),
        (DeadlinePassed(), 2_000),
        (FleetPaused(since=1_000, until=1_700), 1_700),
    ],
)
def test_the_orchestrators_facts_show_when_it_last_ran(fact, seen_at):
    job, _ = fold_alone(JobWorld(spec()).state, fact, 2_000)
    assert job.pauses.seen_at == seen_at


def test_pauses_add_up_and_one_that_is_covered_already_changes_nothing():
    world, _ = at_work()
    deadline = world.state.deadline
    world.say(*(FleetPaused(since=1_000, until=until) for until in (1_500, 1_501, 1_200)))
    assert (world.state.deadline - deadline, world.state.pauses.total_ms) == (501, 501)


def test_a_workers_pause_counts_from_the_next_heartbeat():
    world, _ = at_work()
    deadline = world.state.deadline
    world.say(WorkPaused(reason="usage limit", seconds=9))
    assert world.state.deadline - deadline == beat_of(world.state) + 9_000
    assert [world.state.pause_reason(world.now + ms) for ms in (8_999, 9_000)] == ["usage limit", ""]


def test_a_pause_sets_no_missing_deadline():
    before, _ = fold_alone(JobState(job_id="job"), submitted(spec()))
    after, _ = fold_alone(before, FleetPaused(since=1_000, until=9_000))
    assert (after.deadline, after.tasks) == (before.deadline, before.tasks)
