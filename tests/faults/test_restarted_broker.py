"""Clients that were connected before a broker was killed, and are used again once it is back."""

import asyncio
from pathlib import Path

from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.runtime.bus.kafka.bus import KafkaBus
from codeconvoy.workers.runtime.bus.protocol import TopicPartition
from tests.support.fault_world import own_services

TOPICS = Topics("restarted", 1)
AT = TopicPartition(TOPICS.events, 0)


def test_a_reader_finds_the_ends_of_logs_at_once(tmp_path: Path) -> None:
    with own_services(tmp_path) as (kafka, _):

        async def go() -> None:
            bus = KafkaBus({"bootstrap.servers": kafka.bootstrap})
            await bus.create_topics({AT.topic: {}}, TOPICS.partitions)
            reader = bus.reader()
            assert await reader.ends([AT]) == {AT: 0}
            await asyncio.to_thread(kafka.kill)
            await asyncio.to_thread(kafka.start)
            assert await reader.ends([AT]) == {AT: 0}
            await bus.close()

        asyncio.run(go())
