"""How far a fold engine has come, by Redis and the ends of its log."""

import asyncio
import random
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from multiprocessing.process import BaseProcess

from confluent_kafka import Consumer, TopicPartition
from redis import Redis

from codeconvoy.orchestrator.fleet.fleet import state_name
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.runtime.projection.stored_fields import StoredFields
from codeconvoy.workers.runtime.store.partition_state import OFFSET, state_key
from tests.bench.changes import content_at, path_of, workspace_of
from tests.bench.figures import Wrong
from tests.bench.fleet_parts import fleet_on
from tests.bench.load import SEED
from tests.bench.testbed import BenchTestbed, check_alive, cpu_seconds
from tests.support.waits import WAIT_SECONDS

STILL_SECONDS = WAIT_SECONDS
"""Without a step forward, after which there is none to come."""
SAMPLE = 100
PAUSE = 0.02


def ends_of(testbed: BenchTestbed, topics: Topics) -> Mapping[int, int]:
    """The offset after the last one of each partition of the log of proposals."""
    consumer = Consumer({"bootstrap.servers": testbed.kafka, "group.id": "bench-ends", "log_level": 2})
    try:
        return {
            number: consumer.get_watermark_offsets(TopicPartition(topics.proposals, number), WAIT_SECONDS)[1]
            for number in range(topics.partitions)
        }
    finally:
        consumer.close()


class Positions:
    """Watches the offsets M of a fold's partitions."""

    def __init__(self, redis: Redis, topics: Topics, name: str) -> None:
        self._redis = redis
        self._numbers = range(topics.partitions)
        self._keys = [hash_of(topics, name, number) for number in self._numbers]

    def now(self) -> Mapping[int, int]:
        """M of each partition."""
        with self._redis.pipeline(transaction=False) as pipeline:
            for key in self._keys:
                pipeline.hget(key, OFFSET)
            found = pipeline.execute()
        return {number: int(raw or 0) for number, raw in zip(self._numbers, found, strict=True)}


@dataclass(frozen=True, slots=True)
class Passed:
    """A stretch of the log that was folded while somebody watched."""

    changes: int
    seconds: float
    cpu: float


def wait_projected(
    testbed: BenchTestbed, topics: Topics, name: str, ends: Mapping[int, int], process: BaseProcess
) -> Passed:
    """Wait until a fold is at these offsets. Its start and its first batch are not measured.

    Raises:
        RuntimeError: the fold makes no progress, or its process ends.
    """
    total = sum(ends.values())
    deadline = time.monotonic() + STILL_SECONDS
    first = last = Passed(0, time.monotonic(), 0.0)
    with Redis.from_url(testbed.redis) as redis:
        positions = Positions(redis, topics, name)
        while last.changes < total:
            time.sleep(PAUSE)
            check_alive([process])
            if (now := sum(positions.now().values())) > last.changes:
                first = first if first.changes else last
                last = Passed(now, time.monotonic(), cpu_seconds([process.pid]))
                deadline = last.seconds + STILL_SECONDS
            elif time.monotonic() > deadline:
                raise RuntimeError(f"{name} has been at {now} of {total} for {STILL_SECONDS:.0f} s")
    return Passed(last.changes - first.changes, last.seconds - first.seconds, last.cpu - first.cpu)


def check_shown(
    testbed: BenchTestbed, topics: Topics, name: str, files: int, number_of: Callable[[int], int]
) -> None:
    """See that files hold what their change of this number has left: some of them, drawn at random.

    Raises:
        Wrong: one does not.
    """
    drawn = random.Random(SEED).sample(range(files), min(files, SAMPLE))

    async def read() -> Mapping[int, bytes | None]:
        async with fleet_on(testbed.kafka, testbed.redis, topics) as fleet:
            workspaces = replace(fleet.workspaces(), fields=StoredFields(fleet.store(name)))
            found = {}
            for file in drawn:
                snapshot = await workspaces.snapshot(workspace_of(file), [path_of(file)])
                found[file] = snapshot.files[path_of(file)].content
            return found

    for file, content in asyncio.run(read()).items():
        if content != content_at(number_of(file)):
            raise Wrong(
                f"{name}: {path_of(file)} does not hold its change {number_of(file)}, but {content!r}"
            )


def hash_of(topics: Topics, name: str, partition: int) -> str:
    """The Redis key of the hash that holds what a fold made of a partition."""
    return state_key(topics.prefix, state_name(name), partition)
