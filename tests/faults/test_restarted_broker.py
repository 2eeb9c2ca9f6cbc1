"""Clients that were connected before a broker was killed, and are used again once it is back."""

import asyncio

import pytest

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.runtime.bus.kafka.bus import KafkaBus
from codeconvoy.workers.runtime.bus.protocol import Committed, TopicPartition
from tests.support.processes.fault_world import own_kafka
from tests.support.waits import WAIT_SECONDS
from tests.support.worlds.group_members import Listener, Member

TOPICS = Topics("restarted", 1)
AT = TopicPartition(TOPICS.events, 0)


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    with own_kafka(tmp_path_factory.mktemp("restarted")) as kafka:
        yield kafka


@pytest.fixture
def broker(shared):
    if not shared.answers(WAIT_SECONDS):
        shared.start()
    return shared


def test_a_reader_finds_the_ends_of_logs_at_once(broker):
    async def go():
        bus = KafkaBus({"bootstrap.servers": broker.bootstrap})
        await bus.create_topics({AT.topic: {}}, TOPICS.partitions)
        reader = bus.reader()
        assert await reader.ends([AT]) == {AT: 0}
        await asyncio.to_thread(broker.kill)
        await asyncio.to_thread(broker.start)
        assert await reader.ends([AT]) == {AT: 0}
        await bus.close()

    asyncio.run(go())


@pytest.mark.parametrize("is_restarted", [True, False])
def test_a_commit_without_a_broker_ends_and_the_member_keeps_its_partitions(broker, prefix, is_restarted):
    async def go(kafka):
        bus = KafkaBus({"bootstrap.servers": kafka.bootstrap})
        await bus.create_topics({AT.topic: {}}, TOPICS.partitions)
        listener = Listener()
        member = Member(bus.consumer(prefix, [AT.topic], listener, "member", outlasts_outages=True))
        await member.until(lambda: bool(listener.owned))
        await asyncio.to_thread(kafka.kill)
        commit = asyncio.ensure_future(member.consumer.commit({AT: Committed(0, "during")}))
        await member.until(commit.done)
        assert isinstance(commit.exception(), Unavailable)
        await member.until(lambda: member.consumer.is_broker_down)
        if is_restarted:
            restart = asyncio.ensure_future(asyncio.to_thread(kafka.start))
            await member.until(restart.done)
            while commit.exception():
                commit = asyncio.ensure_future(member.consumer.commit({AT: Committed(0, "after")}))
                await member.until(commit.done)
            assert [event for event, _ in listener.told] == ["assigned"]
        await member.consumer.close()
        await bus.close()

    async def go_in_time(kafka):
        async with asyncio.timeout(2 * WAIT_SECONDS):
            await go(kafka)

    asyncio.run(go_in_time(broker))
