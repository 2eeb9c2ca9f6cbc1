"""Reads and writes its own memory: the broker and the stores of a simulation, which outlive processes.

Both are the ones that ship; what is added is what a simulation has to know and to do: who owned a
partition when, and stores that come back empty or older than they were.
"""

from collections import Counter
from collections.abc import Callable, Iterable
from copy import deepcopy
from random import Random

from codeconvoy.workers.runtime.bus.protocol import Committed, Outgoing, Record, TopicPartition
from codeconvoy.workers.runtime.engine.done_offsets import decode
from codeconvoy.workers.runtime.store.partition_state import MemoryStore
from tests.support.fakes.broker import ConsumerGroup, LogEntry, MemoryBroker
from tests.support.fakes.engine_stores import MemoryAttempts, MemoryLeases

Held = tuple[str, TopicPartition]
"""A partition, as a group holds it."""


class WatchedBroker(MemoryBroker):
    """A broker that counts what happens, so that checks can tell before from after."""

    def __init__(self, random: Random, *, max_delay: float, failure_rate: float) -> None:
        super().__init__(random, max_delay=max_delay, failure_rate=failure_rate)
        self.ticks = 0
        self.failed_at: dict[str, int] = {}
        """The tick of the last write or commit that failed, by client id."""
        self.given_up: Counter[Held] = Counter()
        """How often the owner of a partition has given it up, as it was told to."""
        self.lost: Counter[Held] = Counter()
        """How often it was taken from an owner that did not know."""
        self.losing: dict[str, Callable[[], None]] = {}
        """By client id: its next record is acknowledged and lost, and this is called."""
        self._keys: dict[TopicPartition, dict[str, list[int]]] = {}
        self._indexed: Counter[TopicPartition] = Counter()

    def tick(self) -> int:
        """The time of one thing that happens: no two have the same."""
        self.ticks += 1
        return self.ticks

    def breaks_after(self, client_id: str, count: int) -> int | None:
        """See `MemoryBroker`."""
        broken = super().breaks_after(client_id, count)
        if broken is not None:
            self.failed_at[client_id] = self.tick()
        return broken

    def append(self, client_id: str, output: Outgoing, now: float) -> TopicPartition:
        """See `MemoryBroker`."""
        at = super().append(client_id, output, now)
        if (struck := self.losing.pop(client_id, None)) is not None:
            entries = self.logs[at].entries
            entries[-1] = LogEntry(None, entries[-1].visible_at)
            struck()
        return at

    def leave(self, group: str, member: str) -> None:
        """See `MemoryBroker`."""
        if (state := self.groups.get(group)) is not None:
            self.lost.update((group, at) for at in state.owned(member))
        super().leave(group, member)

    def give_up(self, group: str, member: str, partitions: Iterable[TopicPartition]) -> None:
        """See `MemoryBroker`."""
        partitions = list(partitions)
        owned = self.groups[group].owned(member)
        self.given_up.update((group, at) for at in partitions if at in owned)
        super().give_up(group, member, partitions)

    def owns(self, instance: str, group: str, at: TopicPartition) -> bool:
        """Whether a partition is this instance's own."""
        return self.groups[group].owner.get(at, "").rpartition("-")[0] == instance

    def committed(self, group: str, at: TopicPartition) -> Committed | None:
        """What a group has committed."""
        return self.groups.get(group, ConsumerGroup()).committed.get(at)

    def is_committed(self, group: str, at: TopicPartition, offset: int) -> bool:
        """Whether the group has committed that this offset is done."""
        found = self.committed(group, at)
        if found is None:
            return False
        return offset < found.offset or offset in decode(found.offset, found.metadata)

    def before(self, record: Record) -> list[int]:
        """The offsets of the records of this key that stand before this one, on a log that a
        consumer has read up to here."""
        keys = self._keys.setdefault(record.at, {})
        entries = self.logs[record.at].entries
        for offset in range(self._indexed[record.at], record.offset + 1):
            if (found := entries[offset].record) is not None:
                keys.setdefault(found.key, []).append(offset)
        self._indexed[record.at] = max(self._indexed[record.at], record.offset + 1)
        return [offset for offset in keys[record.key] if offset < record.offset]


class SimState(MemoryStore):
    """States that can be lost, and that can come back as they once were."""

    def __init__(self) -> None:
        super().__init__()
        self._kept: dict[int, dict[str, bytes]] = {}

    def lose_one(self, partition: int) -> None:
        """Forget the state of one partition."""
        self._hashes.pop(partition, None)

    def keep(self) -> None:
        """Write a snapshot, as a Redis does now and then."""
        self._kept = deepcopy(self._hashes)

    def rewind(self) -> None:
        """Come back from the last snapshot."""
        self._hashes = deepcopy(self._kept)


class Notes:
    """Which tasks were begun, and which are leased; can be lost."""

    def __init__(self) -> None:
        self.kept = MemoryAttempts()
        self.leases = MemoryLeases()
        self.stored: dict[tuple[int, str], bool] = {}
        """For each partition and key under a lease, whether the store has that."""
        self.claims: Counter[tuple[int, str]] = Counter()
        """How often a partition's key was leased."""
        self.broken: Counter[tuple[int, str]] = Counter()
        """How often such a lease has expired, or was missing when a new owner looked for it."""

    def lose(self) -> None:
        """Forget everything."""
        self.kept, self.leases = MemoryAttempts(), MemoryLeases()
        self.stored = dict.fromkeys(self.stored, False)
