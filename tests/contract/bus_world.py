"""Reads and writes a broker, in memory or a real one: where each test of the contract takes place."""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

from prometheus_client import CollectorRegistry

from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.workers.runtime.bus.protocol import Bus, Reader, Record, TopicPartition
from codeconvoy.workers.runtime.engine.context import EngineContext
from codeconvoy.workers.runtime.engine.health import Health
from codeconvoy.workers.runtime.engine.metrics import EngineMetrics, Families
from tests.support.models.scripted_provider import virtually
from tests.support.waits import WAIT_SECONDS

SECONDS = WAIT_SECONDS
PARTITIONS = 4


@dataclass
class BusWorld:
    """A broker, and a way to get the bus of one more process on it."""

    another: Callable[[], Bus]
    prefix: str
    is_in_memory: bool = False
    names: Iterator[int] = field(default_factory=lambda: iter(range(1_000)))

    def name(self, kind: str) -> str:
        return f"{self.prefix}.{kind}{next(self.names)}"


def context_on(bus: Bus, group: str, dead_letters: str, **others: Any) -> EngineContext:
    """What an engine of a test is given."""
    given = {
        "codec": Codec.create(),
        "instance": "one",
        "now": lambda: 0,
        "metrics": EngineMetrics(Families(CollectorRegistry()), "test"),
        "health": Health(time.monotonic),
    }
    return EngineContext(bus=bus, group=group, dead_letters=dead_letters, **{**given, **others})


@asynccontextmanager
async def bus_with_topic(world: BusWorld, **config: str) -> AsyncIterator[tuple[Bus, str]]:
    bus = world.another()
    topic = world.name("topic")
    await bus.create_topics({topic: config}, PARTITIONS)
    try:
        yield bus, topic
    finally:
        await bus.close()


def run(test: Awaitable[None], seconds: float = SECONDS, *, on: BusWorld | None = None) -> None:
    """Run a test. If all that it uses is `on` a world in memory, the clock jumps over its waits."""

    async def bounded() -> None:
        async with asyncio.timeout(seconds):
            await test

    if on is not None and on.is_in_memory:
        virtually(bounded)
    else:
        asyncio.run(bounded())


async def read_all(reader: Reader, at: TopicPartition) -> list[Record]:
    """Every committed record of a partition."""
    _, high = await reader.watermarks(at)
    found: list[Record] = []
    offset = 0
    deadline = time.monotonic() + SECONDS
    while offset < high:
        assert time.monotonic() < deadline, f"{offset} of {high}"
        found += await reader.read(at, offset, 50, 0.2)
        offset = await reader.position(at)
    return found
