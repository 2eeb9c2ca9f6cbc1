"""Members of consumer groups that end while their group is not at rest."""

import asyncio
import signal
import subprocess
import sys

import pytest
from confluent_kafka import ConsumerGroupState
from confluent_kafka.admin import AdminClient

from codeconvoy.orchestrator.admin.operations.broker_admin import BrokerAdmin
from codeconvoy.workers.runtime.bus.kafka.bus import KafkaBus
from codeconvoy.workers.runtime.bus.kafka.client import persist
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
    # The shortest session that a broker allows, since the test waits for its end.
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
    admin = BrokerAdmin({"bootstrap.servers": kafka}, WAIT_SECONDS)

    def is_empty() -> bool:
        return not admin.members([prefix])[prefix]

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
    groups.list_topics(timeout=WAIT_SECONDS)  # connected: see `BrokerAdmin`

    def has_partitions() -> bool:
        found = persist(lambda: groups.describe_consumer_groups([prefix])[prefix].result(), WAIT_SECONDS)
        is_assigned = any(member.assignment.topic_partitions for member in found.members)
        return found.state is ConsumerGroupState.STABLE and is_assigned

    async def test() -> None:
        bus = KafkaBus({"bootstrap.servers": kafka, "group.protocol": protocol})
        listener = Listener()
        await bus.create_topics({prefix: {}}, 1)
        # It joins in the background. A poll could already tell it of its partitions.
        member = bus.consumer(prefix, [prefix], listener, "member")
        until(has_partitions, "its group has given it partitions")
        async with asyncio.timeout(CLOSE_SECONDS):
            await member.close()
        assert listener.told == []
        await bus.close()

    asyncio.run(test())
