"""Time in which a job could not run counts against none of its deadlines."""

import random

import pytest

from codeconvoy.schemas.job.state import TaskStatus
from codeconvoy.schemas.job.timing.pauses import LATE_SECONDS, beat_of
from codeconvoy.schemas.job.timing.waits import next_look, timed_facts
from codeconvoy.schemas.job_facts import (
    DeadlinePassed,
    FleetPaused,
    JobStatus,
    TaskDispatched,
    WorkPaused,
)
from codeconvoy.schemas.tasks import EditWork
from tests.support.samples.submitted import old_log, submitted
from tests.support.seeds import seeds
from tests.support.worlds.job_world import EDITS_ONLY, JobWorld, spec

HOUR = 3_600_000


def started(submit=submitted, **fields):
    given = {"task_deadline_seconds": 3_600, "deadline_seconds": 7_200} | fields
    world = JobWorld(spec(pipeline=EDITS_ONLY, **given), submit)
    world.imports("a.py", "b.py")
    return world


def run_for(world, ms):
    """Let time pass while the orchestrator runs."""
    end = world.now + ms
    while (due := next_look(world.state)) is not None and due <= end:
        world.now = max(world.now, due)
        world.say(*timed_facts(world.state, world.now))
    world.now = end


def deadlines(world):
    return [world.state.deadline, *(one.deadline for one in world.state.tasks.values() if one.status.is_open)]


def sleep(world, ms):
    world.now += ms
    run_for(world, 0)


def test_a_job_goes_on_after_a_sleep_that_is_longer_than_all_its_deadlines():
    world = started()
    before = deadlines(world)
    sleep(world, 9 * HOUR)
    assert deadlines(world) == [deadline + 9 * HOUR for deadline in before]
    assert world.state.status is JobStatus.RUNNING
    assert not any(isinstance(fact.payload, DeadlinePassed) for fact in world.log)


def test_a_fleet_that_runs_moves_no_deadline_and_its_heartbeats_are_no_progress():
    world = started()
    before = deadlines(world)
    state = world.state
    run_for(world, HOUR)
    assert deadlines(world) == before
    assert (world.state.facts, world.state.updated_at) == (state.facts, state.updated_at)


@pytest.mark.seeded
@pytest.mark.parametrize("seed", seeds(20))
def test_a_job_times_out_when_it_has_run_for_its_time_however_often_it_was_interrupted(seed):
    rng = random.Random(seed)
    seconds = rng.choice([60, 600, 3_000])
    world = started(deadline_seconds=seconds)
    beat = beat_of(world.state)
    ran = 0
    sleeps = 0
    while world.state.ends_as is None:
        run_for(world, 1_000)
        ran += 1_000
        if world.state.ends_as is None and rng.random() < 5 / seconds:
            sleep(world, beat + 1000 * LATE_SECONDS + rng.choice([1, 60_000, 9 * HOUR]))
            sleeps += 1
    assert world.state.ends_as is JobStatus.TIMED_OUT
    assert 1000 * seconds <= ran <= 1000 * seconds + sleeps * beat


def test_a_pause_that_is_written_twice_counts_once():
    world = started()
    first = world.now
    before = deadlines(world)
    world.now += HOUR
    world.say(*[FleetPaused(since=first, until=world.now)] * 2, FleetPaused(since=first, until=world.now + 7))
    assert deadlines(world) == [deadline + HOUR + 7 for deadline in before]


def test_a_deadline_from_before_a_pause_is_not_set_after_it():
    world = started()
    task = world.one(EditWork, "a.py")[0]
    old = world.state.tasks[task.task_id].deadline
    sleep(world, 9 * HOUR)
    world.say(TaskDispatched(task_id=task.task_id, round=1, deadline=old))
    assert world.state.passed >= old
    assert world.state.tasks[task.task_id].deadline == old + 9 * HOUR


def test_the_pauses_of_workers_and_of_the_fleet_count_once_and_end_by_themselves():
    world = started()
    began = world.now
    before = world.state.deadline
    for minute in range(300):
        world.say(*[WorkPaused(reason="usage limit", seconds=90)] * 3)
        sleep(world, HOUR) if minute == 100 else run_for(world, 60_000)
    assert {one.status for one in world.state.tasks.values() if one.unit} == {TaskStatus.DISPATCHED}
    assert world.state.pause_reason(world.now) == "usage limit"
    assert 0 <= (world.state.deadline - before) - (world.now - began) <= 90_000 + beat_of(world.state)
    run_for(world, 2 * HOUR + 200_000)
    assert world.state.pause_reason(world.now) == ""
    assert world.state.ends_as is JobStatus.TIMED_OUT


def test_a_job_from_before_there_were_pauses_keeps_its_deadlines():
    world = started(submit=old_log(without="has_pauses"))
    sleep(world, 9 * HOUR)
    assert world.state.ends_as is JobStatus.TIMED_OUT
