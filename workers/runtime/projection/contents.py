"""Reads the contents of a workspace's files from a cache in Redis, or else from the `proposals` topic.

Contents are identified by their git blob ids, and never change. So they can be cached anywhere, and be read
again from the proposal that holds them.
"""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Protocol, override

from redis.asyncio import Redis

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.proposals import IN_GIT, ProposalRecord, Proposed
from codeconvoy.workers.runtime.projection.protocol import SeenFile
from codeconvoy.workers.runtime.projection.record_reader import RecordReader
from codeconvoy.workers.runtime.store.scripts import unavailable_on_error

KEEP_SECONDS = 600
"""How long a content stays in Redis after it was last read, so that only files in use are cached."""
UNREAD_SECONDS = 60
"""The seconds that a content stays in Redis if it was written and never read."""

type Blobs = Mapping[str, bytes]
"""Contents by blob id."""


class BlobCache(Protocol):
    """A cache of file contents, by workspace and git blob id. It may lose entries at any moment."""

    async def get(self, workspace: str, blobs: Sequence[str]) -> Blobs: ...

    async def put(self, workspace: str, contents: Blobs, seconds: int = KEEP_SECONDS) -> None:
        """Cache file contents, given by blob id, for `seconds`. Reading an entry extends its life."""
        ...


class RedisBlobs(BlobCache):
    """Caches file contents in Redis. Each key includes the workspace, so that a workspace can be erased."""

    def __init__(self, redis: Redis, prefix: str) -> None:
        self._redis = redis
        self._prefix = prefix

    @override
    async def get(self, workspace: str, blobs: Sequence[str]) -> Blobs:
        with unavailable_on_error():
            async with self._redis.pipeline(transaction=False) as pipeline:
                for blob in blobs:
                    key = self._key(workspace, blob)
                    pipeline.get(key)  # GETEX needs Redis 6.2
                    pipeline.expire(key, KEEP_SECONDS)
                contents = (await pipeline.execute())[::2]
        return {blob: content for blob, content in zip(blobs, contents, strict=True) if content is not None}

    @override
    async def put(self, workspace: str, contents: Blobs, seconds: int = KEEP_SECONDS) -> None:
        with unavailable_on_error():
            async with self._redis.pipeline(transaction=False) as pipeline:
                for blob, content in contents.items():
                    pipeline.set(self._key(workspace, blob), content, ex=seconds)
                await pipeline.execute()

    def _key(self, workspace: str, blob: str) -> str:
        return f"{self._prefix}:blob:{workspace}:{blob}"


@dataclass(frozen=True, slots=True)
class Contents:
    """Reads file contents from the Redis cache, or else from their records on the `proposals` topic."""

    log: RecordReader
    cache: BlobCache
    _reading: dict[tuple[str, int], asyncio.Task[Blobs]] = field(default_factory=dict)
    """The reads in progress, which all callers that need the same record share."""

    async def fill(self, workspace: str, files: Sequence[SeenFile]) -> list[SeenFile]:
        """Return the files with `content` filled in, from the cache or the `proposals` topic.

        It stays None for a file that does not exist, or whose content is only in git.

        Raises:
            Unavailable: Redis or the broker can't be reached.
        """
        wanted = {file.entry.blob: file.offset for file in files if file.entry and file.offset != IN_GIT}
        contents = dict(await self.cache.get(workspace, list(wanted))) if wanted else {}
        # In the order of the log, which is read ahead.
        for offset in sorted({offset for blob, offset in wanted.items() if blob not in contents}):
            contents |= await self._read(workspace, offset)
        return [
            replace(file, content=contents.get(file.entry.blob) if file.entry else None) for file in files
        ]

    async def cache_contents(self, record: ProposalRecord) -> None:
        """Cache the file contents of a proposal in Redis, so that their first readers need not read Kafka."""
        if contents := dict(contents_of(record)):
            with suppress(Unavailable):  # readers find them on the log
                await self.cache.put(record.workspace, contents, UNREAD_SECONDS)

    async def _read(self, workspace: str, offset: int) -> Blobs:
        """Return all contents of a record. They are cached together: its files are often read together."""
        at = workspace, offset
        task = self._reading.get(at)
        if task is None:
            task = asyncio.create_task(self._read_record(workspace, offset))
            self._reading[at] = task
            task.add_done_callback(partial(self._forget, at))
        return await asyncio.shield(task)

    def _forget(self, at: tuple[str, int], done: asyncio.Task[Blobs]) -> None:
        del self._reading[at]
        if not done.cancelled():
            done.exception()  # seen, also if all who wanted the record were cancelled

    async def _read_record(self, workspace: str, offset: int) -> Blobs:
        record = await self.log.proposal(workspace, offset)
        contents = dict(contents_of(record)) if record is not None else {}
        await self.cache.put(workspace, contents)
        return contents


def contents_of(record: ProposalRecord) -> Iterable[tuple[str, bytes]]:
    proposed = record.payload
    if isinstance(proposed, Proposed):
        for edit in proposed.edits:
            if edit.content is not None and edit.result is not None:
                yield edit.result.blob, edit.content
        for carried in proposed.carried:
            yield blob_id(carried.content), carried.content
