"""The interface through which the pool engine runs a task, and the engine's limits."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from codeconvoy.schemas.errors import BusError, Unavailable
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Record

GRACE_SECONDS = 120
"""The default grace period of a deployed worker. The chart and the compose file wait a minute longer."""
QUICK_GRACE_SECONDS = 5
"""The grace period if a user waits for the end."""
OUTAGE_ERRORS = (Unavailable, BusError)
"""The errors of a handler if a service that every task needs is unavailable. The task is not at fault."""


class Handler(Protocol):
    """Runs the tasks that a pool engine has read. Cancelling `handle` must end whatever it has started."""

    async def handle(self, record: Record) -> Sequence[Outgoing]:
        """Run the task in a record, and return the records to write to Kafka for it.

        They are written before the next task of the same key begins. They may be written more than once, so
        their ids must be deterministic.

        Raises:
            Undecodable: the record can't be read.
            Refused: the broker will never take a record that the task has to write: it is given up.
            Unavailable, BusError: a service that the task needs is down: it is retried later,
                without using up an attempt.
        """
        ...

    def gave_up(self, record: Record, reason: str) -> Sequence[Outgoing]:
        """Return the records to write beside the dead letter of a task, so that its job stops waiting. This
        must not raise, whatever the record is."""
        ...

    async def report_waiting(self, records: Sequence[Record]) -> None:
        """Receive the records of all tasks that wait for a slot. Called every `PoolLimits.report_seconds`.

        Raises:
            Unavailable, BusError: a service is down.
        """
        ...

    async def close(self) -> None: ...


@dataclass(frozen=True, slots=True)
class PoolLimits:
    slots: int = 4
    """Tasks in flight at once."""
    look_ahead: int = 50_000
    """The number of unfinished records at which a partition is paused. Unread tasks get no slot."""
    look_ahead_bytes: int = 256 * 2**20
    """Pause all reading while the unfinished records take this much memory."""
    batch: int = 500
    """Records that one poll may bring."""
    poll_seconds: float = 0.25
    """The timeout of a poll while a task waits for its start."""
    running_poll_seconds: float = 1.0
    """The timeout of a poll if all tasks are running. A record ends any poll at once."""
    idle_poll_seconds: float = 2.5
    """The timeout of a poll if no task is waiting or running. Keep it below `stale_seconds`."""
    beat_seconds: float = 0.1
    """The interval between two commits of offsets."""
    drain_seconds: float = 5.0
    """How long tasks in flight may take to end if their partition is taken away and they get no lease."""
    deaths: int = 3
    """A task is given up after this many processes have died while it ran alone."""
    stale_seconds: float = 4.0
    """Start no task if the last poll is older. Keep it below the session timeout."""
    trust_seconds: float = 1.0
    """The seconds in which no task starts after a gap of `stale_seconds` between polls."""
    retry_seconds: float = 2.0
    retry_limit_seconds: float = 30.0
    look_seconds: float = 2.0
    """The interval between two checks of the lag and of skipped records."""
    grace_seconds: float = QUICK_GRACE_SECONDS
    """How long leased tasks may take to end after the engine was asked to stop."""
    wind_down_seconds: float = 0.0
    """The last seconds of the grace period, in which tasks pause if another worker can continue them."""
    pause_seconds: float = 0.0
    """The seconds after the grace period for tasks to reach a point at which cancelling wastes nothing."""
    settle_seconds: float = 0.25
    """How long a revocation waits for tasks in flight before it leases them: quick ones need none."""
    renew_seconds: float = 0.5
    """The interval between two renewals of a lease, and between two reads of it."""
    lease_seconds: float = 15.0
    """A lease that is not renewed for this long expires."""
    slow_seconds: float = 5.0
    """Tasks are lent to a free worker only if they take longer than this."""
    report_seconds: float = 5.0
    """The interval at which the handler is shown the waiting tasks."""
    reserve_slots: int = 0
    """Further slots, one for each owner who has no task in flight while all `slots` are taken."""
