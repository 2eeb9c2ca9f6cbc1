"""Reads whole partitions, without a consumer group and without Redis.

A partition is read up to the high watermark that was taken at the start, in batches, so that memory does not
grow with the log.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping
from functools import partial

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.errors import Undecodable
from codeconvoy.schemas.events import Event
from codeconvoy.schemas.job_facts import JobFact
from codeconvoy.schemas.proposals import ProposalRecord
from codeconvoy.schemas.topics import Topics, partition_of
from codeconvoy.workers.runtime.bus.dead_letter import skipped_points
from codeconvoy.workers.runtime.bus.forgotten import ForgetMarks
from codeconvoy.workers.runtime.bus.protocol import Reader, Record, TopicPartition
from codeconvoy.workers.runtime.bus.ranges import Progress, ignore_progress, read_range
from codeconvoy.workers.runtime.bus.records import decoded

type Skipped = Callable[[], Awaitable[Collection[tuple[str, int, int]]]]
"""Returns every (topic, partition, offset) that an operator has skipped."""


async def nothing_skipped() -> Collection[tuple[str, int, int]]:
    return ()


class LogReader:
    def __init__(
        self,
        reader: Reader,
        codec: Codec,
        topics: Topics,
        progress: Progress = ignore_progress,
        skipped: Skipped = nothing_skipped,
    ) -> None:
        """`skipped` is asked when a record is met that this version can't read."""
        self._reader = reader
        self._codec = codec
        self.topics = topics
        self._progress = progress
        self._skipped = skipped
        self._marks = ForgetMarks(topics.dead_letters)

    async def marks(self) -> ForgetMarks:
        """Read the markers of `convoy forget` so far, which list the jobs and workspaces to hide.

        `records` ignores these markers, since the money that a forgotten job has spent still counts.
        """
        at = self._marks.at
        await self._marks.read_up_to((await self._reader.ends([at]))[at], self.reread)
        return self._marks

    async def ends(self, topic: str) -> Mapping[int, int]:
        """Return the high watermark of each partition of a topic, by partition number.

        Raises:
            Unavailable: the broker can't be reached.
        """
        numbers = range(self.topics.partitions)
        return {
            number: (await self._reader.watermarks(TopicPartition(topic, number)))[1] for number in numbers
        }

    async def offsets_at(self, topic: str, timestamp: int) -> Mapping[TopicPartition, int]:
        """Return the offset in each partition before which all records are older than the timestamp."""
        partitions = [TopicPartition(topic, number) for number in range(self.topics.partitions)]
        return await self._reader.offsets_at(partitions, timestamp)

    def records(self, at: TopicPartition, start: int, end: int) -> AsyncIterator[Record]:
        """Yield the records of a partition with start <= offset < end: see `read_range`."""
        return read_range(self._reader, at, start, end, self._progress)

    def reread(self, at: TopicPartition, start: int, end: int) -> AsyncIterator[Record]:
        """Yield a partition's records with start <= offset < end, without calling the progress callback."""
        return read_range(self._reader, at, start, end)

    async def of_key[R: (ProposalRecord, Event, JobFact)](
        self, topic: str, key: str, kind: type[R], start: int = 0
    ) -> AsyncIterator[tuple[Record, R]]:
        """Yield every record under a key from an offset up to now, in log order, unless it is forgotten.

        Raises:
            Unavailable: as `records`.
            Undecodable: one of them is of a schema that this version does not know.
        """
        at = TopicPartition(topic, partition_of(key, self.topics.partitions))
        _, end = await self._reader.watermarks(at)
        forgotten = (await self.marks()).hidden.ends_of(topic, key)
        start = max(start, forgotten.get(topic, {}).get(at.partition, 0))
        async for record in self.records(at, start, end):
            if record.key == key and (value := await self.value(record, kind)) is not None:
                yield record, value

    async def value[R: (ProposalRecord, Event, JobFact)](self, record: Record, kind: type[R]) -> R | None:
        """Decode a record. Return None for those that all folds skip: garbage for every version, and records
        that an operator has skipped.

        Raises:
            Undecodable: a newer version may be able to read it.
        """
        try:
            return decoded(self._codec, record, kind)
        except Undecodable as undecodable:
            if undecodable.is_garbage or await self.is_skipped(record):
                return None
            raise

    async def is_skipped(self, record: Record) -> bool:
        """Whether an operator has skipped the record for all readers."""
        return (record.topic, record.partition, record.offset) in await self._skipped()


def reader_of(fleet: Fleet) -> LogReader:
    """Return a `LogReader` for a fleet's topics. Its Kafka reader is closed with the fleet's bus."""
    skipped = partial(skipped_points, fleet.bus, fleet.topics.dead_letters)
    return LogReader(fleet.bus.reader(), fleet.codec, fleet.topics, skipped=skipped)
