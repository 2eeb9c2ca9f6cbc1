"""A broker in memory that behaves as Kafka does, where the engines depend on it.

No clock and no waiting in here: `now` is handed in, and what may happen at once happens in one call.
What is modelled, since engines depend on it: partitions chosen by key; offsets without a record; cooperative
rebalances in which a partition changes hands only after its owner gave it up, each with a new generation;
offsets accepted from any member of the current generation, *whether or not it owns the partition*.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from random import Random

from codeconvoy.schemas.errors import BusError, Fenced, Refused, Unavailable
from codeconvoy.schemas.topics import MAX_MESSAGE_BYTES, murmur2
from codeconvoy.workers.runtime.bus.protocol import Committed, Outgoing, Record, TopicPartition
from codeconvoy.workers.runtime.bus.record_limits import key_bytes

Offsets = Mapping[TopicPartition, Committed]


def no_answer() -> Unavailable:
    """The error of a call that a broker does not answer."""
    return Unavailable("broker", "no answer in time", "Try again")


@dataclass(frozen=True, slots=True)
class LogEntry:
    """One offset of a log: a record, or None if it has been lost."""

    record: Record | None
    visible_at: float


@dataclass(slots=True)
class Log:
    """One partition."""

    entries: list[LogEntry] = field(default_factory=list)
    held_at: int | None = None
    """A consumer sees nothing from here on, until it is released."""
    _visible: int = 0

    def visible_end(self, now: float) -> int:
        """The offset at which a consumer has to stop at this time."""
        while self._visible < len(self.entries) and self.entries[self._visible].visible_at <= now:
            self._visible += 1
        if self.held_at is None:
            return self._visible
        return min(self._visible, self.held_at)

    def next_visible_at(self, now: float) -> float | None:
        """When a delayed entry becomes visible; None when none is delayed."""
        self.visible_end(now)
        if self._visible < len(self.entries):
            return self.entries[self._visible].visible_at
        return None

    def read(self, offset: int, limit: int, now: float) -> tuple[list[Record], int]:
        """Records from `offset` on, and the position after them, past what is left out.

        Raises:
            BusError: the log has no such offset.
        """
        if not 0 <= offset <= len(self.entries):
            raise BusError(f"offset {offset} is not on a log of {len(self.entries)}")
        end = self.visible_end(now)
        records = list[Record]()
        while offset < end:
            record = self.entries[offset].record
            if record is not None:
                if len(records) == limit:
                    break
                records.append(record)
            offset += 1
        return records, offset


@dataclass(slots=True)
class ConsumerGroup:
    """A consumer group: its members, who shall own and who owns each partition, its offsets."""

    generation: int = 0
    members: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """Topics of each member, in the order of joining."""
    target: dict[TopicPartition, str] = field(default_factory=dict)
    owner: dict[TopicPartition, str] = field(default_factory=dict)
    committed: dict[TopicPartition, Committed] = field(default_factory=dict)

    def rebalance(self, partitions: Sequence[TopicPartition]) -> None:
        """A new generation: everyone keeps what they can, nobody has two more than another."""
        self.generation += 1
        eligible = {
            at: [name for name, topics in self.members.items() if at.topic in topics] for at in partitions
        }
        self.target = {
            at: name for at, name in self.target.items() if at in eligible and name in eligible[at]
        }
        load = Counter(self.target.values())
        for at, names in eligible.items():
            if at not in self.target and names:
                self.target[at] = min(names, key=lambda name: load[name])
                load[self.target[at]] += 1
        for at in reversed(partitions):
            if at in self.target:
                least = min(eligible[at], key=lambda name: load[name])
                if load[self.target[at]] > load[least] + 1:
                    load[self.target[at]] -= 1
                    load[least] += 1
                    self.target[at] = least

    def to_give_up(self, member: str) -> list[TopicPartition]:
        """What the member owns and shall not."""
        return [at for at, name in self.owner.items() if name == member and self.target.get(at) != member]

    def to_take(self, member: str) -> list[TopicPartition]:
        """What the member shall own and nobody does."""
        return [at for at, name in self.target.items() if name == member and at not in self.owner]

    def owned(self, member: str) -> list[TopicPartition]:
        """What the member owns."""
        return [at for at, name in self.owner.items() if name == member]


class MemoryBroker:
    """The state that outlives its clients.

    `random` decides all that is left open; with `max_delay` a record becomes visible up to so many
    seconds after it was written (in the order of its partition); `failure_rate` of all calls that write fail.
    """

    def __init__(
        self, random: Random | None = None, *, max_delay: float = 0.0, failure_rate: float = 0.0
    ) -> None:
        self.random = random or Random(0)
        self.max_delay = max_delay
        self.failure_rate = failure_rate
        self.topics: dict[str, int] = {}
        self.logs: dict[TopicPartition, Log] = {}
        self.groups: dict[str, ConsumerGroup] = {}
        self._limits: dict[str, int] = {}
        self._members = 0

    # Topics.

    def create_topic(self, name: str, partitions: int, config: Mapping[str, str]) -> None:
        """Create it unless it exists; groups that wait for it are rebalanced."""
        if name in self.topics:
            return
        self.topics[name] = partitions
        self._limits[name] = int(config.get("max.message.bytes", MAX_MESSAGE_BYTES))
        self.logs |= {TopicPartition(name, number): Log() for number in range(partitions)}
        for group in self.groups.values():
            if any(name in topics for topics in group.members.values()):
                self._rebalance(group)

    def log(self, partition: TopicPartition) -> Log:
        """The partition's log.

        Raises:
            BusError: there is no such partition.
        """
        if partition not in self.logs:
            raise BusError(f"{partition} does not exist")
        return self.logs[partition]

    def hold(self, partition: TopicPartition) -> None:
        """Let consumers see nothing new of this partition until `release`."""
        log = self.log(partition)
        log.held_at = len(log.entries)

    def release(self, partition: TopicPartition) -> None:
        """End `hold`."""
        self.log(partition).held_at = None

    # Records and offsets.

    def append(self, client_id: str, output: Outgoing, now: float) -> TopicPartition:
        """Append a record for a client; where it is.

        Raises:
            Refused: it is over the topic's limit.
            Unavailable: the topic or partition does not exist.
        """
        at = self._place(output)
        log = self.logs.get(at)
        if log is None:
            raise Unavailable("broker", f"there is no {at}", "It may be created later")
        if len(output.value) > self._limits[output.topic]:
            raise Refused(f"{output.topic} takes no record of {len(output.value)} bytes of {client_id}")
        headers = dict(output.headers)
        stamp = int(now * 1_000)
        record = Record(
            output.topic, at.partition, len(log.entries), output.key, output.value, headers, stamp
        )
        delayed = now + self.random.random() * self.max_delay
        before = log.entries[-1].visible_at if log.entries else 0.0
        log.entries.append(LogEntry(record, max(delayed, before)))
        return at

    def _place(self, output: Outgoing) -> TopicPartition:
        number = output.partition
        if number is None:
            count = self.topics.get(output.topic, 1)
            number = (murmur2(key_bytes(output.key)) & 0x7FFFFFFF) % count
        return TopicPartition(output.topic, number)

    def breaks_after(self, client_id: str, count: int) -> int | None:
        """After how many of `count` records the write of a client fails; None if it doesn't."""
        if self.random.random() >= self.failure_rate:
            return None
        return self.random.randrange(count + 1)

    def commit(self, group: str, member: str, generation: int, offsets: Offsets) -> None:
        """Commit offsets for a member of the group's current generation.

        Raises:
            Fenced: the member left, or the group has moved on.
        """
        state = self.groups.get(group, ConsumerGroup())
        if member not in state.members or generation != state.generation:
            raise Fenced("the group has moved on")
        state.committed |= offsets

    # Groups.

    def new_member(self, client_id: str) -> str:
        """A member id that was never used."""
        self._members += 1
        return f"{client_id}-{self._members}"

    def join(self, group: str, member: str, topics: Sequence[str]) -> None:
        """Become a member."""
        state = self.groups.setdefault(group, ConsumerGroup())
        state.members[member] = tuple(topics)
        self._rebalance(state)

    def leave(self, group: str, member: str) -> None:
        """End a membership, by its own wish or as the session timeout does; its partitions are free."""
        state = self.groups.get(group)
        if state is not None and state.members.pop(member, None) is not None:
            state.owner = {at: name for at, name in state.owner.items() if name != member}
            self._rebalance(state)

    def give_up(self, group: str, member: str, partitions: Iterable[TopicPartition]) -> None:
        """The member has revoked these: it joins again, which makes a new generation."""
        state = self.groups[group]
        for at in partitions:
            if state.owner.get(at) == member:
                del state.owner[at]
        self._rebalance(state)

    def _rebalance(self, group: ConsumerGroup) -> None:
        topics = {name for wanted in group.members.values() for name in wanted}
        group.rebalance([at for at in self.logs if at.topic in topics])
