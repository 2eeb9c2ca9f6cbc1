"""A fleet in memory in which no process runs. A test writes its records, each with a date."""

from dataclasses import replace

import msgspec

from codeconvoy.schemas.topics import Topics
from tests.support.models.scripted_provider import virtually
from tests.support.worlds.memory_fleet import MemoryFleet

TOPICS = Topics(partitions=1)
TOPIC_NAMES = [topic.name for topic in TOPICS.settings(("agent",))]


class RedisStrings:
    """Redis' commands for strings."""

    def __init__(self):
        self.values = {}

    async def get(self, key):
        return self.values.get(key)

    async def set(self, key, value):
        self.values[key] = value if isinstance(value, bytes) else str(value).encode()

    async def getset(self, key, value):
        before = await self.get(key)
        await self.set(key, value)
        return before


def idle_fleet(cache, now):
    fleet = MemoryFleet({}, cache, TOPICS).connect()
    virtually(lambda: fleet.bus.create_topics({name: {} for name in TOPIC_NAMES}, TOPICS.partitions))
    return replace(fleet, redis=RedisStrings(), now=lambda: now)


def append(fleet, outgoing, timestamp=0):
    broker = fleet.bus.broker
    entries = broker.log(broker.append("test", outgoing, 0)).entries
    entries[-1] = replace(
        entries[-1], record=msgspec.structs.replace(entries[-1].record, timestamp=timestamp)
    )


def append_fact(fleet, job_id, payload, timestamp=0):
    append(fleet, fleet.facts("test").outgoing(job_id, "fact", payload, timestamp), timestamp)
