"""Members of consumer groups that end while their group is not at rest."""

import asyncio
import signal
import subprocess
import sys

import pytest
from confluent_kafka import ConsumerGroupState
from confluent_kafka.admin import AdminClient

from codeconvoy.workers.runtime.bus.kafka.bus import KafkaBus
from tests.support.processes.fleets import until
from tests.support.waits import WAIT_SECONDS
from tests.support.worlds.group_members import Listener

MEMBER = """
import asyncio, sys

from codeconvoy.schemas.errors import BusError
from codeconvoy.workers.runtime.bus.kafka.bus import KafkaBus
from codeconvoy.workers.runtime.bus.kafka.client import consumer_settings
from codeconvoy.workers.runtime.bus.kafka.consumer import KafkaConsumer


class Listener:
    async def assigned(self, committed):
        print("assigned", flush=True)
        sys.stdin.readline()
        raise BusError("too late")

    async def revoked(self, partitions): ...
    async def lost(self, partitions): ...


async def main(kafka, name):
    bus = KafkaBus({"bootstrap.servers": kafka})
    await bus.create_topics({name: {}}, 1)
    await bus.close()
    settings = {"bootstrap.servers": kafka, "session.timeout.ms": "6000"}
    member = KafkaConsumer(consumer_settings(settings, name, "member"), [name], Listener())
    try:
        while True:
            await member.poll(1, 0.1)
    except BusError as error:
        print(error, flush=True)
    await member.close()
    print("closed", flush=True)


asyncio.run(main(*sys.argv[1:]))
"""
CLOSE_SECONDS = 30
"""The time limit for closing a member. A client that waits for its offsets takes 45 s."""


def test_a_member_that_lost_its_partitions_before_it_had_them_can_be_closed(kafka: str, prefix: str) -> None:
    argv = [sys.executable, "-c", MEMBER, kafka, prefix]
    group = AdminClient({"bootstrap.servers": kafka})

    def is_empty() -> bool:
        return not group.describe_consumer_groups([prefix])[prefix].result().members

    with subprocess.Popen(argv, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as member:
        try:
            assert member.stdout is not None
            assert member.stdout.readline() == "assigned\n"
            member.send_signal(signal.SIGSTOP)
            until(is_empty, "the group has given it up")
            member.send_signal(signal.SIGCONT)
            out, _ = member.communicate("go on\n", WAIT_SECONDS)
            assert out == "too late\nclosed\n"
        finally:
            member.kill()


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_member_can_be_closed_before_it_knows_of_its_partitions(
    kafka: str, prefix: str, protocol: str
) -> None:
    """It looked for offsets that a client which is closing does not read, for 45 seconds."""
    groups = AdminClient({"bootstrap.servers": kafka})

    def has_partitions() -> bool:
        found = groups.describe_consumer_groups([prefix])[prefix].result()
        is_assigned = any(member.assignment.topic_partitions for member in found.members)
        return found.state is ConsumerGroupState.STABLE and is_assigned

    async def test() -> None:
        bus = KafkaBus({"bootstrap.servers": kafka, "group.protocol": protocol})
        listener = Listener()
        await bus.create_topics({prefix: {}}, 1)
        member = bus.consumer(prefix, [prefix], listener, "member")
        await member.poll(1, 0.0)
        until(has_partitions, "its group has given it partitions")
        async with asyncio.timeout(CLOSE_SECONDS):
            await member.close()
        assert listener.told == []
        await bus.close()

    asyncio.run(test())
