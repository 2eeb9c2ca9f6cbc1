"""A role gets its queue with its first task."""

import asyncio

from codeconvoy.orchestrator.fleet.queues import Queues
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.runtime.bus.protocol import Outgoing
from tests.support.fakes.broker import MemoryBroker
from tests.support.fakes.bus import MemoryBus


def test_only_the_queues_that_are_written_to_are_created() -> None:
    topics = Topics(partitions=3)
    used = topics.tasks("used")
    unused = topics.tasks("unused")

    async def go() -> None:
        bus = MemoryBus(MemoryBroker())
        queues = Queues(bus, topics, ["used", "unused"])
        for _ in range(2):
            await queues.create_for([Outgoing(name, "key", b"") for name in (used, used, topics.jobs)])
            assert await bus.partition_counts([used, unused, topics.jobs]) == {used: 3}

    asyncio.run(go())
