"""The handler of tasks for the pool engine, and the engine's limits."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from codeconvoy.schemas.errors import BusError, Unavailable
from codeconvoy.workers.bus.protocol import Outgoing, Record

GRACE_SECONDS = 5
AWAY = (Unavailable, BusError)
"""What a handler raises where something that every task needs is away: no fault of the task."""


class Handler(Protocol):
    """Does one task. Cancelling it must end whatever it started."""

    async def handle(self, record: Record) -> Sequence[Outgoing]:
        """What is to be written because of the task. When the next task of the same key begins, it is on the
        log. It may be there more than once: ids follow from what a record is about.

        Raises:
            Undecodable: the record can't be read.
            Refused: the broker will never take a record that the task has to write: it is given up.
            Unavailable, BusError: something that the task needs is away: it is tried again later,
                without using up an attempt.
        """
        ...

    def gave_up(self, record: Record, reason: str) -> Sequence[Outgoing]:
        """What is to be written, beside its dead letter, about a task that the engine gives up, so
        that whoever waits for it knows. Raises nothing, whatever the record is."""
        ...

    async def close(self) -> None:
        """Give up whatever the handler holds."""
        ...


@dataclass(frozen=True, slots=True)
class PoolLimits:
    """Sizes and times of the loop."""

    slots: int = 4
    """Tasks in flight at once."""
    look_ahead: int = 500
    """Records of a partition read and not committed, before reading it pauses."""
    look_ahead_bytes: int = 64 * 2**20
    """Of all records read and not done, before all reading pauses."""
    batch: int = 500
    """Records that one poll may bring."""
    poll_seconds: float = 0.25
    idle_poll_seconds: float = 2.5
    """How long a poll waits if no task is in hand: less than `stale_seconds`."""
    beat_seconds: float = 0.1
    """Between two commits of offsets."""
    drain_seconds: float = 5.0
    """How long tasks in flight may take to end if their partition is taken away and they get no lease."""
    deaths: int = 3
    """Processes that may die of a task, while it runs alone, before it is given up."""
    stale_seconds: float = 4.0
    """Without a poll for longer nothing is begun: less than a session."""
    trust_seconds: float = 1.0
    """How long after such a silence nothing is begun."""
    retry_seconds: float = 2.0
    retry_limit_seconds: float = 30.0
    look_seconds: float = 2.0
    """Between two looks at what changes slowly: lag and skips."""
    grace_seconds: float = GRACE_SECONDS
    """How long leased tasks may take to end after the engine was told to stop."""
    pause_seconds: float = 0.0
    """How long they may then take to come to a point at which cancelling them wastes nothing."""
    settle_seconds: float = 0.25
    """How long a revocation waits for tasks in flight before it leases them: quick ones need none."""
    renew_seconds: float = 0.5
    """Between two renewals of a lease, and between two reads of it."""
    lease_seconds: float = 15.0
    """A lease that is not renewed for so long expires."""
