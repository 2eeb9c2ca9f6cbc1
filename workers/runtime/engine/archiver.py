"""Removes the idle states of one partition from Redis, and restores a state when its key gets a record."""

import logging
from collections.abc import AsyncIterator, Container, Iterable, Mapping, Sequence
from typing import Any

import msgspec

from codeconvoy.workers.runtime.engine.archive import (
    ARCHIVED,
    RESIDENT,
    ArchivedState,
    ArchivingFold,
    KeyOffsets,
    ReadRange,
    archived_in,
    offsets_in,
    replay,
)
from codeconvoy.workers.runtime.store.partition_state import StateStore
from codeconvoy.workers.runtime.store.reads import ReadFields

MAX_RECORDS = 20_000
"""A state with more records stays in Redis, since its partition would wait too long for the replay."""
MAX_RESTORES = 5
"""After this many restores, a state stays in Redis until it has been idle as long as it was in use.

Otherwise a rebuild would replay the workspace of a nightly job once for each night.
"""
MAX_ROW_BYTES = 64_000
"""A final row that is larger before compression is not kept, so that an old job takes bounded memory."""
STEP_FIELDS = 20_000
"""A sweep lets the engine fold new records after it has read or deleted this many fields."""
GROWTH = 1.25
"""A sweep reads the whole hash, so the next one waits until the number of states has grown by this factor."""

type FieldChanges = dict[str, bytes | None]

logger = logging.getLogger(__name__)


class _KeptFields:
    """Collects the fields of one state that stay in Redis when the state is archived."""

    def __init__(self, fold: ArchivingFold[Any]) -> None:
        self._fold = fold
        self._always: dict[str, bytes] = {}
        self._row: dict[str, bytes] = {}
        self._row_bytes = 0

    def add(self, name: str, value: bytes) -> None:
        if self._fold.is_kept(name):
            self._always[name] = value
        elif self._fold.is_in_row(name):
            self._row[name] = value
            self._row_bytes += len(name) + len(value)
            if self._row_bytes > MAX_ROW_BYTES:
                self._row.clear()

    def archived(self, offsets: KeyOffsets, restores: int) -> ArchivedState:
        has_row = self._row_bytes <= MAX_ROW_BYTES
        return ArchivedState(offsets, self._always | self._row, restores, has_row)


class Archiver:
    """Tracks the offsets of each state in one partition, archives idle states, and restores them.

    It writes nothing itself: it returns changes of Redis fields, which the fold engine stores.
    """

    def __init__(self, fold: ArchivingFold[Any], store: StateStore, partition: int, log: ReadRange) -> None:
        self._fold = fold
        self._store = store
        self._partition = partition
        self._log = log
        self._resident: dict[str, KeyOffsets] = {}
        self._restored: dict[str, tuple[KeyOffsets, Mapping[str, bytes]]] = {}
        """States that are written with the next batch, so that both are stored or neither is."""
        self._left = 0
        """The number of states that the last sweep has left."""
        self._has_changed = True

    def take_over(self, field: str, value: bytes) -> None:
        if field.startswith(RESIDENT):
            self._resident[field.removeprefix(RESIDENT)] = offsets_in(value)

    async def restore(self, keys: Iterable[str], read: ReadFields) -> ReadFields:
        """Restore the archived states among `keys` by folding their records again.

        Return a function like `read` that also finds the restored fields, which are not in Redis yet.
        """
        if not (absent := [key for key in keys if key not in self._resident]):
            return read
        values = await read([prefix + key for key in absent for prefix in (RESIDENT, ARCHIVED)])
        wanted = {}
        for key, resident, archived in zip(absent, values[::2], values[1::2], strict=True):
            if resident is not None:  # a failover of Redis has undone the last sweep
                self._resident[key] = offsets_in(resident)
            elif archived is not None:
                wanted[key] = archived_in(archived).offsets
        restored: dict[str, bytes] = {}
        for key, (fields, is_whole) in (await replay(self._fold, self._log, self._partition, wanted)).items():
            if not is_whole:  # a rebuild would reach the same state, and stopping would hold up all keys
                logger.error("%s has lost records of %r: see `convoy doctor`", self._fold.topic, key)
            self._restored[key] = wanted[key], fields
            restored |= fields

        async def read_restored(names: Sequence[str]) -> Sequence[bytes | None]:
            return [restored.get(name, value) for name, value in zip(names, await read(names), strict=True)]

        if restored:
            return read_restored
        return read

    def note_batch(self, folded: Mapping[str, Sequence[int]]) -> FieldChanges:
        """Remember the offsets that a batch has folded for each key. Return the Redis fields to store too.

        These are each key's offsets, and the fields of the states that were restored for the batch.
        """
        changes: FieldChanges = {}
        for key, offsets in folded.items():
            if not self._fold.archives(key):
                continue
            before, fields = self._restored.get(key) or (self._resident.get(key, KeyOffsets()), {})
            self._resident[key] = before.extended(offsets)
            changes.update(fields)
            changes[RESIDENT + key] = msgspec.msgpack.encode(self._resident[key])
            self._has_changed = True
        self._restored.clear()
        return changes

    def needs_sweep(self, *, is_overdue: bool = False) -> bool:
        """Return whether Redis holds enough states to be worth a scan for idle ones to archive.

        Normally their number must have grown by `GROWTH` since the last sweep. An overdue sweep needs no
        growth: it finds the states whose work has ended meanwhile.
        """
        left = 0 if is_overdue else self._left
        return self._has_changed and len(self._resident) > GROWTH * max(left, self._fold.idle_states)

    async def sweep(self, spared: Container[str]) -> AsyncIterator[tuple[list[str], FieldChanges]]:
        """Archive idle states in steps: yield some keys, with the changes of Redis fields that archive them.

        The keys in `spared` are not archived. The engine may fold new records between two steps.
        """
        self._has_changed = False
        idle = {key: offsets for key, offsets in self._resident.items() if offsets.records <= MAX_RECORDS}
        names: dict[str, list[str]] = {key: [RESIDENT + key] for key in idle}
        kept = {key: _KeptFields(self._fold) for key in idle}
        end = max((offsets.end for offsets in self._resident.values()), default=0)
        count = 0
        async for name, value in self._store.scan(self._partition, ""):
            if (key := self._fold.key_of(name)) is not None and key in idle:
                names[key].append(name)
                kept[key].add(name, value)
                if self._fold.shows_open_work(name, value, end - idle[key].end):
                    del idle[key]
            count += 1
            if count % STEP_FIELDS == 0:
                yield [], {}
        old = sorted(idle, key=lambda key: idle[key].end, reverse=True)[self._fold.idle_states :]
        earlier = (await self._store.load(self._partition, [ARCHIVED + key for key in old])).fields
        restores = {
            key: archived_in(raw).restores + 1 if raw else 0 for key, raw in zip(old, earlier, strict=True)
        }
        old = [key for key in old if restores[key] < MAX_RESTORES or _is_abandoned(idle[key], end)]
        while old:
            keys: list[str] = []
            changes: FieldChanges = {}
            while old and len(changes) < STEP_FIELDS:
                key = old.pop()
                if self._resident[key] == idle[key] and key not in spared:
                    keys.append(key)
                    changes |= dict.fromkeys(names[key])
                    state = kept[key].archived(self._resident.pop(key), restores[key])
                    changes[ARCHIVED + key] = state.pack()
            yield keys, changes
        self._left = len(self._resident)


def _is_abandoned(offsets: KeyOffsets, end: int) -> bool:
    return end - offsets.end >= offsets.end - offsets.spans[0][0]
