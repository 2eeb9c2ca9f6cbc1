"""Views may be polled for hours."""

import asyncio
import threading
from dataclasses import replace

from redis.asyncio import Redis

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.runtime.bus.kafka.bus import KafkaBus
from codeconvoy.workers.runtime.bus.scope import ScopedBus
from tests.support.ports import CLOSED


def test_asking_for_the_readers_again_starts_no_further_thread():
    def readers():
        return sum(thread.name == "kafka-reader" for thread in threading.enumerate())

    async def poll():
        bus, before = KafkaBus({"bootstrap.servers": CLOSED}), readers()
        fleet = Fleet(
            bus=bus,
            redis=Redis.from_url(f"redis://{CLOSED}"),
            redis_prefix="",
            codec=None,
            topics=Topics("t", 1),
            roles={},
            credentials={},
            settings=None,
        )
        for _ in range(20):
            shared = fleet.workspaces(), fleet.records()
        assert readers() - before <= 1
        scoped = replace(fleet, bus=ScopedBus(bus))
        scoped.workspaces()
        await scoped.bus.close()
        assert not shared[1].log.reader.is_closed, "an operation closes only its own"
        await bus.close()

    asyncio.run(poll())
