"""A task loses no round while the queue before it moves: a worker's reports, folded by the task's job."""

import asyncio

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.errors import GateQueueFull
from codeconvoy.schemas.job.state import TaskStatus
from codeconvoy.schemas.job.timing.waits import GRACE_SECONDS, due_facts
from codeconvoy.schemas.job_facts import JobStatus, TasksWaiting
from codeconvoy.schemas.proposals import Close, Terms
from codeconvoy.schemas.tasks import EditWork
from codeconvoy.schemas.topics import JOB_HEADER
from codeconvoy.workers.runtime.engine.handler import PoolLimits
from codeconvoy.workers.tasks.queue_reports import HANGS_AFTER, REPORTS_PER_DEADLINE, QueueReports
from codeconvoy.workers.tasks.task_handler import DELAYED_TRIES, MAX_QUEUED
from tests.support.models.scripted_provider import virtually
from tests.support.samples.submitted import submitted
from tests.support.worlds.gate_world import GateWorld
from tests.support.worlds.job_world import EDITS_ONLY, JobWorld, spec
from tests.support.worlds.task_world import JsonCodec, TaskWorld, a_task, task_record

ROUND = 300
DEADLINE = ROUND + GRACE_SECONDS
LOOK = int(PoolLimits().report_seconds)


class Queue:
    """A job, and the worker that holds its only task."""

    def __init__(self, is_import=False, job_seconds=100_000):
        self.job = JobWorld()
        given = spec(pipeline=EDITS_ONLY, task_deadline_seconds=ROUND, deadline_seconds=job_seconds)
        self.job.say(submitted(given))
        if not is_import:
            self.job.imports("a.py")
        self.task = next(state.task for state in self.job.state.tasks.values() if state.status.is_open)
        held = a_task(self.task.work, role=self.task.role, deadline_seconds=ROUND)
        self.record = replace(task_record(held), headers={JOB_HEADER: b"j"})
        self.worker = TaskWorld({})
        self.reports = QueueReports(JsonCodec(), self.worker.writer)
        self.facts = self.worker.log.facts

    async def run_for(self, seconds, *waiting):
        for _ in range(seconds // LOOK):
            await asyncio.sleep(LOOK)
            self.job.now += 1000 * LOOK
            known = len(self.facts)
            await self.reports.report(waiting)
            self.job.say(*(fact.payload for fact in self.facts[known:]))
            self.job.say(*due_facts(self.job.state, self.job.now))

    @property
    def is_late(self):
        return self.job.state.tasks[self.task.task_id].status is not TaskStatus.DISPATCHED


@pytest.mark.parametrize("is_import", [False, True])
@pytest.mark.parametrize("wait", [10, 100, 320, 340, 400, 655, 700, 3_000])
def test_a_task_has_its_whole_time_after_any_wait_and_is_late_without_reports(wait, is_import):
    async def run():
        queue = Queue(is_import)
        await queue.run_for(90)  # so that reports come just before the deadlines
        await queue.run_for(wait, queue.record)
        await queue.run_for(ROUND)
        assert not queue.is_late
        assert len(queue.facts) <= 2 + REPORTS_PER_DEADLINE * wait / DEADLINE
        await queue.run_for(2 * DEADLINE)
        assert queue.is_late

    virtually(run)


@pytest.mark.parametrize(("ahead", "end"), [(b"another", None), (b"j", JobStatus.TIMED_OUT)])
def test_a_job_s_time_runs_behind_its_own_tasks_but_not_behind_those_of_others(ahead, end):
    async def run():
        queue = Queue(job_seconds=ROUND)
        before = a_task(EditWork(), path="other")
        for _ in range(20):
            with queue.reports.running(replace(task_record(before), headers={JOB_HEADER: ahead}), before):
                await queue.run_for(100, queue.record)
        await queue.run_for(ROUND - 3 * LOOK)
        assert queue.job.state.ends_as is end
        await queue.run_for(5 * LOOK)
        assert queue.job.state.ends_as is JobStatus.TIMED_OUT

    virtually(run)


def test_a_job_with_far_less_time_than_a_round_gets_its_wait_back_in_time():
    async def run():
        queue = Queue(job_seconds=ROUND // 4)
        before = a_task(EditWork(), path="other")
        with queue.reports.running(replace(task_record(before), headers={JOB_HEADER: b"another"}), before):
            await queue.run_for(ROUND, queue.record)
        assert queue.job.state.ends_as is None

    virtually(run)


def test_two_workers_that_report_the_same_minute_give_a_job_one_minute():
    job = JobWorld()
    job.say(submitted(spec(pipeline=EDITS_ONLY)))
    job.imports("a.py", "b.py")
    job.say(*due_facts(job.state, job.now))
    before = job.state.deadline
    for state in job.state.tasks.values():
        if state.status.is_open:
            job.say(TasksWaiting(role=state.task.role, waited_ms=60_000))
    assert job.state.deadline == before + 60_000


def test_a_task_behind_one_that_hangs_is_late():
    async def run():
        queue = Queue()
        before = a_task(EditWork(), path="other", deadline_seconds=1_000)
        with queue.reports.running(task_record(before), before):
            await queue.run_for(HANGS_AFTER * 1_000, queue.record)
            assert not queue.is_late
            await queue.run_for(3 * DEADLINE, queue.record)
            assert queue.is_late

    virtually(run)


def test_neither_a_short_wait_nor_an_ended_job_is_reported():
    async def run():
        queue = Queue()
        await queue.run_for(LOOK, queue.record)
        await queue.run_for(ROUND)
        queue.worker.log.add(queue.worker.record(Close(number=1), ""))
        await queue.run_for(ROUND, queue.record)
        assert not queue.facts

    virtually(run)


def test_a_task_that_waits_for_room_at_the_gate_is_reported_and_gives_way_to_another_job():
    world = GateWorld({"a": b""})
    for number in range(MAX_QUEUED):
        world.queue(f"t{number}", {f"f{number}": b"fine"})
    task = a_task(EditWork(), terms=Terms(is_gated=True))
    own = replace(task_record(task), headers={JOB_HEADER: b"j"})
    handler = world.handler(world.executor)

    async def run():
        held = asyncio.create_task(handler.handle(own))
        for _ in range(3):
            await asyncio.sleep(LOOK)
            await handler.report_waiting([])
        assert not held.done()
        await handler.report_waiting([replace(own, headers={JOB_HEADER: b"another"})])
        for attempt in (held, *(handler.handle(own) for _ in range(DELAYED_TRIES))):
            with pytest.raises(GateQueueFull):
                await attempt
        assert [fact.payload for fact in world.log.facts] == [TasksWaiting(role=task.role)]

    virtually(run)
