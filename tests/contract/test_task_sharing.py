"""A free pool engine gets the tasks that wait for a full one, in memory and under both group protocols."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial

import pytest

from codeconvoy.orchestrator.fleet.redis_client import open_redis
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import JobSpec, TaskSpec
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.runtime.engine.leases import RedisLeases
from codeconvoy.workers.runtime.engine.loans import Loan, Receipt, RedisLoans, WorkerStatus
from codeconvoy.workers.runtime.engine.pool_engine import PoolEngine
from tests.contract.bus_world import BusWorld, run
from tests.contract.pool_engines import LIMITS, place_in, until, until_true
from tests.support.fakes.bus import MemoryBus
from tests.support.fakes.engine_stores import MemoryAttempts
from tests.support.samples.git_repos import repository
from tests.support.worlds.job_world import EDITS_ONLY
from tests.support.worlds.memory_fleet import MemoryFleet, replacing

ONE_SLOT = replace(
    LIMITS,
    slots=1,
    renew_seconds=0.02,
    grace_seconds=0.0,
    lease_seconds=1_000,
    slow_seconds=0.2,
    report_seconds=0.05,
)


@pytest.fixture
def sharing(redis_url, prefix):
    @asynccontextmanager
    async def open_place(world=None):
        world = world or BusWorld(MemoryBus().another, "sharing")
        async with open_redis(redis_url) as redis, place_in(world) as place:
            place.leases = RedisLeases(redis, prefix, "group")
            place.loans = RedisLoans(redis, prefix, "group")
            yield place

    return open_place


@asynccontextmanager
async def full_and_free(place):
    async with place.engine(ONE_SLOT) as (first, one, _), place.engine(ONE_SLOT) as (second, other, _):
        # A task whose partition moves is delivered twice.
        await until_true(lambda: bool(first._assigned and second._assigned))
        await place.send("a/gate-a")
        await until_true(lambda: bool(one.running | other.running))
        yield (one, other) if one.running else (other, one)


@pytest.mark.extended
def test_a_free_engine_gets_waiting_tasks_once_and_each_key_stays_in_order(world, sharing):
    async def go():
        async with sharing(world) as place, full_and_free(place) as (full, free):
            await place.send("a/after-a", "b/b1", "b/b2", "b/b3")
            await place.until_landed("b1", "b2", "b3")
            assert free.begun == ["b1", "b2", "b3"]
            assert full.begun == ["gate-a"]

    run(go())


def test_a_lender_with_a_free_slot_leaves_a_lent_key_alone(sharing):
    async def go():
        async with sharing() as place, full_and_free(place) as (full, free):
            await place.send("b/gate-b", "b/after-b")
            await until_true(lambda: free.running == {"gate-b"})
            full.gates["gate-a"].set()
            await place.send("c/c")
            await place.until_landed("gate-a", "c")
            assert full.begun == ["gate-a", "c"]

    run(go())


def test_a_lent_task_is_not_reported_as_waiting(sharing):
    async def go():
        async with sharing() as place, full_and_free(place) as (full, free):
            await place.send("b/gate-b")
            await until_true(lambda: free.running == {"gate-b"})
            await place.send("c/c")
            await until_true(lambda: "c" in full.waiting)
            assert full.waiting == {"c"}

    run(go())


def test_an_engine_without_a_broker_offers_no_slot(sharing, monkeypatch):
    async def go():
        async with sharing() as place, place.engine(ONE_SLOT) as (engine, _, _):
            look = partial(place.loans.exchange, "full", 0)
            await until(look, lambda answer: answer[0] == 1)
            monkeypatch.setattr(type(engine._consumer), "is_broker_down", True)
            await until(look, lambda answer: answer[0] == 0)

    run(go())


def test_a_task_that_its_borrower_puts_off_is_tried_again(sharing):
    async def go():
        async with sharing() as place, full_and_free(place) as (_, free):
            await place.send("b/away")
            await place.until_landed("away")
            assert free.begun == ["away"] * 3

    run(go())


def test_the_lender_runs_a_task_whose_borrower_has_died(sharing):
    async def go():
        async with sharing() as place, place.engine(replace(ONE_SLOT, lease_seconds=0.3)) as (_, work, _):
            await place.send("a/gate-a", "b/b")
            await until(partial(place.loans.exchange, "dies", 1), lambda answer: answer[1])
            work.gates["gate-a"].set()
            await place.until_landed("gate-a", "b")

    run(go())


def test_redis_lends_each_free_slot_once_and_forgets_silent_workers(redis_url, prefix):
    async def go():
        async with open_redis(redis_url) as redis:
            loans = RedisLoans(redis, prefix, "group")
            loan = Loan("a", "a/1", "t", 0, 2**60, b"\xff", b"\0\xfe", {"h": b"1"})
            await redis.hset(f"{prefix}:loans:group", "dead", '{"time": 1, "free": 5, "messages": []}')
            assert await loans.exchange("b", 1) == (0, [], {})
            assert await loans.exchange("a", 0) == (1, [], {})
            assert await loans.lend(loan)
            assert not await loans.lend(loan)
            assert await loans.exchange("b", 1) == (0, [loan], {})
            await loans.send("a", Receipt("a/1", is_done=True))
            assert await loans.exchange("a", 0) == (0, [Receipt("a/1", is_done=True)], {})

    run(go())


def test_redis_lends_a_failed_task_only_to_a_named_worker_with_room(redis_url, prefix):
    async def go():
        async with open_redis(redis_url) as redis:
            loans = RedisLoans(redis, prefix, "group")
            loan = Loan("a", "a/1", "t", 0, 1, b"k", b"v", {})
            status = WorkerStatus("host", is_sick=False, room=1)
            await loans.exchange("older version", 5)
            await loans.exchange("busy", 0, status)
            assert (await loans.exchange("a", 0, status)).others == {"busy": status}
            assert await loans.lend(loan, ["gone", "busy"])
            assert not await loans.lend(loan, ["busy"])
            assert (await loans.exchange("busy", 0, status)).messages == [loan]

    run(go())


@pytest.mark.extended
def test_a_job_on_one_partition_uses_two_workers_and_runs_each_agent_once(redis_url, prefix, tmp_path):
    slots = 4
    paths = [f"file{number}" for number in range(2 * slots)]
    repo = repository(tmp_path / "repo", dict.fromkeys(paths, b"one\n"))
    tasks = tuple(TaskSpec(role="author", path=path) for path in paths)
    job = JobSpec(repository=str(repo), workspace="w", goal="Count", tasks=tasks, pipeline=EDITS_ONLY)
    all_running = asyncio.Barrier(len(paths))
    edited = []

    async def edit(context):
        edited.append(context.task.path)
        await all_running.wait()
        return replacing(b"one", b"1")(context)

    async def go():
        async with open_redis(redis_url) as redis:

            class SharingFleet(MemoryFleet):
                def _pool(self, role):
                    return PoolEngine(
                        self._handler(role),
                        self._context(f"worker.{role}"),
                        self.topics.tasks(role),
                        MemoryAttempts(),
                        RedisLeases(redis, prefix, role),
                        replace(ONE_SLOT, slots=slots),
                        loans=RedisLoans(redis, prefix, role),
                    )

            fleet = SharingFleet({"author": edit}, tmp_path / "cache", Topics(partitions=1))
            async with fleet.running(services=["author"]):
                assert (await fleet.do("job", job)).status is JobStatus.SUCCEEDED

    run(go())
    assert sorted(edited) == paths
