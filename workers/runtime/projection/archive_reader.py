"""Reads states that were archived out of Redis by folding their Kafka records again, with a cache."""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Coroutine, Mapping, Sequence
from functools import cached_property, partial
from typing import Any

from cachetools import LRUCache

from codeconvoy.schemas.errors import BusError, ReadDenied, Unavailable
from codeconvoy.workers.runtime.bus.protocol import Bus
from codeconvoy.workers.runtime.bus.ranges import read_range
from codeconvoy.workers.runtime.engine.archive import (
    ArchivedState,
    ArchivingFold,
    KeyOffsets,
    ReadRange,
    replay,
)
from codeconvoy.workers.runtime.store.reads import Values, batches
from codeconvoy.workers.waiting.cancellation import run_together

CACHE_BYTES = 64 * 2**20
FIELD_BYTES = 150
"""The approximate bytes that a field takes in memory besides its value."""
AT_ONCE = 200
"""States that are read concurrently."""
MAX_REPLAYED = 32
"""States of one partition that share a pass over the log, and so are in memory together."""


async def read_each[T](read: Callable[[str], Coroutine[Any, Any, T]], keys: Sequence[str]) -> list[T]:
    """Call `read` for all keys, `AT_ONCE` at a time, and return the results in order.

    Concurrent reads share their requests to Redis, and their passes over the Kafka topic.
    """
    return [value for some in batches(keys, AT_ONCE) for value in await run_together(map(read, some))]


class ArchiveReader:
    """Computes the fields of archived states from their Kafka records. It writes nothing to Redis."""

    def __init__(self, fold: ArchivingFold[Any], bus: Bus) -> None:
        self._fold = fold
        self._bus = bus
        self._cache = LRUCache[tuple[str, KeyOffsets], Mapping[str, bytes]](CACHE_BYTES, _weigh)
        self._waiting = defaultdict[int, dict[str, KeyOffsets]](dict)
        self._reading = asyncio.Lock()

    @property
    def is_reading(self) -> bool:
        return self._reading.locked()

    @cached_property
    def _log(self) -> ReadRange:
        return partial(read_range, self._bus.reader())

    async def read(self, partition: int, key: str, state: ArchivedState, names: Sequence[str]) -> Values:
        """Return some fields of an archived state.

        Raises:
            Unavailable: the log can't be read, or has lost records of the state.
            ReadDenied: this process has no right to read it.
        """
        fields: Mapping[str, bytes] = state.kept
        if not all(self._fold.keeps(name, has_row=state.has_row) for name in names):
            fields = self._cache.get((key, state.offsets)) or await self._replay(
                partition, key, state.offsets
            )
        return [fields.get(name) for name in names]

    async def _replay(self, partition: int, key: str, offsets: KeyOffsets) -> Mapping[str, bytes]:
        waiting = self._waiting[partition]
        waiting[key] = offsets
        async with self._reading:
            waiting.pop(key, None)
            if (cached := self._cache.get((key, offsets))) is not None:
                return cached
            wanted = {other: waiting.pop(other) for other in list(waiting)[:MAX_REPLAYED]} | {key: offsets}
            try:
                replayed = await replay(self._fold, self._log, partition, wanted)
            except ReadDenied:
                raise
            except BusError as error:
                raise Unavailable("Kafka", str(error), "See `convoy doctor`") from error
            for other, state in replayed.items():
                if state.is_whole:
                    self._cache[other, wanted[other]] = state.fields
            if not replayed[key].is_whole:
                remedy = (
                    "Check the topic's retention with `convoy doctor`. `convoy rebuild` skips lost records"
                )
                raise Unavailable("Kafka", f"{self._fold.topic} lacks records of {key!a}", remedy)
            return replayed[key].fields


def _weigh(fields: Mapping[str, bytes]) -> int:
    """Estimate a state's bytes, capped at the cache's size so that a larger state is still cached."""
    return min(CACHE_BYTES, sum(FIELD_BYTES + len(value) for value in fields.values()))
