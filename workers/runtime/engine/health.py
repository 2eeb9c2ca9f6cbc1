"""The health of an engine: whether it makes progress.

Health means progress, not a running process: a consumer that polls but does not get on is as
dead as one that has crashed, and harder to see.
"""

from collections.abc import Callable
from dataclasses import dataclass, field

from codeconvoy.workers.runtime.bus.protocol import TopicPartition

ITERATION_LIMIT = 30.0
"""Seconds that a loop may need for one iteration."""
PROGRESS_LIMIT = 120.0
"""Seconds that a loop with pending work may need to make progress."""
FAILING_SECONDS = 60.0
"""The seconds after a failure in which an engine counts as having pending work.

It reads nothing while it rejoins its group, and would otherwise look idle.
"""


@dataclass(slots=True)
class Health:
    """The health that an engine reports about itself. Times are seconds of `clock`."""

    clock: Callable[[], float]
    iteration_limit: float = ITERATION_LIMIT
    iterated_at: float = field(init=False)
    progressed_at: float = field(init=False)
    behind: bool = False
    is_broker_down: bool = False
    stopped: dict[TopicPartition, str] = field(default_factory=dict)
    failure: str = ""
    """Why the engine does not run, until it is started again."""
    interruption: str = ""
    """The cause of the last restart, until the engine makes progress."""
    interrupted_at: float = 0.0
    sickness: str = ""
    """Why the worker has left its consumer group. It is not ready, and a restart would not help."""

    def __post_init__(self) -> None:
        self.iterated_at = self.clock()
        self.progressed_at = self.iterated_at

    def started(self) -> None:
        self.iterated_at = self.clock()
        self.progressed_at = self.iterated_at
        self.behind = False
        self.failure = ""
        self.interruption = ""
        self.stopped.clear()

    def interrupted(self, why: str) -> None:
        self.interruption = why
        self.interrupted_at = self.clock()
        self.note_iteration(progressed=False, behind=True)

    def note_iteration(self, *, progressed: bool, behind: bool) -> None:
        """Note one iteration of the loop. `behind` is true if work is pending."""
        now = self.clock()
        self.iterated_at = now
        is_failing = bool(self.interruption) and now - self.interrupted_at < FAILING_SECONDS
        self.behind = behind or is_failing
        if progressed or not self.behind:
            self.progressed_at = now
            self.interruption = ""

    @property
    def progress_age(self) -> float:
        """Seconds since the loop last made progress, or had nothing to do."""
        return max(0.0, self.clock() - self.progressed_at)

    @property
    def is_hanging(self) -> bool:
        return not self.failure and self.clock() - self.iterated_at > self.iteration_limit

    def problems(self) -> tuple[str, ...]:
        stopped = (f"{at.topic}/{at.partition} is stopped: {why}" for at, why in self.stopped.items())
        sickness = (self.sickness,) if self.sickness else ()
        return (*stopped, *sickness, *self.stall_reasons())

    def stall_reasons(self) -> tuple[str, ...]:
        """Return the reasons why the whole engine makes no progress; empty if it does.

        A single stopped partition is not such a reason, since the other partitions go on.
        """
        if self.failure:
            return (self.failure,)
        now = self.clock()
        reasons = []
        if self.is_hanging:
            reasons.append(f"the loop has been blocked for {now - self.iterated_at:.0f} s")
        if self.behind and now - self.progressed_at > PROGRESS_LIMIT:
            why = f": {self.interruption}" if self.interruption else " although work is pending"
            reasons.append(f"no progress for {now - self.progressed_at:.0f} s{why}")
        return tuple(reasons)
