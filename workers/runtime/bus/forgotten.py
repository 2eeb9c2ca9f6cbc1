"""The marks of `convoy forget`, by which readers pass over records as if Kafka had deleted them.

A mark on the forgotten log itself would come too late: a fold would first run the old job again. So marks are
on the dead-letters topic, which every process may read, and a fold reads them before its first record. They
cover only earlier records, so a workspace's name and a submission's key can be used again.
"""

from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import suppress

import msgspec

from codeconvoy.schemas import decoding
from codeconvoy.schemas.topics import split_file_key
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Record, TopicPartition

FORGET = "forget"
"""The header of a mark."""

Ends = Mapping[str, Mapping[int, int]]
"""The next offset of each partition that has records, by topic."""


class ForgetMark(msgspec.Struct, frozen=True):
    """Names the records of some keys on one topic. On `events`, a workspace stands for all its files."""

    topic: str
    keys: Sequence[str]
    ends: Ends
    """The ends of all logs and queues when the mark was written."""
    is_final: bool
    """A final mark hides the records. Any mark stops folds from writing them, or their outputs, again."""

    def outgoing(self, dead_letters: str) -> Outgoing:
        at = partition_of_marks(dead_letters)
        return Outgoing(at.topic, self.topic, msgspec.json.encode(self), {FORGET: b"1"}, at.partition)


def partition_of_marks(dead_letters: str) -> TopicPartition:
    return TopicPartition(dead_letters, 0)


def is_before(record: Record, ends: Ends) -> bool:
    return record.offset < ends.get(record.topic, {}).get(record.partition, 0)


class MarkedKeys:
    """The keys that marks name, each with the ends of its latest mark."""

    def __init__(self) -> None:
        self._ends: dict[tuple[str, str], Ends] = {}

    def add(self, mark: ForgetMark) -> None:
        for key in mark.keys:
            earlier = self._ends.get((mark.topic, key))  # it may name the queues of former roles
            self._ends[mark.topic, key] = {**earlier, **mark.ends} if earlier else mark.ends

    def ends_of(self, topic: str, key: str) -> Ends:
        return self._ends.get((topic, split_file_key(key)[0]), {})

    def covers(self, record: Record) -> bool:
        return bool(self._ends) and is_before(record, self.ends_of(record.topic, record.key))

    def remaining(self, cause: Record, outputs: Sequence[Outgoing]) -> Sequence[Outgoing]:
        """Return a record's outputs, without those that would bring marked work back."""
        if not self._ends:
            return outputs
        if self.covers(cause):
            return ()
        return [output for output in outputs if not is_before(cause, self.ends_of(output.topic, output.key))]


class ForgetMarks:
    """The marks that one reader knows."""

    def __init__(self, dead_letters: str) -> None:
        self.at = partition_of_marks(dead_letters)
        self.muted = MarkedKeys()
        """The keys of all marks."""
        self.hidden = MarkedKeys()
        """The keys of the final marks."""
        self.count = 0
        self._position = 0

    async def read_up_to(
        self, end: int, read: Callable[[TopicPartition, int, int], AsyncIterator[Record]]
    ) -> None:
        """Add the marks that are new since the last call."""
        if self._position < end:
            async for record in read(self.at, self._position, end):
                if FORGET in record.headers:
                    with suppress(msgspec.DecodeError):  # a foreign record must not stop every fold
                        self._add(decoding.from_json(record.value, type=ForgetMark))
        self._position = end

    def _add(self, mark: ForgetMark) -> None:
        self.count += 1
        self.muted.add(mark)
        if mark.is_final:
            self.hidden.add(mark)
