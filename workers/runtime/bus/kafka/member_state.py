"""The state that a Kafka consumer shares with its rebalance callbacks. Only the owner thread uses it."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field

from confluent_kafka import KafkaError, KafkaException

from codeconvoy.workers.runtime.bus.kafka.client import as_bus_error
from codeconvoy.workers.runtime.bus.protocol import Committed, Record, TopicPartition


@dataclass(slots=True)
class MemberState:
    """The partitions of a group member, its unreturned records, and the error that its next poll raises."""

    held: list[Record] = field(default_factory=list)
    """Records that were fetched, and that no poll has returned yet."""
    starts: dict[TopicPartition, int] = field(default_factory=dict)
    """The assigned partitions, each with the offset that it was assigned at or sought to."""
    epochs: dict[TopicPartition, int] = field(default_factory=dict)
    """How often each partition was assigned, sought or taken away. Records of an earlier epoch are void."""
    away: dict[TopicPartition, int] = field(default_factory=dict)
    """Partitions that were lost with the broker, with their next offsets. The listener still has them."""
    sent: dict[TopicPartition, set[Committed | None]] = field(default_factory=dict)
    """The offsets that the group may have for each partition, if no other member has had it since."""
    losses: int = 0
    """How often partitions were taken away."""
    failure: BaseException | None = None

    def start_at(self, offsets: Mapping[TopicPartition, int]) -> None:
        """Record the offsets at which partitions are read from now on, and drop their buffered records."""
        self.forget(offsets)
        for at, offset in offsets.items():
            self.starts[at] = offset
            self.epochs[at] = self.epochs.get(at, 0) + 1

    def forget(self, partitions: Collection[TopicPartition]) -> None:
        for at in partitions:
            self.starts.pop(at, None)
        self.held = [record for record in self.held if record.at not in partitions]

    def fail(self, error: BaseException) -> None:
        self.failure = self.failure or error

    def attempt(self, call: Callable[[], None]) -> None:
        """Run a call of the Kafka client. If it fails, store the error, which the next poll raises.

        A callback must not raise: the client turns the error into something that is not an exception (2.16),
        which would end the thread, and nobody would poll again.
        """
        try:
            call()
        except KafkaException as error:
            if error.args[0].code() != KafkaError._DESTROY:  # else it is closed by now, which is all right
                self.fail(as_bus_error(error.args[0]))
