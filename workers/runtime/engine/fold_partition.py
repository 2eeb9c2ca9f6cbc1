"""The state of one partition in the fold engine, and of one iteration of its loop."""

from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, field

from codeconvoy.workers.runtime.bus.protocol import Outgoing, Record, TopicPartition
from codeconvoy.workers.runtime.engine.archiver import Archiver, FieldChanges
from codeconvoy.workers.runtime.engine.recent_outputs import PREFIX as SENT
from codeconvoy.workers.runtime.engine.recent_outputs import RecentOutputs

DUE = "!due:"
"""The prefix of the fields that hold the deadlines of waiting states."""
LAST = "!last"
"""The field with the offset and the timestamp of the record that was folded last."""


@dataclass(slots=True)
class Partition:
    """The fold engine's bookkeeping for one assigned partition: its offsets, deadlines and recent outputs."""

    at: TopicPartition
    position: int
    """The next offset to fold, as stored in Redis (M in the package's docstring)."""
    live_from: int
    """The group's offset at assignment (N). Earlier records' outputs are on the log."""
    recent: RecentOutputs
    end: int = 0
    """The offset from which readers are given the state. At first, the end of the log at assignment."""
    resend: Sequence[str] = ()
    """Stored fields whose outputs are still to be written again: a broker may have lost them."""
    last: tuple[int, int] | None = None
    """Offset and timestamp of the record that was folded last before the assignment."""
    is_marked: bool = False
    """This process has marked the stored state as live, so readers are given it."""
    due: dict[str, int] = field(default_factory=dict)
    """The deadlines of waiting states, by key."""
    reported: dict[str, tuple[int, float]] = field(default_factory=dict)
    """Waits whose fact has not come back yet, with the time when it was written."""
    stopped_at: int | None = None
    unobserved: Sequence[str] | None = None
    """Keys of waiting states that the observer is still to be given; None: the partition is not live yet."""
    archiver: Archiver | None = None
    sweep: AsyncIterator[tuple[list[str], FieldChanges]] | None = None
    """The remaining steps of the archiver's sweep."""
    swept_at: float = 0.0

    def take_over(self, name: str, value: bytes) -> None:
        if name.startswith(DUE):
            self.due[name.removeprefix(DUE)] = int(value)
        elif name.startswith(SENT):
            self.recent.take_over(name, value)
            self.resend = self.recent.fields
        elif name == LAST:
            offset, _, timestamp = value.decode().partition(":")
            self.last = int(offset), int(timestamp)
        elif self.archiver is not None:
            self.archiver.take_over(name, value)

    def needs_mark(self, position: int) -> bool:
        """Return whether the partition has just caught up at `position`, and has to be marked live in Redis.

        Readers use only live partitions. Catching up means reaching the end that the log had at assignment.
        Kafka's committed offset would be too early, since it is committed up to a second after readers have
        seen a state.
        """
        return not self.is_marked and position >= self.end

    def has_work_before(self, when: int) -> bool:
        """Whether the engine has work on this partition before that time, even if no record arrives.

        Every running task has a deadline, but most are far off.
        """
        return bool(self.sweep or self.unobserved) or any(due <= when for due in self.due.values())

    def is_replaced(self, record: Record) -> bool:
        """Return whether a record that is read again differs from the one that was folded at its offset."""
        return self.last is not None and record.offset == self.last[0] and record.timestamp != self.last[1]

    def is_reported(self, key: str, when: int, since: float) -> bool:
        """Return whether the outputs for a key's expired deadline `when` were written after the time `since`.

        If they were written earlier and have not been read back, the broker may have lost them.
        """
        reported, at = self.reported.get(key, (None, 0.0))
        return reported == when and at > since

    def note_wait(self, key: str, when: int | None) -> dict[str, bytes | None]:
        """Record a state's deadline. Return the field to store or delete, if the deadline has changed."""
        if when == self.due.get(key):
            return {}
        if when is None:
            del self.due[key]
            return {DUE + key: None}
        self.due[key] = when
        return {DUE + key: str(when).encode()}


@dataclass(slots=True)
class Batch[S]:
    """The states and outputs that one iteration produces on one partition."""

    position: int
    """The next offset to fold after this batch."""
    states: dict[str, S] = field(default_factory=dict)
    before: dict[str, S] = field(default_factory=dict)
    outputs: list[Outgoing] = field(default_factory=list)
    again: list[Outgoing] = field(default_factory=list)
    """Outputs that were written before, and are written once more."""
    offsets: dict[str, list[int]] = field(default_factory=dict)
    """The offsets of the folded records, by key."""
    forgotten: set[str] = field(default_factory=set)
    """The keys of the records that were passed over because of `convoy forget`."""
    last: Record | None = None
    """The record that was folded last."""
