"""Tasks that outlive the assignment of their partition, in memory and under both of Kafka's group protocols.

A leased task is delivered to the new owner after its end. The handler of these tests does it again then,
which shows the order; a worker's handler finds the task's answer.
"""

import asyncio
from collections.abc import AsyncIterator, Collection, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from codeconvoy.schemas.errors import BusError, Unavailable
from codeconvoy.workers.runtime.bus.protocol import TopicPartition
from codeconvoy.workers.runtime.engine.crash_counts import UNSUSPECTED
from codeconvoy.workers.runtime.engine.leases import Lease
from tests.contract.bus_world import PARTITIONS, BusWorld, run
from tests.contract.pool_engines import LIMITS, Place, Work, place_in, until, until_true
from tests.support.fakes.engine_stores import MemoryLeases

QUICK = replace(LIMITS, slots=PARTITIONS, renew_seconds=0.02, grace_seconds=0.0, lease_seconds=1_000)
PATIENT = replace(QUICK, grace_seconds=1_000)
LONG = [f"gate-{number}" for number in range(PARTITIONS)]
in_memory = pytest.mark.parametrize("world", ["memory"], indirect=True)


class WatchedLeases(MemoryLeases):
    """Counts the reads of new owners, and can be unavailable."""

    reads = 0
    is_unavailable = False

    async def read(self, partition: int, keys: Collection[str]) -> Mapping[str, Lease]:
        self.reads += 1
        return await super().read(partition, keys)

    async def claim(self, partition: int, holder: str, keys: Collection[str], if_owner: str = "") -> bool:
        if self.is_unavailable:
            raise Unavailable("Redis", "no answer", "Wait")
        return await super().claim(partition, holder, keys, if_owner)

    def lose_everything(self) -> None:
        MemoryLeases.__init__(self)

    async def read_again(self) -> None:
        """Wait until a new owner has looked at its leases several times."""
        enough = self.reads + 3 * PARTITIONS
        await until_true(lambda: self.reads >= enough)


@asynccontextmanager
async def leasing(world: BusWorld) -> AsyncIterator[tuple[Place, WatchedLeases]]:
    async with place_in(world) as place:
        place.leases = leases = WatchedLeases()
        yield place, leases


def open_gates(*works: Work) -> None:
    for work in works:
        for name in LONG:
            work.gates.setdefault(name, asyncio.Event()).set()


async def until_on_log(place: Place, *values: str) -> list[str]:
    landed: list[str] = await until(place.landed, lambda found: set(values) <= set(found))
    return landed


@pytest.mark.extended
def test_an_engine_that_joins_stops_no_task_and_takes_waiting_ones(world: BusWorld) -> None:
    async def go() -> None:
        async with leasing(world) as (place, leases):
            for number in range(PARTITIONS):
                await place.send(f"key{number}/gate-{number}", partition=number)
            async with place.engine(QUICK) as (_, first, _):
                await until_true(lambda: first.running == set(LONG))
                for number in range(PARTITIONS):
                    await place.send(f"key{number}/next-{number}", f"other/free-{number}", partition=number)
                async with place.engine(QUICK) as (_, second, health):
                    await until_true(lambda: len(second.ended) == PARTITIONS // 2)
                    await leases.read_again()
                    assert first.running == set(LONG)
                    assert not first.ended
                    assert all(name.startswith("free") for name in second.begun), second.begun
                    before = health.progressed_at
                    await until_true(lambda: health.progressed_at > before)  # waiting for a lease is no stall
                    open_gates(first, second)
                    landed = await until_on_log(place, *(f"next-{n}" for n in range(PARTITIONS)))
                    assert all(
                        landed.index(f"gate-{n}") < landed.index(f"next-{n}") for n in range(PARTITIONS)
                    )
                    assert sorted(name for name in first.begun if name in LONG) == LONG

    run(go(), on=world)


def test_an_engine_that_stops_leaves_waiting_tasks_to_others_and_finishes_its_own(world: BusWorld) -> None:
    async def go() -> None:
        async with leasing(world) as (place, leases):
            await place.send("a/gate-0", "b/1", "a/2")
            stop = asyncio.Event()
            async with place.engine(replace(PATIENT, slots=1), stop) as (_, first, _):
                await until_true(lambda: first.running == {"gate-0"})
                stop.set()
                async with place.engine(QUICK) as (_, second, _):
                    await place.until_landed("1")
                    await leases.read_again()
                    assert (first.running, second.begun) == ({"gate-0"}, ["1"])
                    open_gates(first)
                    await place.until_landed("1", "gate-0")
                    open_gates(second)
                    await until_on_log(place, "2")
                    assert first.begun == ["gate-0"]
                    assert not second.beside["gate-0"] & {"2"}

    run(go(), on=world)


@in_memory
@pytest.mark.parametrize("is_hurried", [False, True])
def test_after_the_grace_period_a_task_moves_once_it_has_cleaned_up(
    world: BusWorld, is_hurried: bool
) -> None:
    async def go() -> None:
        async with leasing(world) as (place, leases):
            await place.send("a/ends-1")
            stop = asyncio.Event()
            hurry = asyncio.Event()
            async with place.engine(PATIENT if is_hurried else QUICK, stop, hurry) as (_, first, _):
                await until_true(lambda: first.running == {"ends-1"})
                stop.set()
                async with place.engine(QUICK) as (_, second, _):
                    await leases.read_again()
                    hurry.set()
                    await until_true(lambda: "the end" in first.gates)
                    await leases.read_again()
                    assert not second.begun, "its draft is not stored yet"
                    first.gates["the end"].set()
                    await until_true(lambda: second.running == {"ends-1"})
                    assert await place.attempts.begin([(0, 0)]) == {(0, 0): UNSUSPECTED}, "it has not crashed"
                    second.gates["ends-1"].set()
                    await place.until_landed("ends-1")

    run(go(), on=world)


@in_memory
def test_a_failure_to_leave_the_group_does_not_end_the_grace_period(world: BusWorld, caplog) -> None:
    async def go() -> None:
        async with leasing(world) as (place, _):
            await place.send("a/gate-0")
            stop = asyncio.Event()
            async with place.engine(PATIENT, stop) as (engine, work, _):
                await until_true(lambda: work.running == {"gate-0"})
                consumer = engine._consumer
                close = engine._consumer.close

                async def fail_once() -> None:
                    consumer.close = close
                    await close()
                    raise BusError("a callback has failed")

                consumer.close = fail_once
                stop.set()
                await until_true(lambda: work.ended or "failed to leave the consumer group" in caplog.text)
                open_gates(work)
                await place.until_landed("gate-0")

    run(go(), on=world)


@in_memory
def test_a_lease_outlasts_the_loss_of_its_store(world: BusWorld) -> None:
    async def go() -> None:
        async with leasing(world) as (place, leases):
            await place.send("a/gate-0")
            stop = asyncio.Event()
            # The holder renews seldom, so the new owner finds the lease missing.
            async with place.engine(replace(PATIENT, renew_seconds=1_000), stop) as (_, first, _):
                await until_true(lambda: first.running == {"gate-0"})
                stop.set()
                async with place.engine(QUICK) as (_, second, _):
                    await leases.read_again()
                    leases.lose_everything()
                    await leases.read_again()
                    assert not second.begun
                    open_gates(first, second)
                    await until_true(lambda: second.ended == ["gate-0"])

    run(go(), on=world)


@in_memory
def test_the_lease_of_a_dead_engine_expires(world: BusWorld) -> None:
    async def go() -> None:
        async with leasing(world) as (place, leases):
            await leases.claim(0, "dead", ["a"])
            await place.send("a/1", "b/2")
            async with place.engine(replace(QUICK, lease_seconds=0.2)):
                await place.until_landed("1", "2")
                assert await leases.renew(0, "dead", ["a"]) == ["a"]

    run(go(), on=world)


@in_memory
def test_a_task_that_was_handed_over_goes_before_those_that_wait(world: BusWorld) -> None:
    async def go() -> None:
        async with leasing(world) as (place, leases):
            await leases.claim(0, "earlier", ["a"])
            await place.send("a/handed", "b/gate-0", "c/waiting")
            async with place.engine(replace(QUICK, slots=1)) as (engine, work, _):
                await until_true(lambda: work.running == {"gate-0"})
                await leases.release(0, "earlier", ["a"])
                await until_true(lambda: not engine._assigned[0].leased)
                open_gates(work)
                await place.until_landed("gate-0", "handed", "waiting")
                assert work.begun == ["gate-0", "handed", "waiting"]

    run(go(), on=world)


@in_memory
def test_a_task_whose_lease_has_expired_is_stopped(world: BusWorld) -> None:
    async def go() -> None:
        async with leasing(world) as (place, leases):
            await place.send("a/gate-0")
            stop = asyncio.Event()
            async with place.engine(PATIENT, stop) as (_, work, _):
                await until_true(lambda: work.running == {"gate-0"})
                stop.set()
                found = await until(lambda: leases.read(0, ["a"]), bool)
                await leases.release(0, found["a"].holder, ["a"])
                await until_true(lambda: work.ended == ["gate-0"])
            assert await place.landed() == []

    run(go(), on=world)


@in_memory
def test_without_a_lease_a_task_ends_with_its_assignment(world: BusWorld) -> None:
    async def go() -> None:
        async with leasing(world) as (place, leases):
            await place.send("a/gate-0")
            async with place.engine(PATIENT) as (_, work, _):
                await until_true(lambda: work.running == {"gate-0"})
                leases.is_unavailable = True
            assert work.ended == ["gate-0"]
            assert await place.landed() == []

    run(go(), on=world)


@in_memory
@pytest.mark.parametrize("is_taken", [False, True])
def test_a_task_of_a_lost_partition_goes_on_unless_another_engine_has_that(
    world: BusWorld, is_taken: bool
) -> None:
    async def go() -> None:
        async with leasing(world) as (place, leases):
            await place.send("a/gate-0")
            async with place.engine(QUICK) as (engine, work, _):
                await until_true(lambda: work.running == {"gate-0"})
                if is_taken:
                    await leases.take(0, "another")
                await engine._rebalances.lost([TopicPartition(place.source, 0)])
                assert work.running == (set() if is_taken else {"gate-0"})
                if not is_taken:
                    open_gates(work)
                    await place.until_landed("gate-0")

    run(go(), on=world)
