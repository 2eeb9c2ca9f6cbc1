"""A `Fleet` that answers from a `ProjectionCopy`, so that the same views run with and without servers.

Whatever the copy lacks, and every write, raises NotCopied.
"""

from bisect import bisect_left
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import NoReturn, override

from redis.asyncio import ConnectionPool, Redis

from codeconvoy.orchestrator.fleet.connection import codec_of, credentials_of, redactor_of, roles_of
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.projection_copy import NotCopied, ProjectionCopy
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.coding.turns.activities import Activity, RedisActivities
from codeconvoy.workers.runtime.bus.protocol import Reader, Record, TopicPartition
from codeconvoy.workers.runtime.projection.contents import KEEP_SECONDS, BlobCache, Blobs
from codeconvoy.workers.runtime.store.partition_state import StateStore


@dataclass(frozen=True, slots=True, kw_only=True)
class _StoppedFleet(Fleet):
    copy: ProjectionCopy

    @override
    def activities(self) -> RedisActivities:
        return _NoActivities(self.redis, self.redis_prefix)

    @override
    def _projected(self, name: str) -> StateStore:
        return self.copy.store(name)

    @override
    def _blobs(self) -> BlobCache:
        return _NoBlobs()


def stopped_fleet(copy: ProjectionCopy, settings: Settings, environment: Mapping[str, str]) -> Fleet:
    """Return a read-only `Fleet` that answers from the saved copy of a stopped fleet, without Kafka or Redis.

    It needs no closing. Raises as `connect` does.
    """
    topics = Topics(settings.prefix, settings.partitions)
    roles = roles_of(settings)
    return _StoppedFleet(
        copy=copy,
        bus=_CopiedBus(copy),
        redis=Redis(connection_pool=_NoConnections()),
        redis_prefix=settings.prefix,
        codec=codec_of(settings, topics, roles),
        topics=topics,
        roles=roles,
        credentials=credentials_of(settings, roles, environment),
        settings=settings.for_workers(),
        redact=redactor_of(settings, roles, environment, settings.redis),
    )


def _refuse(*arguments: object, **options: object) -> NoReturn:
    raise NotCopied("that needs the broker or Redis")


class _NoConnections(ConnectionPool):
    get_connection = _refuse


class _CopiedBus:
    consumer = _refuse
    producer = _refuse
    partition_counts = _refuse
    create_topics = _refuse

    def __init__(self, copy: ProjectionCopy) -> None:
        self._copy = copy

    def reader(self) -> Reader:
        return _CopiedReader(self._copy)

    async def close(self) -> None:
        """Do nothing: the copy is closed by whoever has opened it."""


class _CopiedReader(Reader):
    offsets_at = _refuse

    def __init__(self, copy: ProjectionCopy) -> None:
        self._copy = copy
        self._positions: dict[TopicPartition, int] = {}

    async def watermarks(self, partition: TopicPartition) -> tuple[int, int]:
        # With the start of the tail, callers would take earlier records for deleted.
        return 0, self._copy.tail(partition).end

    async def ends(self, partitions: Sequence[TopicPartition]) -> Mapping[TopicPartition, int]:
        return {at: self._copy.tail(at).end for at in partitions}

    async def read(
        self, partition: TopicPartition, offset: int, max_records: int, timeout: float
    ) -> Sequence[Record]:
        tail = self._copy.tail(partition)
        first = bisect_left(tail.records, offset, key=lambda record: record.offset)
        records = tail.records[first : first + max_records]
        # A forgotten record is still on the log, and may list the base tree of another workspace.
        is_forgotten = max_records == 1 and any(record.offset != offset for record in records)
        if offset < tail.start or not records or is_forgotten:
            raise NotCopied(f"the copy lacks offset {offset} of {partition}")
        self._positions[partition] = records[-1].offset + 1
        return records

    async def position(self, partition: TopicPartition) -> int:
        return self._positions.get(partition, 0)

    async def close(self) -> None:
        """Do nothing: the copy is closed by whoever has opened it."""


class _NoActivities(RedisActivities):
    @override
    async def read(self, task_ids: Sequence[str]) -> Mapping[str, Activity]:
        return {}

    @override
    async def request_draft(self, task_id: str, seconds: float) -> bool:
        return False


class _NoBlobs(BlobCache):
    @override
    async def get(self, workspace: str, blobs: Sequence[str]) -> Blobs:
        return {}

    @override
    async def put(self, workspace: str, contents: Blobs, seconds: int = KEEP_SECONDS) -> None:
        """Keep nothing: the records are in memory already."""
