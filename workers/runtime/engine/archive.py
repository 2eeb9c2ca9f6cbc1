"""Defines how idle states are archived to save memory in Redis, and restores them from Kafka.

Archiving deletes most fields of a state, such as an old job, and keeps the offsets of its records. Folding
those records again restores the state. The offsets are in one of two fields:

    !at:KEY     the offsets of a state whose fields are in the hash
    ~a:KEY      the offsets of a state when it was last archived, with the fields that it keeps

If both fields exist, the state is not archived.

A state of ordinary size also keeps its final row: the fields that a list of jobs reads. The row holds no
formatted text, since a goal's standing changes with the user's branch and with later jobs.
"""

import zlib
from abc import abstractmethod
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

import msgspec

from codeconvoy.schemas.errors import TornState, Undecodable
from codeconvoy.schemas.text import decoding
from codeconvoy.workers.runtime.bus.protocol import Record, TopicPartition
from codeconvoy.workers.runtime.engine.fold_consumer import FoldConsumer
from codeconvoy.workers.runtime.store.partition_state import INDEX

RESIDENT = "!at:"
ARCHIVED = f"{INDEX}a:"
MAX_GAP = 500
"""Reading past this many records of other keys takes about as long as a seek."""
IDLE_STATES = 200
"""The idle states of a fold that stay in Redis, over all partitions."""
MIN_IDLE_STATES = 16
"""The minimum number of idle states that stay in Redis for each partition."""

Span = tuple[int, int]
"""The first offset of a range, and the one after its last."""
type ReadRange = Callable[[TopicPartition, int, int], AsyncIterator[Record]]


class ArchivingFold[S](FoldConsumer[S]):
    """A fold whose idle states are removed from Redis, and folded again from Kafka when they are needed.

    So a state must depend only on the records of its own key.
    """

    partitions: int

    @property
    def idle_states(self) -> int:
        """The number of idle states per partition that are not archived. The most recently used ones stay."""
        return max(MIN_IDLE_STATES, IDLE_STATES // self.partitions)

    @abstractmethod
    def key_of(self, field: str) -> str | None:
        """Return the record key (such as a job's id) whose state a Redis field belongs to, or None."""

    @abstractmethod
    def shows_open_work(self, field: str, value: bytes, age: int) -> bool:
        """Return whether a Redis field shows unfinished work, so that its state must not be archived.

        `age` is the number of offsets by which the partition has advanced since the state's last record.
        """

    def archives(self, key: str) -> bool:
        """Return whether the state of this key may ever be archived. If not, its offsets are not tracked."""
        return True

    def is_kept(self, field: str) -> bool:
        """Return whether a field stays in Redis when its state is archived, so that reads need no replay."""
        return False

    def is_in_row(self, field: str) -> bool:
        """Return whether a list of jobs needs this field of an archived state.

        These fields, the state's final row, stay in Redis unless together they exceed `MAX_ROW_BYTES`.
        """
        return False

    def keeps(self, field: str, *, has_row: bool) -> bool:
        return (has_row and self.is_in_row(field)) or self.is_kept(field)


class KeyOffsets(msgspec.Struct, frozen=True, array_like=True):
    """The ranges of a partition that hold all folded records of one key."""

    records: int = 0
    spans: tuple[Span, ...] = ()

    def extended(self, offsets: Sequence[int]) -> KeyOffsets:
        last = _joined([*self.spans[-1:], *((offset, offset + 1) for offset in offsets)])
        return KeyOffsets(self.records + len(offsets), (*self.spans[:-1], *last))

    @property
    def end(self) -> int:
        return self.spans[-1][1]


class ArchivedState(msgspec.Struct, frozen=True, array_like=True):
    offsets: KeyOffsets
    kept: dict[str, bytes]
    restores: int = 0
    """The number of times that the state was restored from the archive."""
    has_row: bool = False
    """`kept` includes the final row."""

    def pack(self) -> bytes:
        return zlib.compress(msgspec.msgpack.encode(self), wbits=-zlib.MAX_WBITS)


def offsets_in(raw: bytes) -> KeyOffsets:
    return decoding.from_msgpack(raw, type=KeyOffsets)


def archived_in(raw: bytes) -> ArchivedState:
    try:
        return decoding.from_msgpack(zlib.decompress(raw, wbits=-zlib.MAX_WBITS), type=ArchivedState)
    except (zlib.error, msgspec.DecodeError) as error:
        raise TornState(f"an archived state can't be read: {error}") from error


def _joined(spans: Iterable[Span]) -> list[Span]:
    joined: list[Span] = []
    for start, end in sorted(spans):
        if joined and start - joined[-1][1] <= MAX_GAP:
            joined[-1] = joined[-1][0], max(end, joined[-1][1])
        else:
            joined.append((start, end))
    return joined


class Replayed(NamedTuple):
    fields: dict[str, bytes]
    is_whole: bool
    """The log still has every record that was folded into the state."""


async def replay[S](
    fold: FoldConsumer[S], read: ReadRange, partition: int, wanted: Mapping[str, KeyOffsets]
) -> dict[str, Replayed]:
    """Restore archived states: fold the records at the `wanted` offsets again, and discard the outputs.

    Return each key's Redis fields, and whether Kafka still had all its records.
    """
    at = TopicPartition(fold.topic, partition)
    states = {key: fold.empty(key) for key in wanted}
    counts = Counter[str]()
    for start, end in _joined(span for offsets in wanted.values() for span in offsets.spans):
        async for record in read(at, start, end):
            offsets = wanted.get(record.key)
            # Earlier records of the key were forgotten, and later ones are not folded yet.
            if offsets is not None and offsets.spans[0][0] <= record.offset < offsets.end:
                with suppress(Undecodable):  # the engine has passed it, too
                    states[record.key], _ = fold.step(states[record.key], record, 0)
                    counts[record.key] += 1
    replayed = {}
    for key, state in states.items():
        dumped = fold.dump(key, fold.empty(key), state)
        fields = {name: value for name, value in dumped.items() if value is not None}
        replayed[key] = Replayed(fields, counts[key] >= wanted[key].records)
    return replayed


def differing_fields(
    fold: FoldConsumer[Any], first: Mapping[str, bytes], other: Mapping[str, bytes]
) -> list[str]:
    """Compare two copies of a partition's Redis hash, and return the sorted names of the fields that differ.

    The engine's bookkeeping fields, such as `@owner`, are ignored. If either copy has archived a state, only
    the state's offsets and the fields that the archive keeps are compared.
    """
    if isinstance(fold, ArchivingFold):
        first, first_rows = _unpacked(first)
        other, other_rows = _unpacked(other)
        rows = {
            key: first_rows.get(key, True) and other_rows.get(key, True) for key in first_rows | other_rows
        }
        first = _comparable(fold, first, rows)
        other = _comparable(fold, other, rows)
    names = (name for name in {*first, *other} if name[0] not in "@!" or name.startswith(RESIDENT))
    return sorted(name for name in names if first.get(name) != other.get(name))


def _archived_keys(fields: Mapping[str, bytes]) -> set[str]:
    keys = (name.removeprefix(ARCHIVED) for name in fields if name.startswith(ARCHIVED))
    return {key for key in keys if RESIDENT + key not in fields}


def _unpacked(fields: Mapping[str, bytes]) -> tuple[dict[str, bytes], dict[str, bool]]:
    """Return the fields with those that archived states keep, and whether each such state has its row."""
    unpacked = {name: value for name, value in fields.items() if not name.startswith(ARCHIVED)}
    rows = dict.fromkeys(_archived_keys(fields), False)
    for key in rows:
        with suppress(TornState):  # its offsets then count as missing
            state = archived_in(fields[ARCHIVED + key])
            unpacked |= {RESIDENT + key: msgspec.msgpack.encode(state.offsets), **state.kept}
            rows[key] = state.has_row
    return unpacked, rows


def _comparable(
    fold: ArchivingFold[Any], fields: Mapping[str, bytes], rows: Mapping[str, bool]
) -> dict[str, bytes]:
    def is_comparable(name: str) -> bool:
        key = fold.key_of(name)
        return key is None or key not in rows or fold.keeps(name, has_row=rows[key])

    return {name: value for name, value in fields.items() if is_comparable(name)}
