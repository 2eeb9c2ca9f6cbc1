"""The fold engine's rules, each found by breaking it, in memory and on a real Kafka and Redis."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass, field, replace
from unittest.mock import patch

import pytest

from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.errors import PartitionLost, Unavailable
from codeconvoy.workers.runtime.bus.dead_letter import SkipMarks, skip_mark
from codeconvoy.workers.runtime.bus.protocol import Consumer, Outgoing
from codeconvoy.workers.runtime.engine import fold_engine, fold_states
from codeconvoy.workers.runtime.engine.fold_partition import LAST
from codeconvoy.workers.runtime.engine.start_offsets import watermarks
from codeconvoy.workers.runtime.store.partition_state import LIVE, OFFSET, StateStore, Write
from tests.contract.bus_world import PARTITIONS, BusWorld, run
from tests.contract.fold_engines import LIMITS, Counting, Observing, place_in
from tests.contract.pool_engines import until, until_true

pytestmark = [pytest.mark.parametrize("world", ["memory", "kafka-848"], indirect=True), pytest.mark.slow]

CODEC = Codec.create()


@dataclass
class Waiting(Counting):
    """Waits while its count is odd, until the same time always, which is over."""

    def wait(self, state: int) -> int | None:
        if state % 2:
            return -1
        return None

    def due(self, key: str, state: int, now: int) -> Sequence[Outgoing]:
        return [Outgoing(self.topic, key, b"due", partition=0)]


@dataclass
class Patient(Counting):
    """Waits for ever."""

    def wait(self, state: int) -> int | None:
        return 2**62


@dataclass
class Unheard(Waiting):
    """What it writes about its waits never comes back."""

    def due(self, key: str, state: int, now: int) -> Sequence[Outgoing]:
        return [Outgoing(self.target, key, b"due")]


@dataclass
class Interrupted:
    """A store that is interfered with at its next commit."""

    inner: StateStore
    before: Callable[[], None]

    async def take(self, partition: int, owner: str) -> int:
        return await self.inner.take(partition, owner)

    async def load(self, partition: int, fields: Sequence[str]) -> object:
        return await self.inner.load(partition, fields)

    async def commit(self, owner: str, writes: Sequence[Write]) -> None:
        self.before()
        await self.inner.commit(owner, writes)

    def scan(self, partition: int, prefix: str) -> AsyncIterator[tuple[str, bytes]]:
        return self.inner.scan(partition, prefix)


@dataclass
class NotingMarks(Interrupted):
    """Notes the offsets at which the first partition is marked as live. Each assignment marks it anew."""

    marked_at: set[int] = field(default_factory=set)

    async def commit(self, owner: str, writes: Sequence[Write]) -> None:
        self.marked_at |= {one.offset for one in writes if not one.partition and LIVE in one.changes}
        await super().commit(owner, writes)


class Died(Exception):
    """The process, at this very moment."""


@pytest.mark.smoke
@pytest.mark.parametrize("step", ["before the state", "after the state"])
def test_after_a_crash_only_outputs_whose_state_was_not_stored_are_repeated(
    world: BusWorld, step: str, request: pytest.FixtureRequest
) -> None:
    async def go() -> None:
        async with place_in(world, request) as place:
            await place.send("a/1", "b/1", "a/2")

            class Dying(Interrupted):
                async def commit(self, owner: str, writes: Sequence[Write]) -> None:
                    has_state = any(write.changes.keys() - {LIVE} for write in writes)
                    if step == "after the state" or not has_state:
                        await self.inner.commit(owner, writes)
                    if has_state:
                        raise Died

            bus = world.another()
            with pytest.raises(Died):
                await place.make(bus, Dying(place.store, lambda: None)).run(asyncio.Event())
            await bus.close()
            outputs = ("a1", "b1", "a2")
            await place.until_written(*outputs)
            await place.send("a/3")
            async with place.engine():
                await place.until_written(*outputs, *(outputs if step == "before the state" else ()), "a3")
                await place.until_stored("a", 3)
                await place.until_stored("b", 1)

    run(go(), on=world)


@pytest.mark.smoke
def test_a_wait_that_is_over_is_told_with_what_began_it_and_each_one_once(
    world: BusWorld, request: pytest.FixtureRequest
) -> None:
    """Not at the next tick: a partition that is never idle has none."""

    async def go() -> None:
        async with place_in(world, request) as place:
            place.counting = Waiting(place.counting.topic, place.counting.target)
            async with place.engine(replace(LIMITS, tick_seconds=1_000.0)):
                await place.send("x/1")
                await place.until_said("x1", "x2")
                await place.send("x/3")
                await place.until_said("x1", "x2", "x3", "x4")
                await place.until_stored("x", 4)

    run(go(), on=world)


def test_a_wait_whose_fact_was_lost_is_told_again(world: BusWorld, request: pytest.FixtureRequest) -> None:
    """Nobody else would end it."""

    async def go() -> None:
        async with place_in(world, request) as place:
            place.counting = Unheard(place.counting.topic, place.counting.target)
            async with place.engine(replace(LIMITS, report_again_seconds=0.3)):
                await place.send("x/1")
                await until(place.written, lambda found: found.count("due") > 2, "told again")

    run(go(), on=world)


@pytest.mark.parametrize(("counting", "timeout"), [(Patient, 0.3), (Unheard, LIMITS.poll_seconds)])
def test_only_a_near_deadline_keeps_an_idle_engine_polling_often(
    world: BusWorld, request: pytest.FixtureRequest, counting: type[Counting], timeout: float
) -> None:
    async def go() -> None:
        async with place_in(world, request) as place:
            place.counting = counting(place.counting.topic, place.counting.target)
            consumers: list[Consumer] = []
            async with place.engine(replace(LIMITS, idle_seconds=0.3), consumers):
                await place.send("x/1")
                await place.until_stored("x", 1)
                with patch.object(consumers[0], "poll", wraps=consumers[0].poll) as poll:
                    await until_true(lambda: poll.call_count > 10)
                assert poll.call_args.args[1] == timeout

    run(go(), on=world)


@pytest.mark.parametrize("what", ["lost", "older", "somebody else's", "torn"])
def test_a_state_that_is_not_its_own_is_noticed_before_anything_is_said(
    world: BusWorld, what: str, request: pytest.FixtureRequest
) -> None:
    """A verdict from a lost or foreign state would be for good."""

    async def go() -> None:
        async with place_in(world, request) as place:
            await place.send("a/1", "b/1", "a/2")
            async with place.engine(replace(LIMITS, states=0, tick_seconds=60.0)) as running:
                await place.until_stored("a", 2)
                await place.until_stored("b", 1)
                if what == "lost":
                    await place.lose()
                else:
                    own = (await place.store.load(0, [])).owner
                    owner = "another" if what == "somebody else's" else own
                    bent = {"a": b"1"}
                    at = await place.store.take(0, owner)
                    if what == "torn":
                        bent = {"a": b"torn"}
                    await place.store.commit(owner, [Write(0, at, at - (what == "older"), bent)])
                await place.send("a/3")
                await asyncio.wait([running])
                assert isinstance(running.exception(), PartitionLost)
            assert await place.said() == ["a1", "a2", "b1"]
            if what in ("older", "somebody else's"):
                await place.lose()  # what is torn was given up
            async with place.engine():
                await place.until_said("a1", "a2", "b1", "a3")
                await place.until_stored("a", 3)
                await place.until_stored("b", 1)

    run(go(), on=world)


def test_a_lost_store_is_rebuilt_in_silence(
    world: BusWorld, request: pytest.FixtureRequest, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("DEBUG", fold_engine.__name__)

    async def go() -> None:
        async with place_in(world, request) as place:
            await place.send(*(f"k{n % 7}/{n}" for n in range(50)))
            async with place.engine(replace(LIMITS, batch=8)):
                await place.until_stored("k0", 8)
                written = await until(place.written, lambda found: len(found) == 50)
            await place.lose()
            async with place.engine(replace(LIMITS, batch=8)):
                await place.until_stored("k0", 8)
                await place.send("k0/new")
                await place.until_written(*written, "k09")

    run(go(), on=world)
    explained = [one.getMessage() for one in caplog.records if one.name == fold_engine.__name__]
    assert len(explained) == 51
    assert explained[-1] == r"'k0\n8'", "a line break is escaped"


@pytest.mark.parametrize("committed", [0, 2])
def test_a_rebuilt_state_is_live_only_at_the_end_of_the_log(
    world: BusWorld, committed: int, request: pytest.FixtureRequest
) -> None:
    """Readers have seen states beyond the last commit. An older one would lack jobs that they know."""

    async def go() -> None:
        async with place_in(world, request) as place:
            if committed:
                await place.send(*["a/"] * committed)
                async with place.engine():
                    await place.until_stored("a", committed)
                await place.lose()
            await place.send(*["a/"] * (5 - committed))
            place.store = store = NotingMarks(place.store, lambda: None)
            async with place.engine(replace(LIMITS, batch=1)):
                await place.until_stored("a", 5)
            assert store.marked_at == {5}

    run(go(), on=world)


@pytest.mark.parametrize("failed_looks", [0, 2])
def test_a_rebuilt_state_is_not_live_at_a_record_that_was_skipped_long_ago(
    world: BusWorld, failed_looks: int, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The group has no offset, as after a week without a fleet."""
    read = SkipMarks.read
    outages = [Unavailable("Kafka", "it does not answer", "Wait")] * failed_looks

    async def read_after_outages(marks):
        if outages:
            raise outages.pop()
        return await read(marks)

    monkeypatch.setattr(SkipMarks, "read", read_after_outages)

    async def go() -> None:
        async with place_in(world, request) as place:
            await place.send("a/1", "b/future", "a/2", "b/future", "a/3")
            producer = place.bus.producer(world.name("operator"))
            await producer.write([skip_mark(place.letters, place.counting.topic, 0, at) for at in (1, 3)])
            await producer.close()
            place.store = store = NotingMarks(place.store, lambda: None)
            async with place.engine(replace(LIMITS, skip_check_seconds=1)):
                await place.until_stored("a", 3)
            assert store.marked_at == {5}

    run(go(), on=world)


def test_readers_do_not_wait_for_records_behind_one_that_stops_the_partition(
    world: BusWorld, request: pytest.FixtureRequest
) -> None:
    async def go() -> None:
        async with place_in(world, request) as place:
            await place.send("a/1", "b/future", "a/2")
            async with place.engine():
                await place.until_stored(LIVE, 1)

    run(go(), on=world)


def test_readers_do_not_wait_for_records_that_the_broker_loses_during_a_rebuild(
    world: BusWorld, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def go() -> None:
        async with place_in(world, request) as place:
            await place.send("a/1")
            lost = 3

            async def before_the_loss(bus, partitions):
                found = await watermarks(bus, partitions)
                folded = {at: limits for at, limits in found.items() if at.topic != place.letters}
                return found | {at: (low, end + lost) for at, (low, end) in folded.items()}

            monkeypatch.setattr(fold_states, "watermarks", before_the_loss)
            consumers: list[Consumer] = []
            async with place.engine(LIMITS, consumers):
                await place.until_stored("a", 1)
                assert (await place.store.load(0, [LIVE])).fields == (None,)
                lost = 0
                consumers[0].disconnects += 1
                await place.until_stored(LIVE, 1)

    run(go(), on=world)


def test_a_state_of_records_that_the_broker_has_lost_is_folded_anew(
    world: BusWorld, request: pytest.FixtureRequest
) -> None:
    """Its offset is on no log: the partition would never be read again."""

    async def go() -> None:
        async with place_in(world, request) as place:
            await place.send("a/1", "b/1")
            async with place.engine():
                await place.until_said("a1", "b1")
                await place.until_stored("a", 1)
            at = await place.store.take(0, "before")
            await place.store.commit("before", [Write(0, at, at + 100, {"a": b"9"})])
            async with place.engine():
                await place.send("a/2")
                await place.until_said("a1", "b1", "a2")
                await place.until_stored("a", 2)

    run(go(), on=world)


def test_a_state_is_folded_anew_if_its_last_record_was_replaced(
    world: BusWorld, request: pytest.FixtureRequest
) -> None:
    """The broker has lost it, and as many new ones have come since: the end of the log shows nothing."""

    async def go() -> None:
        async with place_in(world, request) as place:
            await place.send("a/1", "b/1")
            async with place.engine():
                await place.until_stored("b", 1)
            at = await place.store.take(0, "before")
            lost = {"a": b"0", "lost": b"1", LAST: b"1:12345"}
            await place.store.commit("before", [Write(0, at, at, lost)])
            async with place.engine() as running:
                await asyncio.wait([running])
            async with place.engine():
                await place.until_stored("a", 1)
            assert (await place.store.load(0, ["b", "lost"])).fields == (b"1", None)

    run(go(), on=world)


def test_what_changed_is_told_once_it_is_stored_and_never_while_it_is_rebuilt(
    world: BusWorld, request: pytest.FixtureRequest
) -> None:
    async def go() -> None:
        async with place_in(world, request) as place:
            place.observer = observing = Observing(place.store)
            told = observing.told
            told_all = observing.told_all
            await place.send("a/1", "b/1")
            async with place.engine():
                await until(told_all, lambda found: len(found) == 2, "two")
                await place.send("a/2", "a/garbage")
                await until(told_all, lambda found: len(found) > 2, "three")
            assert sorted(told) == [("a", 0, 1), ("a", 1, 2), ("b", 0, 1)]
            told.clear()
            await place.lose()
            async with place.engine():
                await place.until_stored("a", 2)
                await place.send("c/1")
                await until(told_all, lambda found: len(found) > 0, "news")
            assert told == [("c", 0, 1)]

    run(go(), on=world)


def test_an_observer_is_shown_what_waits_when_a_partition_is_assigned(
    world: BusWorld, request: pytest.FixtureRequest
) -> None:
    """It would not know of states to which nothing happens. They come some at a time."""

    async def go() -> None:
        async with place_in(world, request) as place:
            place.counting = Patient(place.counting.topic, place.counting.target)
            await place.send("a/1", "b/1", "c/1", "c/2")
            async with place.engine():
                await place.until_said("a1", "b1", "c1", "c2")
                await place.until_stored("c", 2)
            place.observer = observing = Observing(place.store)
            async with place.engine(replace(LIMITS, observed_at_once=1)):
                await until(observing.told_all, lambda found: len(found) == 3, "three")
                assert sorted(observing.told) == [("a", None, 1), ("b", None, 1), ("c", None, 2)]
            assert set(observing.revoked_partitions) == set(range(PARTITIONS))

    run(go(), on=world)


def test_nothing_is_said_by_one_whose_store_is_lost_while_idle(
    world: BusWorld, request: pytest.FixtureRequest
) -> None:
    """Nobody else would notice, and readers would wait for ever."""

    async def go() -> None:
        async with place_in(world, request) as place:
            await place.send("a/1")
            async with place.engine() as running:
                await place.until_stored("a", 1)
                await place.lose()
                await asyncio.wait([running])
                assert isinstance(running.exception(), PartitionLost)

    run(go(), on=world)


def test_garbage_is_passed_and_an_unknown_schema_stops_until_it_is_skipped(
    world: BusWorld, request: pytest.FixtureRequest
) -> None:
    async def go() -> None:
        async with place_in(world, request) as place:
            await place.send("a/1", "x/garbage", "a/2", "b/future", "a/3")
            await place.send("z/1", partition=1)
            async with place.engine():
                await place.until_said("a1", "a2", "z1")
                await until_true(lambda: bool(place.health.stopped))
                await place.send("z/2", partition=1)
                await place.until_said("a1", "a2", "z1", "z2")
                assert await place.written(place.letters) == ["garbage"]
                producer = place.bus.producer(world.name("operator"))
                await producer.write([skip_mark(place.letters, place.counting.topic, 0, 3)])
                await producer.close()
                await place.until_said("a1", "a2", "a3", "z1", "z2")
                loaded = await place.store.load(0, ["x", "b", OFFSET])
                assert loaded.fields[:2] == (None, None), "what can't be read leaves no state"

    run(go(), on=world)


def test_outputs_of_the_last_minute_are_written_again_after_a_restart_or_a_lost_connection(
    world: BusWorld, request: pytest.FixtureRequest
) -> None:
    """A broker that was killed may have lost them."""

    async def go() -> None:
        async with place_in(world, request) as place:
            limits = replace(LIMITS, resend_seconds=60)
            await place.send("a/1", "a/garbage", "a/2")
            async with place.engine(limits):
                await place.until_written("a1", "a2")
            consumers: list[Consumer] = []
            async with place.engine(limits, consumers):
                await place.until_written(*["a1", "a2"] * 2)
                await place.send("a/3")
                await place.until_written(*["a1", "a2"] * 2, "a3")
                consumers[0].disconnects += 1
                await place.until_written(*["a1", "a2"] * 3, *["a3"] * 2)
            assert await place.written(place.letters) == ["garbage"]
            async with place.engine():
                await place.send("a/4")
                await place.until_stored("a", 4)
            stored = [name async for name, _ in place.store.scan(0, "!sent:")]
            assert not stored, "they are kept no longer than that"

    run(go(), on=world)
