"""What only the in-memory bus can do: crashes, expulsions, delays, and the same again from a seed."""

import asyncio
from random import Random

import pytest

from codeconvoy.schemas.errors import BusError, Fenced, Unavailable
from codeconvoy.workers.runtime.bus.protocol import Committed, Outgoing, TopicPartition
from tests.contract.bus_world import read_all
from tests.support.fakes.broker import MemoryBroker
from tests.support.fakes.bus import MemoryBus
from tests.support.worlds.group_members import Listener, Member, joined, outs, values

AT = TopicPartition("t", 0)


async def bus_with_topic(broker: MemoryBroker | None = None) -> MemoryBus:
    bus = MemoryBus(broker)
    await bus.create_topics({"t": {}}, 2)
    return bus


def test_a_crash_while_writing_leaves_what_came_before() -> None:
    async def test() -> None:
        first = await bus_with_topic()
        writes = 0

        async def stop_at_the_second(name: str) -> None:
            nonlocal writes
            writes += name == "producer.write"
            if writes == 2:
                raise asyncio.CancelledError

        with pytest.raises(asyncio.CancelledError):
            await first.another(stop_at_the_second).producer("p").write(outs("t", "there", "lost"))
        assert values(await read_all(first.reader(), AT)) == ["there"]

    asyncio.run(test())


def test_a_killed_members_partitions_move_after_its_session() -> None:
    async def test() -> None:
        first = await bus_with_topic()
        await first.producer("p").write(outs("t", "again"))
        dying = first.another()
        mine = Listener()
        dead = await joined(dying, "g", "t", Listener(), "dead")
        assert values(await dead.records(1)) == ["again"]
        dying.kill("dead", after=0.05)
        with pytest.raises(BusError):
            await dead.consumer.poll(1, 0.0)
        member = Member(first.consumer("g", ["t"], mine, "live"))
        assert values(await member.records(1)) == ["again"]
        assert len(mine.owned) == 2

    asyncio.run(test())


def test_an_expelled_member_loses_its_partitions_and_comes_back() -> None:
    async def test() -> None:
        bus = await bus_with_topic()
        listener = Listener()
        member = await joined(bus, "g", "t", listener, "slow")
        bus.expel("slow")
        with pytest.raises(Fenced):
            await member.consumer.commit({AT: Committed(0)})
        await member.until(lambda: len(listener.told) == 3)
        assert [what for what, _ in listener.told] == ["assigned", "lost", "assigned"]
        await member.consumer.commit({AT: Committed(0)})

    asyncio.run(test())


def test_a_held_partition_shows_nothing_new() -> None:
    async def test() -> None:
        bus = await bus_with_topic()
        producer = bus.producer("p")
        member = await joined(bus, "g", "t", Listener())
        bus.broker.hold(AT)
        await producer.write(outs("t", "held") + outs("t", "free", partition=1))
        assert values(await member.records(1)) == ["free"]
        await member.nothing()
        bus.release(AT)
        assert values(await member.records(1)) == ["held"]

    asyncio.run(test())


def test_the_same_seed_gives_the_same_run() -> None:
    async def run(seed: int) -> list[tuple[int, int, str]]:
        broker = MemoryBroker(Random(seed), max_delay=0.005, failure_rate=0.3)
        bus = await bus_with_topic(broker)
        producer = bus.producer("p")
        failed = 0
        for number in range(40):
            try:
                await producer.write([Outgoing("t", str(number), b"v")])
            except Unavailable:
                failed += 1
        assert 0 < failed < 40
        kept = sum(len(log.entries) for log in broker.logs.values())
        member = await joined(bus, "g", "t", Listener())  # whose heartbeats draw from the seed, too
        found = sorted(await member.records(kept), key=lambda record: (record.partition, record.offset))
        return [(record.partition, record.offset, record.key) for record in found]

    assert asyncio.run(run(1)) == asyncio.run(run(1)) != asyncio.run(run(2))
