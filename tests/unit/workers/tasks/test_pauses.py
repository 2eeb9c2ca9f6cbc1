"""A worker waits out full disks, usage limits and outages, which cost its tasks neither rounds nor time."""

import asyncio
import errno
from pathlib import Path

import msgspec
import pytest

from codeconvoy.schemas.errors import AgentError, DiskFull, Exhausted, Unavailable
from codeconvoy.schemas.job_facts import WorkPaused
from codeconvoy.schemas.proposals import Void
from codeconvoy.schemas.tasks import EditWork, PublishWork
from codeconvoy.workers.llm.safeguards.usage_limit import UsageLimitReached
from codeconvoy.workers.machine import disk_space
from codeconvoy.workers.tasks import pauses
from codeconvoy.workers.tasks.run_while import run_while
from tests.support.models.scripted_provider import clock, virtually
from tests.support.worlds.task_world import TaskWorld, a_task, task_record


class PausingWorker(TaskWorld):
    """One worker, whose executor does what a test says."""

    def __init__(self, does=lambda task: Void(reason="nothing to do")):
        super().__init__({"a": b"1"})
        self.does, self.calls, self.worker = does, 0, self.handler(self)

    async def execute(self, task):
        self.calls += 1
        made = self.does(task)
        if asyncio.iscoroutine(made):
            return await made
        return made

    def do(self, task):
        return self.worker.handle(task_record(task))


@pytest.fixture
def full(monkeypatch):
    """The disks that are full."""
    disks = []
    monkeypatch.setattr(
        pauses, "find_full_disk", lambda _: DiskFull(f"{disks[0]} is full") if disks else None
    )
    monkeypatch.setattr(pauses, "is_reserve_used_up", lambda _: bool(disks))
    return disks


async def now(value):
    return value


def reported(world):
    return [fact.payload for fact in world.log.facts]


def test_no_agent_starts_on_a_full_disk_and_the_job_is_paused_meanwhile(full):
    async def run():
        world = PausingWorker()
        full.append(Path("/data"))
        for _ in range(30):
            with pytest.raises(DiskFull):
                await world.do(a_task(EditWork()))
            await asyncio.sleep(5)
        assert world.calls == 0
        assert reported(world) == [WorkPaused(reason=str(DiskFull("/data is full")), seconds=90)] * 3
        full.clear()
        assert await world.do(a_task(EditWork()))

    virtually(run)


def test_an_agent_that_ends_on_a_full_disk_waits_for_room_however_long(full, monkeypatch):
    monkeypatch.setattr(disk_space, "find_full_disk", pauses.find_full_disk)

    async def check():
        if full:
            raise OSError("No space left on device")
        return Void(reason="checked")

    def work(task):
        full.append(Path("/data"))
        asyncio.get_running_loop().call_later(1_000, full.clear)
        return disk_space.retry_with_room(check, ())

    async def run():
        world = PausingWorker(work)
        [output] = await world.do(a_task(EditWork(), deadline_seconds=60))
        assert (b"checked" in output.value, world.calls) == (True, 1)
        assert sum(pause.seconds for pause in reported(world)) >= 1_000

    virtually(run)


def test_an_endless_agent_is_stopped_in_time_on_a_disk_that_is_only_nearly_full(full, monkeypatch):
    monkeypatch.setattr(pauses, "is_reserve_used_up", lambda _: False)

    def work(task):
        full.append(Path("/data"))
        return asyncio.sleep(1_000, Void(reason="paid for all that time"))

    async def run():
        with pytest.raises(DiskFull):
            await PausingWorker(work).do(a_task(EditWork(), deadline_seconds=60))
        assert clock() == pytest.approx(60, abs=2)

    virtually(run)


def test_a_failure_on_a_disk_that_has_filled_up_costs_no_round(full):
    def fail(task):
        full.append(Path("/data"))
        raise AgentError("prepare has failed")

    async def run():
        world = PausingWorker(fail)
        with pytest.raises(DiskFull):
            await world.do(a_task(EditWork()))
        assert world.calls == len(reported(world)) == 1

    virtually(run)


@pytest.mark.parametrize(("role", "error"), [("git", DiskFull), ("runner", Exhausted)])
def test_a_full_disk_is_known_by_its_error_number_and_not_by_words(full, role, error):
    def write(task):
        raise OSError(errno.ENOSPC, "kein Platz")

    async def run():
        task = msgspec.structs.replace(a_task(PublishWork()), role=role)
        with pytest.raises(error):
            await PausingWorker(write).do(task)
        assert await PausingWorker(lambda task: Void(reason="No space left on device")).do(task)

    virtually(run)


def test_a_usage_limit_pauses_the_job_no_longer_than_it_lasts():
    def refuse(task):
        raise UsageLimitReached("server", "usage limit reached", 20.5)

    async def run():
        world = PausingWorker(refuse)
        with pytest.raises(UsageLimitReached):
            await world.do(a_task(EditWork()))
        assert [pause.seconds for pause in reported(world)] == [21]

    virtually(run)


@pytest.mark.parametrize("service", ["Redis", "broker"])
def test_an_outage_is_not_part_of_the_time_of_a_task(service):
    async def run():
        def is_away(name):
            return name == service and 10 < clock() <= 510

        async def is_wanted():
            if is_away("Redis"):
                raise Unavailable("Redis", "refused", "Wait")
            return True

        with pytest.raises(AgentError, match="not done within 60 s"):
            await run_while(is_wanted, asyncio.sleep(10**6), 60, is_paused=lambda: now(is_away("broker")))
        assert clock() == pytest.approx(560, abs=2)

    virtually(run)


def test_work_whose_own_time_limit_ends_in_an_outage_is_tried_again():
    async def work():
        await asyncio.sleep(60)
        raise AgentError("no answer within the task's 60 s")

    async def run():
        with pytest.raises(Unavailable):
            await run_while(lambda: now(True), work(), 60, is_paused=lambda: now(clock() > 10))

    virtually(run)
