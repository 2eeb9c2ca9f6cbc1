"""The offsets of a partition that are done, and how they are stored in a commit's metadata.

Tasks end out of order, so the metadata lists the done offsets above the committed one:

    v1:<crc32, hex>:<base, decimal>:<bitmap, base64>     bit i: offset base + i is done

The base is the committed offset. It is repeated here, since a commit without metadata may have come later.
The metadata stays under Kafka's 4,096 characters, because offsets `MAX_SPAN` or more above the base are left
out. After a crash, such tasks are delivered again, and find that their rounds are answered. Reading does not
pause there, since one owner's task may wait for a day while those of others pass it.
"""

import base64
import binascii
import zlib
from collections.abc import Collection
from dataclasses import dataclass, field

from codeconvoy.workers.runtime.bus.protocol import Committed

MAX_SPAN = 16_000
"""The most offsets above the base that a bitmap covers. The metadata then has 2,701 characters at most."""
MAX_DONE = 200_000
"""Done offsets above the base that are kept in memory, before reading pauses."""
_VERSION = "v1"


@dataclass(slots=True)
class Offsets:
    """Tracks which tasks of a partition are done and which are not, to compute the offset to commit."""

    base: int
    """The lowest offset that is not done."""
    read_to: int = 0
    """Everything below this was read; offsets below it that were not begun hold no record."""
    done: set[int] = field(default_factory=set)
    """The offsets above the base that are done."""
    open: dict[int, None] = field(default_factory=dict)
    """The offsets that are begun and not done, in ascending order. Dropped offsets keep their places."""
    dropped: set[int] = field(default_factory=set)
    """Open offsets whose records were dropped, and will be read again."""

    def begin(self, offset: int) -> bool:
        """Note that the task at an offset was read. Return whether it has to be queued.

        It does not if it is done, perhaps by an earlier process, or if it is already waiting or running.
        """
        self.read_to = max(self.read_to, offset + 1)
        if offset in self.dropped:
            self.dropped.discard(offset)
            return True
        if offset < self.base or offset in self.done or offset in self.open:
            return False
        self.open[offset] = None
        return True

    def drop(self, offset: int) -> None:
        """Note that an unfinished task was removed from memory, and that its record will be read again."""
        self.dropped.add(offset)

    def read_again(self, offset: int) -> None:
        """Count an offset that an operator has skipped as done, and note that reading resumes after it."""
        self.finish([offset])
        self.read_to = offset + 1

    def point(self) -> Committed:
        """Return the partition's commit: its lowest unfinished offset, with the done ones as metadata."""
        self.finish(())  # what an earlier process has done may have been read since
        return Committed(self.base, encode(self.base, self.done))

    def finish(self, offsets: Collection[int]) -> None:
        for offset in offsets:
            self.open.pop(offset, None)
        self.dropped.difference_update(offsets)
        self.done.update(offsets)
        lowest = next(iter(self.open), self.read_to)
        if lowest > self.base:
            self.base = lowest
            self.done = {offset for offset in self.done if offset >= lowest}

    @property
    def in_hand(self) -> int:
        """The number of the partition's tasks that are in memory, waiting or running."""
        return len(self.open) - len(self.dropped)

    @property
    def is_stretched(self) -> bool:
        """Whether `MAX_DONE` tasks have finished behind an unfinished one, so that reading has to pause."""
        return len(self.done) >= MAX_DONE


def encode(base: int, done: Collection[int]) -> str:
    """Return commit metadata with a bitmap of the `done` offsets above the committed offset `base`.

    The metadata is empty if there are none.
    """
    bits = [offset - base for offset in done if offset - base < MAX_SPAN]
    if not bits:
        return ""
    bitmap = bytearray(max(bits) // 8 + 1)
    for bit in bits:
        bitmap[bit // 8] |= 1 << bit % 8
    body = f"{base}:{base64.b64encode(bytes(bitmap)).decode()}"
    return f"{_VERSION}:{zlib.crc32(body.encode()):08x}:{body}"


def decode(offset: int, metadata: str) -> set[int]:
    """Return the offsets, from the committed `offset` on, that a commit's metadata marks as done.

    Metadata that is damaged, or comes from another version or program, marks none. So tasks may be repeated,
    but are never skipped.
    """
    version, _, rest = metadata.partition(":")
    checksum, _, body = rest.partition(":")
    base, _, bitmap = body.partition(":")
    if version != _VERSION or checksum != f"{zlib.crc32(body.encode()):08x}":
        return set()
    if not (base.isascii() and base.isdigit()):
        return set()
    try:
        raw = base64.b64decode(bitmap, validate=True)
    except binascii.Error:
        return set()
    first = int(base)
    offsets = {first + 8 * i + bit for i, byte in enumerate(raw) for bit in range(8) if byte >> bit & 1}
    return {done for done in offsets if done >= offset}
