"""The markers with which `convoy forget` and `convoy prune` hide old records from all readers.

A mark is a record on the dead-letters topic that names a topic, some keys and the current end offsets.
Readers skip the earlier records of those keys, as if Kafka had deleted them. Later records are not hidden, so
a workspace's name and a submission's key can be used again.

A mark at the end of the affected topic would come too late: a consumer that reads from the beginning would
first run the old job again. Every process may read the dead-letters topic, and a fold reads the marks before
its first record.
"""

from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import suppress

import msgspec

from codeconvoy.schemas.text import decoding
from codeconvoy.schemas.topics import partition_of, split_file_key
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Record, TopicPartition

FORGET = "forget"
"""The header of a mark."""
TICKETS = "tickets"
"""Takes the place of the topic in a mark whose keys are the digests of pruned tickets."""
ISSUES = "issues"
"""Takes the place of the topic in a mark with the keys of `schemas.ticket.erased`."""
GROUPS = "groups"
"""Takes the place of the topic in an old mark with the keys of `schemas.old_logs.group_copies`."""
MARK_MS = 30 * 24 * 3600 * 1000
"""The least time for which a mark stays. A task stays on its queue for a week."""

Ends = Mapping[str, Mapping[int, int]]
"""The next offset of each partition that has records, by topic."""


class ForgetMark(msgspec.Struct, frozen=True, omit_defaults=True):
    """A marker of `convoy forget` or `prune` that hides the records of `keys` on `topic` before `ends`.

    On the `events` topic, the name of a workspace stands for the keys of all its files.
    """

    topic: str
    keys: Sequence[str]
    ends: Ends
    """The ends of all logs and queues when the mark was written."""
    is_final: bool
    """A final mark hides the records. Any mark stops folds from writing them, or their outputs, again."""
    run: str = ""
    """The run of `convoy prune` that has written the mark. No job starts while one is open."""
    ends_run: bool = False
    written_at: int = 0
    """When the mark was first written. Only copies store this: the original has its record's timestamp."""

    def outgoing(self, dead_letters: str) -> Outgoing:
        at = partition_of_marks(dead_letters)
        return Outgoing(at.topic, self.topic, msgspec.json.encode(self), {FORGET: b"1"}, at.partition)


def mark_in(record: Record) -> ForgetMark | None:
    if FORGET in record.headers:
        with suppress(msgspec.DecodeError):  # a foreign record must not stop every fold
            mark = decoding.from_json(record.value, type=ForgetMark)
            return msgspec.structs.replace(mark, written_at=mark.written_at or record.timestamp)
    return None


def partition_of_marks(dead_letters: str) -> TopicPartition:
    return TopicPartition(dead_letters, 0)


def is_before(record: Record, ends: Ends) -> bool:
    return record.offset < ends.get(record.topic, {}).get(record.partition, 0)


def _latest(first: Ends, second: Ends) -> Ends:
    """Join the ends of two marks in either order, since `convoy prune` appends copies of old ones."""
    joined = {topic: dict(offsets) for topic, offsets in first.items()}
    for topic, offsets in second.items():
        known = joined.setdefault(topic, {})
        known.update({number: max(end, known.get(number, 0)) for number, end in offsets.items()})
    return {topic: dict(sorted(joined[topic].items())) for topic in sorted(joined)}


class MarkedKeys:
    """The record keys that `convoy forget` has marked, each with the offsets before which the marks apply."""

    def __init__(self) -> None:
        self._ends: dict[tuple[str, str], Ends] = {}

    def add(self, mark: ForgetMark) -> None:
        joined: dict[int, tuple[Ends, Ends]] = {}  # thousands of keys share the same ends
        for key in mark.keys:
            earlier = self._ends.get((mark.topic, key), mark.ends)
            if id(earlier) not in joined:
                joined[id(earlier)] = earlier, _latest(earlier, mark.ends)
            self._ends[mark.topic, key] = joined[id(earlier)][1]

    def has(self, topic: str, key: str) -> bool:
        return (topic, key) in self._ends

    def keys_on(self, topic: str) -> list[str]:
        return [key for marked_topic, key in self._ends if marked_topic == topic]

    def keys_in(self, at: TopicPartition, partitions: int) -> list[str]:
        return [key for key in self.keys_on(at.topic) if partition_of(key, partitions) == at.partition]

    def ends_of(self, topic: str, key: str) -> Ends:
        return self._ends.get((topic, split_file_key(key)[0]), {})

    def covers(self, record: Record) -> bool:
        return bool(self._ends) and is_before(record, self.ends_of(record.topic, record.key))

    def remaining(self, cause: Record, outputs: Sequence[Outgoing]) -> Sequence[Outgoing]:
        """Return the outputs of the record `cause`, without those that would bring forgotten work back.

        If `cause` itself is marked, no output remains. Otherwise an output is dropped if its key was marked
        after `cause` was written.
        """
        if not self._ends:
            return outputs
        if self.covers(cause):
            return ()
        return [output for output in outputs if not is_before(cause, self.ends_of(output.topic, output.key))]


class ForgetMarks:
    """The markers of `convoy forget` and `prune` that one consumer has read from the dead-letters topic."""

    def __init__(self, dead_letters: str) -> None:
        self.at = partition_of_marks(dead_letters)
        self.muted = MarkedKeys()
        """The keys of all marks."""
        self.hidden = MarkedKeys()
        """The keys of the final marks."""
        self.open_runs: dict[str, list[ForgetMark]] = {}
        """The marks of each run of `convoy prune` that has not ended."""
        self._ended_runs: set[str] = set()
        self.count = 0
        self._position = 0

    async def read_up_to(
        self, end: int, read: Callable[[TopicPartition, int, int], AsyncIterator[Record]]
    ) -> None:
        """Read the dead-letters topic from the last position up to the offset `end`, and add its marks."""
        if self._position < end:
            async for record in read(self.at, self._position, end):
                if mark := mark_in(record):
                    self._add(mark)
        self._position = end

    def _add(self, mark: ForgetMark) -> None:
        self.count += 1
        if mark.ends_run:
            self._ended_runs.add(mark.run)
            self.open_runs.pop(mark.run, None)
        elif mark.run and mark.run not in self._ended_runs:
            self.open_runs.setdefault(mark.run, []).append(mark)
        self.muted.add(mark)
        if mark.is_final:
            self.hidden.add(mark)
