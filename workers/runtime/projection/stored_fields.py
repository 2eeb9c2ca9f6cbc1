"""Reads fields of the projection, after waiting for it to reach the position that the reader needs."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from codeconvoy.schemas.errors import ReadDenied, Unavailable
from codeconvoy.schemas.topics import partition_of
from codeconvoy.workers.runtime.bus.protocol import Reader, TopicPartition
from codeconvoy.workers.runtime.engine.archive import ARCHIVED, RESIDENT, ArchivedState, archived_in
from codeconvoy.workers.runtime.projection.archive_reader import ArchiveReader
from codeconvoy.workers.runtime.store.partition_state import LIVE, Loaded, StateStore, load_live_marks
from codeconvoy.workers.runtime.store.reads import batches
from codeconvoy.workers.waiting.backoff import poll

WAIT_SECONDS = 30.0
"""How long a read waits for the projection to catch up."""
PAUSES = (0.01, 0.1)
"""The first and the longest pause between two polls, in seconds."""
MANY_STATES = 200
"""Fewer states than this are mostly recent ones, which are not worth a search of the archive."""
_ABSENT = Loaded(0, "", (None,))

type Fields = Sequence[bytes | None]


@dataclass(frozen=True, slots=True)
class StoredFields:
    """Reads the Redis fields of one projection, including those of archived states.

    Reads wait while the projection is being rebuilt, since a half-built one would look like an earlier state.
    """

    store: StateStore
    seconds: float = WAIT_SECONDS
    """How long a read waits."""
    used_partitions: Callable[[], Awaitable[set[int]]] | None = None
    """Returns the partitions known to have records, to distinguish a lost projection from a new fleet."""
    archive: ArchiveReader | None = None
    request_restore: Callable[[str], Awaitable[None]] | None = None
    """Makes the projector restore a state, if this process has no right to read the log."""
    located: Mapping[str, ArchivedState] = field(default_factory=dict)
    """Archived states that are read as they were when `locate` found them, without asking Redis again."""
    _restoring: asyncio.Lock = field(default_factory=asyncio.Lock, init=False, compare=False)

    async def read(
        self,
        partition: int,
        names: Sequence[str],
        is_enough: Callable[[int, Fields], bool] = lambda offset, fields: True,
        wanted: str = "the end of the log",
        *,
        key: str | None = None,
    ) -> Fields:
        """Return the values of a partition's Redis fields, read atomically once the projection is ready.

        Args:
            is_enough: gets the projection's next offset and the values, and returns False to keep waiting.
            wanted: describes that condition in the error message.
            key: the state that the fields are part of, if it may be archived.

        Raises:
            Unavailable: the projection is not ready in time, or Redis can't be reached.
        """
        is_live = False

        async def load() -> Fields | None:
            nonlocal is_live
            if key is None:
                loaded = await self.store.load(partition, (LIVE, *names))
            else:
                loaded = await self._load_state(partition, key, names)
            is_live = loaded.fields[0] is not None
            fields = loaded.fields[1:]
            if is_live and is_enough(loaded.offset, fields):
                return fields
            return None

        if (fields := await poll(load, PAUSES, self.seconds)) is not None:
            return fields
        state = f"has not reached {wanted}" if is_live else "has not been rebuilt"
        remedy = (
            "If no fleet runs, start one: `convoy up`. In an upgrade, replace the projector, too. "
            "See `convoy doctor`"
        )
        raise Unavailable("projection", f"it {state} after {self.seconds:.0f} s", remedy)

    async def locate(self, partitions: int, keys: Sequence[str]) -> tuple[StoredFields, Sequence[str]]:
        """Look up which of many states are archived, so that they can be read in one pass over Kafka.

        Return a copy of this reader that remembers their offsets, and the keys in the order in which to read
        them. In any other order, each archived state would cost a seek.
        """
        if len(keys) < MANY_STATES:
            return self, keys
        by_partition: dict[int, list[str]] = {}
        for key in keys:
            by_partition.setdefault(partition_of(key, partitions), []).append(key)
        located: dict[str, ArchivedState] = {}
        for partition, own in by_partition.items():
            archived = await self._load_archived(partition, own)
            located.update(sorted(archived.items(), key=lambda item: item[1].offsets.spans))
        return replace(self, located=located), [*located, *(key for key in keys if key not in located)]

    async def _load_archived(self, partition: int, keys: Sequence[str]) -> Mapping[str, ArchivedState]:
        states = {}
        for some in batches(keys, MANY_STATES):
            names = (prefix + key for key in some for prefix in (RESIDENT, ARCHIVED))
            live, *marks = (await self.store.load(partition, (LIVE, *names))).fields
            for key, resident, archived in zip(some, marks[::2], marks[1::2], strict=True):
                if live is not None and resident is None and archived is not None:
                    states[key] = archived_in(archived)
        return states

    async def _load_state(self, partition: int, key: str, names: Sequence[str]) -> Loaded:
        """Load the live mark and some fields of a state, from the log if it is archived."""
        if self.archive is not None and (state := self.located.get(key)) is not None:
            with suppress(ReadDenied):  # the projector is then asked to restore it
                fields = await self.archive.read(partition, key, state, names)
                return Loaded(state.offsets.end, "", (b"1", *fields))
        asked = (LIVE, *names, RESIDENT + key)
        loaded = await self.store.load(partition, asked)
        if loaded.fields[-1] is None and self.archive is not None:
            loaded = await self.store.load(partition, (*asked, ARCHIVED + key))
            live, *_, resident, archived = loaded.fields
            if live is not None and resident is None and archived is not None:
                try:
                    fields = await self.archive.read(partition, key, archived_in(archived), names)
                    loaded = replace(loaded, fields=(live, *fields))
                except ReadDenied as denied:
                    loaded = await self._load_restored(partition, key, asked, denied)
        return replace(loaded, fields=loaded.fields[: 1 + len(names)])

    async def _load_restored(
        self, partition: int, key: str, asked: Sequence[str], denied: ReadDenied
    ) -> Loaded:
        async def load() -> Loaded | None:
            loaded = await self.store.load(partition, asked)
            if loaded.fields[-1] is not None:
                return loaded
            return None

        if self.request_restore is not None:
            async with self._restoring:  # one at a time, or the later states would displace the first
                await self.request_restore(key)
                if (loaded := await poll(load, PAUSES, self.seconds)) is not None:
                    return loaded
        raise Unavailable("Kafka", str(denied), "Grant the right: `convoy acl` lists what each process needs")

    async def scan(self, partitions: int, prefix: str) -> Mapping[str, bytes]:
        """Return the fields that start with the prefix, without those of archived states.

        Raises:
            Unavailable: one of the `partitions` is not rebuilt in time, or is lost during the scan.
        """

        async def read(partition: int) -> Mapping[str, bytes]:
            return {name: value async for name, value in self.store.scan(partition, prefix)}

        return await self._collect(partitions, read)

    async def find(
        self, partitions: int, prefixes: Sequence[str], limit: int | None = None
    ) -> Mapping[str, bytes]:
        """Return the entries of the index with these prefixes, at most `limit` for each in each partition.

        Raises:
            Unavailable: as for `scan`.
        """
        if (found := await self.store.find_live(partitions, prefixes, limit)) is not None:
            return found
        return await self._collect(partitions, lambda partition: self.store.find(partition, prefixes, limit))

    async def _collect(
        self, partitions: int, read: Callable[[int], Awaitable[Mapping[str, bytes]]]
    ) -> Mapping[str, bytes]:
        marks = await load_live_marks(self.store, partitions)
        unused = {partition for partition, mark in marks.items() if mark == _ABSENT}
        if unused and self.used_partitions is not None:
            unused -= await self.used_partitions()
        used = sorted(marks.keys() - unused)
        fields: dict[str, bytes] = {}
        for partition in used:
            if marks[partition].fields[0] is None:
                await self.read(partition, ())
            fields |= await read(partition)
        marks = await load_live_marks(self.store, partitions)
        if any(marks[partition].fields[0] is None for partition in used):
            raise Unavailable("projection", "Redis has lost it, and it is being rebuilt", "Try again")
        return fields


class LogEnds:
    """Reads the ends of a log's partitions. Concurrent callers share one request.

    Each caller gets the result of a request that was sent after its call.
    """

    def __init__(self, reader: Reader, topic: str, partitions: int) -> None:
        self._reader = reader
        self._partitions = [TopicPartition(topic, number) for number in range(partitions)]
        self._next: asyncio.Task[Mapping[TopicPartition, int]] | None = None
        self._asking = asyncio.Lock()

    async def end(self, partition: int) -> int:
        """Return the offset that the next record of a partition will have.

        Raises:
            Unavailable: the broker can't be reached.
        """
        if self._next is None:
            self._next = asyncio.create_task(self._ask())
        ends = await asyncio.shield(self._next)
        return ends[self._partitions[partition]]

    async def of_all(self) -> Sequence[int]:
        return await asyncio.gather(*(self.end(at.partition) for at in self._partitions))

    async def _ask(self) -> Mapping[TopicPartition, int]:
        async with self._asking:
            self._next = None
            return await self._reader.ends(self._partitions)
