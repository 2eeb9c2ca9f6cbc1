"""The bus: consumers, producers and readers of topics. Kafka provides them, and so does the tests' fake.

One contract suite (`tests/contract`) runs on both. All calls are coroutines of one event loop;
the Kafka bus keeps its Consumer on one thread of its own, since confluent-kafka restricts calls from
other threads.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol, Self

import msgspec

_NO_HEADERS: Mapping[str, bytes] = frozendict()


class TopicPartition(msgspec.Struct, frozen=True, order=True, gc=False):
    topic: str
    partition: int


class Record(msgspec.Struct, frozen=True, gc=False):
    """A record as it was read. The value is bytes: the consumer decodes."""

    topic: str
    partition: int
    offset: int
    key: str
    value: bytes
    headers: Mapping[str, bytes] = _NO_HEADERS
    timestamp: int = 0
    """Milliseconds since the epoch, as the broker or client stamped it. Information only."""

    @property
    def at(self) -> TopicPartition:
        return TopicPartition(self.topic, self.partition)


class Outgoing(msgspec.Struct, frozen=True, gc=False):
    """A record to be written. The partition follows from the key, unless `partition` is given."""

    topic: str
    key: str
    value: bytes
    headers: Mapping[str, bytes] = _NO_HEADERS
    partition: int | None = None


@dataclass(frozen=True, slots=True)
class Committed:
    """The commit of a group for a partition: the next offset to read, and its metadata."""

    offset: int
    """The next offset to read."""
    metadata: str = ""
    """ASCII, under 4,096 characters."""


class RebalanceListener(Protocol):
    """The callbacks for a consumer's partitions. They are called in order, while it polls or closes.

    The bus waits for each of these before it continues, so that `revoked` can still commit.
    """

    async def assigned(
        self, committed: Mapping[TopicPartition, Committed | None]
    ) -> Mapping[TopicPartition, int]:
        """Take newly assigned partitions, and return the offset at which to start each.

        `committed` has the group's commit for each partition, or None if there is none.
        """
        ...

    async def revoked(self, partitions: Sequence[TopicPartition]) -> None:
        """Give up partitions that are revoked after this returns. This is the last chance to commit."""
        ...

    async def lost(self, partitions: Sequence[TopicPartition]) -> None:
        """Drop partitions that are lost already. Nothing may be committed for them."""
        ...


class Consumer(Protocol):
    """A member of a consumer group. Reads partitions in the order of the log."""

    disconnects: int
    """The number of times that a broker was lost. A killed broker may lose acknowledged records."""

    @property
    def is_broker_down(self) -> bool:
        """Whether no broker answered at the last check."""
        return False

    async def poll(self, max_records: int, timeout: float) -> Sequence[Record]:
        """Return up to `max_records` records, waiting at most `timeout` seconds for the first.
        Rebalances happen in here.

        Raises:
            BusError: a fatal error of the broker or its client.
        """
        ...

    def wakeup(self) -> None:
        """Make the running poll, or else the next one, return before its timeout."""
        ...

    async def positions(self) -> Mapping[TopicPartition, int]:
        """Return the next offset to read for each assigned partition. It is past offsets that hold no record,
        such as the markers of other programs' transactions."""
        ...

    async def lag(self) -> Mapping[TopicPartition, int]:
        """Estimate the number of unread records of each assigned partition, from the last end that the client
        knows."""
        ...

    async def commit(self, offsets: Mapping[TopicPartition, Committed]) -> None:
        """Commit offsets of partitions that are assigned to this member.

        Raises:
            Fenced: a partition is not assigned any more, or the group has rebalanced. Poll to catch up.
            Unavailable: the broker did not answer; the offsets may be committed.
            TooLarge: an offset's metadata is too long.
        """
        ...

    async def seek(self, partition: TopicPartition, offset: int) -> None:
        """Continue reading from this offset."""
        ...

    async def pause(self, partitions: Sequence[TopicPartition]) -> None:
        """Fetch no more from these partitions until they are resumed, or taken away: one that comes back
        is not paused."""
        ...

    async def resume(self, partitions: Sequence[TopicPartition]) -> None: ...

    async def close(self) -> None:
        """Leave the consumer group. The listener's `revoked` is called for the partitions still assigned."""
        ...


class Producer(Protocol):
    async def write(self, outputs: Sequence[Outgoing]) -> None:
        """Write records, those of a partition in their order. When this returns all of them are on the log.

        If it raises, some may be there and others not. They can be written again: each has a
        deterministic id, and readers drop duplicates.

        Raises:
            Unavailable: one was not acknowledged in time.
            Refused: the broker will never take one of them.
            TooLarge: one is over the cap (checked before anything is sent).
        """
        ...

    async def close(self) -> None:
        """Close the producer, once its pending writes are acknowledged or have failed."""
        ...


class Reader(Protocol):
    """Reads partitions at given offsets, without joining a consumer group and without committing.

    A request for offsets raises `Unavailable` if the broker can't be reached. `read` raises `BusError` if its
    offset is not on the log (any more).
    """

    async def watermarks(self, partition: TopicPartition) -> tuple[int, int]:
        """Return the first offset, and the one that the next record will have."""
        ...

    async def ends(self, partitions: Sequence[TopicPartition]) -> Mapping[TopicPartition, int]:
        """Return the offsets that the next records of several partitions will have, in one request."""
        ...

    async def offsets_at(
        self, partitions: Sequence[TopicPartition], timestamp: int
    ) -> Mapping[TopicPartition, int]:
        """Return the offset of each partition's first record from this timestamp on, or else its end."""
        ...

    async def read(
        self, partition: TopicPartition, offset: int, max_records: int, timeout: float
    ) -> Sequence[Record]:
        """Return up to `max_records` records from `offset` on; empty if none arrives in `timeout` seconds."""
        ...

    async def position(self, partition: TopicPartition) -> int:
        """Return the offset after the last one that `read` has passed in a partition; 0 before any read.

        Offsets that hold no record, such as transaction markers, count as passed too.
        """
        ...

    async def close(self) -> None: ...

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


class Bus(Protocol):
    """Creates the consumers, producers, readers and topics of one Kafka cluster, or of the tests' fake."""

    def consumer(
        self,
        group: str,
        topics: Sequence[str],
        listener: RebalanceListener,
        client_id: str,
        outlasts_outages: bool = False,
    ) -> Consumer:
        """Create a member of `group` that subscribes to the topics.

        If the member loses its partitions because no broker can be reached, it calls `listener.lost` at once.
        With `outlasts_outages`, it first waits until it has rejoined the group. Then it calls `lost` only for
        partitions that it did not get back, or whose committed offsets another member has changed.
        """
        ...

    def producer(self, client_id: str) -> Producer: ...

    def reader(self) -> Reader: ...

    async def partition_counts(self, topics: Sequence[str]) -> Mapping[str, int]:
        """Return the partition count of each of the topics that exists.

        Raises:
            Unavailable: the broker can't be reached.
        """
        ...

    async def create_topics(self, topics: Mapping[str, Mapping[str, str]], partitions: int) -> None:
        """Create those of the topics (name to configuration) that do not exist yet.

        Raises:
            Unavailable: the broker can't be reached, or refuses.
        """
        ...

    async def close(self) -> None: ...
