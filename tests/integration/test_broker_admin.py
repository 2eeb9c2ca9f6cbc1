"""Deletes topics and groups of a real broker."""

import asyncio

from codeconvoy.orchestrator.admin.operations.broker_admin import BrokerAdmin
from codeconvoy.workers.runtime.bus.kafka.bus import KafkaBus


def test_missing_topics_and_groups_count_as_deleted(kafka: str, prefix: str) -> None:
    settings = {"bootstrap.servers": kafka}

    async def create(*topics: str) -> None:
        bus = KafkaBus(settings)
        await bus.create_topics({topic: {} for topic in topics}, 1)
        await bus.close()

    there = [f"{prefix}.a", f"{prefix}.b"]
    asyncio.run(create(*there))
    admin = BrokerAdmin(settings)
    assert admin.topics(f"{prefix}.") == there
    admin.delete([f"{prefix}.missing", *there], [f"{prefix}.missing"])
    admin.delete(there, [])
