"""The interface that a consumer implements to be run by the fold engine, and the engine's limits."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol, override

from codeconvoy.workers.runtime.bus.forgotten import Ends, ForgetMarks, MarkedKeys
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Record
from codeconvoy.workers.runtime.store.reads import ReadFields

type Changes[S] = Mapping[int, Mapping[str, tuple[S | None, S]]]
"""States by partition and key, before and after."""


class Observer[Followed](Protocol):
    """Is notified of the states that a fold engine has stored. It must not raise: they are stored already."""

    async def stored(self, changes: Changes[Followed]) -> None:
        """Receive the states just stored in Redis, by partition and key, as pairs of before and after.

        Each change is reported at most once. It is not reported if the engine was only replaying old records,
        or if the process dies first. If `before` is None, the state has not changed: it already had a
        deadline when its partition was assigned.
        """
        ...

    def revoked(self, partition: int) -> None:
        return None  # most observers keep nothing for a partition


@dataclass(frozen=True, slots=True)
class Wanted[S]:
    """The records of one key that are about to be folded, and that key's state as far as it is in memory."""

    state: S | None
    """The state in memory, if there is one."""
    records: Sequence[Record]
    """The records that are folded next; empty if only the state's wait has expired."""


class FoldConsumer[S](Protocol):
    """The logic that the fold engine runs: how a record changes its key's state, and how states are stored.

    It does no IO of its own and reads no clock.
    """

    name: str
    topic: str

    def empty(self, key: str) -> S: ...

    async def load(self, wanted: Mapping[str, Wanted[S]], read: ReadFields) -> Mapping[str, S]:
        """Load from Redis, through `read`, the states that are missing in memory, and return them by key.

        A state may be loaded in parts, as far as its records need it. Keys that lack nothing are left out.
        """
        ...

    def dump(self, key: str, before: S | None, after: S) -> Mapping[str, bytes | None]:
        """Return the Redis fields to write when a state changes from `before` to `after`; None deletes."""
        ...

    def note_marks(self, marks: ForgetMarks) -> None:
        """Receive the markers of `convoy forget`. The engine updates this object when it gets partitions."""
        return

    @property
    def starts_jobs(self) -> bool:
        """Whether this consumer starts jobs, and so has to wait while `convoy prune` erases workspaces."""
        return False

    def dump_marks(self, hidden: MarkedKeys, partition: int) -> Mapping[str, bytes]:
        """Return the Redis fields that record which keys of a partition `convoy forget` has erased.

        They are written when a partition is folded from its beginning, since the keys' records may be gone.
        """
        return {}

    def dump_forgotten(self, key: str, ends: Ends) -> Mapping[str, bytes]:
        """Return the Redis fields to store for a key that `convoy forget` has erased up to `ends`."""
        return {}

    def weigh(self, state: S) -> int:
        """Estimate the bytes that a state takes in memory, in constant time."""
        ...

    def step(self, state: S, record: Record, now: int) -> tuple[S, Sequence[Outgoing]]:
        """Return the state after a record, and the records to write because of it. `now` (milliseconds since
        the epoch) may only be used to set the deadline of another consumer.

        Raises:
            Undecodable: the record can't be read.
        """
        ...

    def explain(self, state: S, record: Record) -> Iterable[str]:
        """Describe the decision of `step` for the debug log, without a file's content or a secret."""
        return ()

    def wait(self, state: S) -> int | None:
        """Return the state's deadline, in milliseconds since the epoch, or None. `due` is called then."""
        ...

    def due(self, key: str, state: S, now: int) -> Sequence[Outgoing]:
        """Return the records to write because the state's deadline (see `wait`) has passed.

        The state does not change until those records are read back and folded.
        """
        ...


class Silent[S](FoldConsumer[S]):
    """Base class of the folds that only compute states: they write no records, and have no deadlines."""

    @override
    def wait(self, state: S) -> int | None:
        return None

    @override
    def due(self, key: str, state: S, now: int) -> Sequence[Outgoing]:
        return ()


def not_loaded[S](wanted: Mapping[str, Wanted[S]]) -> Sequence[str]:
    """Return the keys without a state in memory, for a consumer that loads its states whole."""
    return [key for key, request in wanted.items() if request.state is None]


@dataclass(frozen=True, slots=True)
class FoldLimits:
    batch: int = 2_000
    poll_seconds: float = 0.5
    rest: float = 3.0
    """The pause after a batch, as a multiple of its duration. It lets new records form one batch."""
    beat_seconds: float = 0.03
    """A pause ends at most this long after the start of the batch."""
    states: int = 50_000
    """States kept in memory between two batches: more than the files of a large repository."""
    state_bytes: int = 2**28
    """Approximate memory limit of the cached states."""
    observed_at_once: int = 100
    """Waiting states that the observer is given in one tick after an assignment."""
    resend_seconds: float = 60.0
    """Outputs up to this age are written again if a broker may have lost them."""
    report_again_seconds: float = 30.0
    """Write the fact about an expired wait again if it has not come back after this time."""
    sweep_seconds: float = 30.0
    """Look for idle states this often, even if their number has not grown."""
    tick_seconds: float = 1.0
    skip_check_seconds: float = 2.0
    idle_seconds: float = 4.0
    """After this time without work, the engine ticks only this often. A record still wakes it at once."""
