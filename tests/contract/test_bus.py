"""One suite for both buses: what the engines rely on holds in memory and on a real Kafka."""

import asyncio
import gc
import random
import time
import weakref
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress

import pytest
from confluent_kafka import Producer as KafkaClient

from codeconvoy.schemas.errors import BusError, Fenced, Refused, TooLarge, Unavailable
from codeconvoy.schemas.topics import MAX_LARGE_RECORD_BYTES, MAX_LETTER_BYTES, partition_of
from codeconvoy.workers.runtime.bus.kafka import reader as reader_module
from codeconvoy.workers.runtime.bus.protocol import Committed, Consumer, Outgoing, Record, TopicPartition
from codeconvoy.workers.runtime.bus.record_limits import MAX_METADATA
from tests.contract.bus_world import PARTITIONS, SECONDS, BusWorld, bus_with_topic, read_all, run
from tests.contract.pool_engines import until, until_true
from tests.support.worlds.group_members import Listener, Member, exactly, joined, outs, values


def test_each_key_keeps_its_order_and_its_partition(world: BusWorld) -> None:
    async def test() -> None:
        async with bus_with_topic(world) as (bus, topic):
            producer = bus.producer(world.name("p"))
            keys = ["a:x.py", "b:y.py", "ü", "", "21"]
            sent = [(random.Random(number).choice(keys), str(number)) for number in range(300)]
            for start in range(0, 300, 60):
                part = sent[start : start + 60]
                await producer.write([Outgoing(topic, key, value.encode()) for key, value in part])
            listener = Listener()
            member = await joined(bus, world.name("g"), topic, listener)
            found = await member.records(300)
            for key in keys:
                mine = [record for record in found if record.key == key]
                assert values(mine) == [value for name, value in sent if name == key]
                assert {record.partition for record in mine} == {partition_of(key, PARTITIONS)}
                assert [record.offset for record in mine] == sorted(record.offset for record in mine)

    run(test())


def test_what_was_written_is_below_the_end_at_once_and_there_once(world: BusWorld) -> None:
    async def test() -> None:
        async with bus_with_topic(world) as (bus, topic):
            producer = bus.producer("a")
            reader = bus.reader()
            at = TopicPartition(topic, 1)
            for number in range(40):
                await producer.write(outs(topic, str(number), partition=1))
                assert (await reader.ends([at]))[at] >= number + 1
            await asyncio.gather(
                *(producer.write([Outgoing(topic, "k", b"more", {"h": b"1"}, 1)]) for _ in range(40))
            )
            found = await read_all(reader, at)
            assert values(found) == [*map(str, range(40)), *["more"] * 40]
            assert found[-1].headers == {"h": b"1"}
            assert found[-1].key == "k"
            await producer.close()
            with pytest.raises(BusError):
                await producer.write(outs(topic, "too late"))

    run(test())


def test_what_can_not_be_written_is_reported_and_holds_nothing_else(world: BusWorld) -> None:
    async def test() -> None:
        async with bus_with_topic(world, **{"max.message.bytes": "2000"}) as (bus, topic):
            producer = bus.producer("a")
            at = TopicPartition(topic, 0)
            with pytest.raises(TooLarge):
                await producer.write(
                    [*outs(topic, "a"), Outgoing(topic, "k", bytes(MAX_LARGE_RECORD_BYTES + 1))]
                )
            with pytest.raises(Refused):
                await producer.write(outs(topic, "one", random.Random(1).randbytes(4_000).hex(), partition=1))
            with pytest.raises(Unavailable):
                await producer.write(outs(topic, "it may be there later", partition=99))
            await producer.write([])
            await producer.write(outs(topic, "next"))
            assert values(await read_all(bus.reader(), at)) == ["next"]

    run(test())


def test_headers_key_and_value_come_back_as_they_were(world: BusWorld) -> None:
    async def test() -> None:
        async with bus_with_topic(world) as (bus, topic):
            producer = bus.producer(world.name("p"))
            headers = {"traceparent": b"00-1", "raw": bytes(range(256)), "none": b""}
            raw = b"\xffkey".decode("utf-8", "surrogateescape")
            await producer.write(
                [
                    Outgoing(topic, "w:päth.py", bytes(range(256)), headers, partition=3),
                    Outgoing(topic, raw, b"", partition=3),
                ]
            )
            first, second = await read_all(bus.reader(), TopicPartition(topic, 3))
            assert (first.key, first.value, dict(first.headers)) == ("w:päth.py", bytes(range(256)), headers)
            assert first.at == TopicPartition(topic, 3)
            assert (second.key, second.value, dict(second.headers)) == (raw, b"", {})

    run(test())


def test_oversize_is_refused_before_anything_is_sent(world: BusWorld) -> None:
    async def test() -> None:
        async with bus_with_topic(world, **{"max.message.bytes": str(MAX_LETTER_BYTES)}) as (bus, topic):
            producer = bus.producer(world.name("p"))
            at = TopicPartition(topic, 0)
            largest = Outgoing(topic, "k", b"x" * MAX_LARGE_RECORD_BYTES, partition=0)
            with pytest.raises(TooLarge):
                await producer.write([*outs(topic, "a"), Outgoing(topic, "k", largest.value + b"x")])
            with pytest.raises(TooLarge):
                await producer.write([Outgoing(topic, "k" * 70_000, largest.value)])
            await producer.write([largest])
            assert [len(record.value) for record in await read_all(bus.reader(), at)] == [
                MAX_LARGE_RECORD_BYTES
            ]

    run(test())


def test_offsets_of_a_partition_that_was_taken_away_are_refused(world: BusWorld) -> None:
    """The broker would take them from any member of the group, whatever is assigned to it."""

    async def test() -> None:
        async with bus_with_topic(world) as (bus, topic):
            group = world.name("g")
            mine = Listener()
            theirs = Listener()
            first = await joined(bus, group, topic, mine, "first")
            second = Member(bus.consumer(group, [topic], theirs, "second"))
            await first.until(lambda: len(mine.owned) == len(theirs.owned) == 2, second)
            taken = min(theirs.owned)
            kept = min(mine.owned)
            with pytest.raises(Fenced):
                await first.consumer.commit({kept: Committed(0, "mine"), taken: Committed(0, "mine")})
            await second.consumer.commit({taken: Committed(0, "theirs")})
            await first.consumer.close()
            await second.consumer.close()
            again = Listener()
            await joined(bus, group, topic, again)
            assert (again.committed[taken], again.committed[kept]) == (Committed(0, "theirs"), None)

    run(test())


def test_committed_offsets_come_back_with_their_metadata(world: BusWorld) -> None:
    async def test() -> None:
        async with bus_with_topic(world) as (bus, topic):
            group = world.name("g")
            at = TopicPartition(topic, 0)
            metadata = "".join(random.Random(1).choices("".join(map(chr, range(33, 127))), k=3_900))
            await bus.producer(world.name("p")).write(outs(topic, "one", "two", "three"))
            early = bus.consumer(group, [topic], Listener(), "early")
            with pytest.raises(Fenced):
                await early.commit({at: Committed(3)})
            await early.close()
            listener = Listener()
            member = await joined(bus, group, topic, listener)
            assert listener.committed[at] is None, "a group that has never been has no offset"
            await member.consumer.commit({at: Committed(1)})
            await member.consumer.commit({at: Committed(2, metadata)})
            with pytest.raises(TooLarge):
                await member.consumer.commit({at: Committed(3, "m" * (MAX_METADATA + 1))})
            await member.consumer.close()
            again = Listener()
            other = await joined(world.another(), group, topic, again)
            assert again.committed[at] == Committed(2, metadata)
            assert values(await other.records(1)) == ["three"]
            await other.consumer.close()

    run(test())


def test_what_was_not_committed_is_delivered_again(world: BusWorld) -> None:
    async def test() -> None:
        async with bus_with_topic(world) as (bus, topic):
            group = world.name("g")
            at = TopicPartition(topic, 0)
            producer = bus.producer(world.name("p"))
            await producer.write(outs(topic, "one", "two", "three"))
            member = await joined(bus, group, topic, Listener())
            await member.records(3)
            await member.consumer.commit({at: Committed(1)})
            await member.consumer.close()
            other = await joined(world.another(), group, topic, Listener())
            assert values(await other.records(2)) == ["two", "three"]
            await other.consumer.close()

    run(test())


def test_rebalance_tells_each_member_in_order_and_hands_over(world: BusWorld) -> None:
    async def test() -> None:
        async with bus_with_topic(world) as (bus, topic):
            group = world.name("g")
            mine = Listener()
            theirs = Listener()
            first = await joined(bus, group, topic, mine, "first")
            second = Member(bus.consumer(group, [topic], theirs, "second"))
            await first.until(lambda: len(mine.owned) == len(theirs.owned) == 2, second)
            assert [what for what, _ in mine.told] == ["assigned", "revoked"], "cooperative: two stay"
            assert len(mine.told[1][1]) == 2
            assert not mine.owned & theirs.owned
            await second.consumer.close()
            assert theirs.told[-1][0] == "revoked"
            await first.until(lambda: len(mine.owned) == PARTITIONS)
            assert mine.told[-1][0] == "assigned"

    run(test())


@pytest.mark.parametrize("leaving", ["closing", "rebalancing"])
def test_a_revoked_member_can_still_commit(world: BusWorld, leaving: str) -> None:
    async def test() -> None:
        async with bus_with_topic(world) as (bus, topic):
            group = world.name("g")
            producer = bus.producer(world.name("p"))
            everywhere = [Outgoing(topic, "k", b"v", partition=number) for number in range(PARTITIONS)]
            await producer.write(everywhere)
            mine = Listener()
            theirs = Listener()
            first = await joined(bus, group, topic, mine, "first")
            await first.records(PARTITIONS)

            async def commit(partitions: Sequence[TopicPartition]) -> None:
                positions = await first.consumer.positions()
                await first.consumer.commit({at: Committed(positions[at], "drained") for at in partitions})

            mine.on_revoke = commit
            if leaving == "closing":
                await first.consumer.close()
            second = Member(bus.consumer(group, [topic], theirs, "second"))
            others = [] if leaving == "closing" else [first]
            await second.until(lambda: bool(theirs.owned), *others)
            drained = {known.metadata for known in theirs.committed.values() if known}
            assert drained == {"drained"}
            assert None not in theirs.committed.values()
            await second.nothing()

    run(test())


@pytest.mark.parametrize("world", ["kafka"], indirect=True)
def test_positions_and_readers_pass_transactions_of_other_programs(world: BusWorld, kafka: str) -> None:
    """Their markers take offsets, and what they have aborted is on the log."""

    async def test() -> None:
        async with bus_with_topic(world) as (bus, topic):
            at = TopicPartition(topic, 0)
            reader = bus.reader()
            name = world.name("p")
            assert await reader.watermarks(at) == (0, 0)
            assert await reader.position(at) == 0
            other = KafkaClient({"bootstrap.servers": kafka, "transactional.id": name})
            await asyncio.to_thread(other.init_transactions)
            for parts, end in ((["one", "two"], other.commit_transaction), (["no"], other.abort_transaction)):
                other.begin_transaction()
                for part in parts:
                    other.produce(topic, part, partition=0)
                other.flush()
                await asyncio.to_thread(end)
            # The broker writes a marker only after it has confirmed the end of the transaction.
            await until(lambda: reader.watermarks(at), lambda found: found == (0, 5), "the second marker")
            await bus.producer(name).write(outs(topic, "three"))
            # Two records, a marker, a record that was aborted, a marker, a record.
            member = await joined(bus, world.name("g"), topic, Listener())
            assert [record.offset for record in await member.records(2 + 1)] == [0, 1, 5]
            assert [record.offset for record in await read_all(reader, at)] == [0, 1, 5]
            other.begin_transaction()
            other.produce(topic, "four", partition=0)
            await asyncio.to_thread(other.commit_transaction)
            assert values(await member.records(1)) == ["four"]
            deadline = time.monotonic() + SECONDS
            while (await member.consumer.positions())[at] < 8:
                assert time.monotonic() < deadline
                assert list(await member.consumer.poll(10, 0.05)) == []
            assert await reader.watermarks(at) == (0, 8)
            while await reader.position(at) < 8:
                assert time.monotonic() < deadline
                await reader.read(at, await reader.position(at), 5, 0.05)

    run(test())


def test_a_reader_jumps_and_reports_what_is_not_there(world: BusWorld) -> None:
    async def test() -> None:
        async with bus_with_topic(world) as (bus, topic):
            reader = bus.reader()
            producer = bus.producer(world.name("p"))
            for number in range(2):
                await producer.write(outs(topic, *"abc", partition=number))
            zero = TopicPartition(topic, 0)
            one = TopicPartition(topic, 1)
            assert values(await exactly(reader.read, zero, 0, 2)) == ["a", "b"]
            assert values(await exactly(reader.read, one, 1, 2)) == ["b", "c"]
            assert values(await exactly(reader.read, zero, 2, 1)) == ["c"]
            assert values(await exactly(reader.read, zero, 0, 1)) == ["a"]
            with pytest.raises(BusError):
                await reader.read(zero, 999, 1, SECONDS)
            assert values(await exactly(reader.read, zero, 1, 2)) == ["b", "c"]

    run(test())


def test_a_reader_that_was_idle_goes_on_where_it_stopped(
    world: BusWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reader_module, "_IDLE_SECONDS", 0.0)

    async def test() -> None:
        async with bus_with_topic(world) as (bus, topic):
            reader = bus.reader()
            producer = bus.producer(world.name("p"))
            at = TopicPartition(topic, 0)
            await producer.write(outs(topic, *"abc"))
            for offset, value in enumerate("abc"):
                assert values(await exactly(reader.read, at, offset, 1)) == [value]
                assert await reader.position(at) == offset + 1

    run(test())


def test_a_reader_waits_for_what_comes(world: BusWorld) -> None:
    async def test() -> None:
        async with bus_with_topic(world) as (bus, topic):
            reader = bus.reader()
            producer = bus.producer(world.name("p"))
            at = TopicPartition(topic, 0)
            assert list(await reader.read(at, 0, 10, 0.05)) == []
            waiting = asyncio.create_task(_read(reader.read, at))
            await producer.write(outs(topic, "late"))
            assert values(await waiting) == ["late"]

    run(test())


def test_seek_goes_back_and_forth(world: BusWorld) -> None:
    async def test() -> None:
        async with bus_with_topic(world) as (bus, topic):
            at = TopicPartition(topic, 0)
            producer = bus.producer(world.name("p"))
            await producer.write(outs(topic, *"abcd"))
            member = await joined(bus, world.name("g"), topic, Listener())
            assert values(await member.records(4)) == list("abcd")
            await member.consumer.seek(at, 1)
            assert (await member.consumer.positions())[at] == 1
            assert values(await member.records(1)) == ["b"]
            await member.consumer.seek(at, 3)
            assert values(await member.records(1)) == ["d"]
            await member.nothing()
            with pytest.raises(BusError):
                await member.consumer.seek(TopicPartition(topic, 99), 0)

    run(test())


def test_assigned_chooses_where_to_start(world: BusWorld) -> None:
    async def test() -> None:
        async with bus_with_topic(world) as (bus, topic):
            at = TopicPartition(topic, 0)
            producer = bus.producer(world.name("p"))
            await producer.write(outs(topic, *"abcd"))
            member = await joined(bus, world.name("g"), topic, Listener(start={at: 2}))
            assert values(await member.records(2)) == ["c", "d"]

    run(test())


def test_a_start_that_is_not_on_the_log_is_an_error(world: BusWorld) -> None:
    async def test() -> None:
        async with bus_with_topic(world) as (bus, topic):
            listener = Listener(start={TopicPartition(topic, 0): 77})
            consumer = bus.consumer(world.name("g"), [topic], listener, "c")
            deadline = time.monotonic() + SECONDS
            with pytest.raises(BusError):
                while time.monotonic() < deadline:
                    await consumer.poll(1, 0.1)

    run(test())


def test_a_paused_partition_rests(world: BusWorld) -> None:
    async def test() -> None:
        async with bus_with_topic(world) as (bus, topic):
            producer = bus.producer(world.name("p"))
            member = await joined(bus, world.name("g"), topic, Listener())
            await member.consumer.pause([TopicPartition(topic, 0)])
            await producer.write(outs(topic, "paused") + outs(topic, "runs", partition=1))
            assert values(await member.records(1)) == ["runs"]
            await member.nothing()
            await member.consumer.resume([TopicPartition(topic, 0)])
            assert values(await member.records(1)) == ["paused"]

    run(test())


def test_a_paused_partition_that_was_taken_away_and_comes_back_is_read(world: BusWorld) -> None:
    async def test() -> None:
        async with bus_with_topic(world) as (bus, topic):
            group = world.name("g")
            mine = Listener()
            theirs = Listener()
            first = await joined(bus, group, topic, mine, "first")
            await first.consumer.pause(sorted(mine.owned))
            second = Member(bus.consumer(group, [topic], theirs, "second"))
            await first.until(lambda: len(mine.owned) == len(theirs.owned) == 2, second)
            away = min(theirs.owned)
            kept = min(mine.owned)
            await second.consumer.close()
            await first.until(lambda: len(mine.owned) == PARTITIONS)
            producer = bus.producer(world.name("p"))
            await producer.write(
                outs(topic, "came back", partition=away.partition)
                + outs(topic, "rests", partition=kept.partition)
            )
            assert values(await first.records(1)) == ["came back"]
            await first.nothing()

    run(test())


def test_a_cancelled_poll_loses_nothing(world: BusWorld) -> None:
    async def test() -> None:
        async with bus_with_topic(world) as (bus, topic):
            producer = bus.producer(world.name("p"))
            member = await joined(bus, world.name("g"), topic, Listener())
            found: list[Record] = []
            for number in range(20):
                poll = asyncio.create_task(_poll(member.consumer))
                await producer.write(outs(topic, str(number)))
                if number % 4 == 3:
                    stand_still(0.15)
                poll.cancel()
                with suppress(asyncio.CancelledError):
                    found += await poll
            found += await member.records(20 - len(found))
            assert values(found) == [str(number) for number in range(20)]

    run(test())


def test_a_cancelled_poll_leaves_the_rebalance_to_the_next(world: BusWorld) -> None:
    class Slow(Listener):
        def __init__(self) -> None:
            super().__init__()
            self.began = asyncio.Event()
            self.goes_on = asyncio.Event()

        async def assigned(
            self, committed: Mapping[TopicPartition, Committed | None]
        ) -> Mapping[TopicPartition, int]:
            self.began.set()
            await self.goes_on.wait()
            return await super().assigned(committed)

    async def test() -> None:
        async with bus_with_topic(world) as (bus, topic):
            await bus.producer(world.name("p")).write(outs(topic, "one"))
            listener = Slow()
            member = Member(bus.consumer(world.name("g"), [topic], listener, "c"))
            poll = asyncio.create_task(_poll(member.consumer))
            await listener.began.wait()
            poll.cancel()
            with pytest.raises(asyncio.CancelledError):
                await poll
            listener.goes_on.set()
            assert values(await member.records(1)) == ["one"]
            assert len(listener.told) == 1

    run(test())


def test_poll_takes_at_most_what_is_asked(world: BusWorld) -> None:
    async def test() -> None:
        async with bus_with_topic(world) as (bus, topic):
            producer = bus.producer(world.name("p"))
            await producer.write([Outgoing(topic, str(n), b"v") for n in range(50)])
            member = await joined(bus, world.name("g"), topic, Listener())
            sizes = [len(member.kept)]
            assert sizes[0] <= 50
            while sum(sizes) < 50:
                sizes.append(len(await member.consumer.poll(7, SECONDS)))
            assert max(sizes[1:], default=0) <= 7
            assert sum(sizes) == 50

    run(test())


def test_an_error_of_the_listener_reaches_the_caller(world: BusWorld) -> None:
    class Broken(Listener):
        async def assigned(
            self, committed: Mapping[TopicPartition, Committed | None]
        ) -> Mapping[TopicPartition, int]:
            raise LookupError("broken")

    async def test() -> None:
        async with bus_with_topic(world) as (bus, topic):
            consumer = bus.consumer(world.name("g"), [topic], Broken(), "c")
            deadline = time.monotonic() + SECONDS
            for _ in range(2):
                with pytest.raises(LookupError):
                    while time.monotonic() < deadline:
                        await consumer.poll(1, 0.1)

    run(test())


def test_topics_are_created_once_and_counted(world: BusWorld) -> None:
    async def test() -> None:
        async with bus_with_topic(world) as (bus, topic):
            other = world.name("topic")
            await bus.create_topics({topic: {}, other: {"retention.ms": "-1"}}, 2)
            counts = await bus.partition_counts([topic, other, world.name("none")])
            assert counts == {topic: PARTITIONS, other: 2}

    run(test())


def stand_still(seconds: float) -> None:
    """Hold up the event loop, not the threads of the bus: a poll then has its records, and nobody has
    taken them yet."""
    time.sleep(seconds)


async def _poll(consumer: Consumer) -> Sequence[Record]:
    return await consumer.poll(10, SECONDS)


async def _read(read: Callable[..., Awaitable[Sequence[Record]]], at: TopicPartition) -> Sequence[Record]:
    return await read(at, 0, 10, SECONDS)


def test_a_closed_client_is_let_go(world: BusWorld) -> None:
    """A Kafka client keeps thread-local storage until it is freed, and a process has little of that."""

    async def go() -> None:
        async with bus_with_topic(world) as (bus, _):
            reader = bus.reader()
            gone = weakref.ref(reader)
            await reader.close()
            del reader
            bus.reader()

            def is_freed() -> bool:
                gc.collect()
                return gone() is None

            # The reader's thread holds it until it has returned from the request that closes it.
            await until_true(is_freed)

    run(go())


def test_a_reader_goes_on_to_another_topic_at_once(world: BusWorld) -> None:
    """librdkafka alone looks once a second for the leaders of new topics: every other read would be empty."""

    async def go() -> None:
        async with bus_with_topic(world) as (bus, first):
            topics = [first, *(world.name("topic") for _ in range(7))]
            await bus.create_topics({topic: {} for topic in topics}, PARTITIONS)
            producer = bus.producer(world.name("producer"))
            reader = bus.reader()
            for topic in topics:
                await producer.write(outs(topic, topic, partition=0))
            found = [await reader.read(TopicPartition(topic, 0), 0, 10, 0.5) for topic in topics]
            assert sum(map(len, found)) >= len(topics) - 2, found

    run(go())


def test_lag_is_what_is_left_to_read(world: BusWorld) -> None:
    async def go() -> None:
        async with bus_with_topic(world) as (bus, topic):
            producer = bus.producer(world.name("producer"))
            member = await joined(bus, world.name("group"), topic, Listener())
            await producer.write(outs(topic, *"abcdefghij"))
            await member.until(lambda: len(member.kept) >= 1)
            while len(member.kept) < 10:
                member.kept += await member.consumer.poll(1, 0.1)
            deadline = time.monotonic() + SECONDS
            while sum((await member.consumer.lag()).values()) > 0:
                assert time.monotonic() < deadline
                await member.consumer.poll(1, 0.1)
            assert set(await member.consumer.lag()) == {TopicPartition(topic, n) for n in range(PARTITIONS)}

    run(go())
