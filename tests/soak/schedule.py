"""Draws the faults of a run from its seed."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum
from random import Random

from tests.support.agents import tickets
from tests.support.processes.fleets import CORE, FOLDS

ROLES = ("scribe", "clerk", "editor")
"""The agents of the fleet."""
PROCESSES = (*CORE, *ROLES, tickets.ROLE)
BROKER_KILLS = 6
"""Of a deck of faults, which has one of each other kind."""
LONGEST_PAUSE = 1.0
SHORTEST_STOP, LONGEST_STOP = 0.5, 6.0
"""Seconds; a session ends after 4.5."""
FARTHEST_CLOCK = 240
"""Seconds. Less than the deadline of a task: a worker whose clock is an hour ahead is right to give up."""
MOST_RECORDS = 50


class Kind(StrEnum):
    """What is done to the fleet."""

    PROCESS_KILLED = "process killed"
    PROCESS_STOPPED = "process stopped"
    """SIGSTOP, and SIGCONT after a while: also after its session has ended."""
    BROKER_KILLED = "broker killed"
    REDIS_KILLED = "Redis killed"
    REDIS_EMPTIED = "Redis emptied"
    REDIS_FULL = "Redis full"
    DISK_FULL = "disk full"
    NETWORK_CUT = "network cut"
    CLOCK_MOVED = "clock moved"
    RECORDS_REPEATED = "records repeated"
    OFFSETS_RESET = "offsets reset"
    PROJECTION_DELETED = "projection deleted"


TARGETS = {
    Kind.PROCESS_KILLED: PROCESSES,
    Kind.PROCESS_STOPPED: PROCESSES,
    Kind.BROKER_KILLED: ("broker",),
    Kind.REDIS_KILLED: ("Redis",),
    Kind.REDIS_EMPTIED: ("Redis",),
    Kind.REDIS_FULL: ("Redis",),
    Kind.DISK_FULL: ("broker", "workers"),
    Kind.NETWORK_CUT: ("broker", "Redis"),
    Kind.CLOCK_MOVED: PROCESSES,
    Kind.RECORDS_REPEATED: ("proposals", "jobs", "events", "results", "tasks"),
    Kind.OFFSETS_RESET: PROCESSES,
    Kind.PROJECTION_DELETED: FOLDS,
}


WITHOUT_BROKER = frozenset(
    (
        Kind.PROCESS_KILLED,
        Kind.PROCESS_STOPPED,
        Kind.REDIS_KILLED,
        Kind.REDIS_EMPTIED,
        Kind.REDIS_FULL,
        Kind.CLOCK_MOVED,
        Kind.PROJECTION_DELETED,
    )
)
"""What can be done while the broker is away."""


class Cut(StrEnum):
    """How a network fails."""

    REFUSE = "refuses connections"
    HANG = "hangs"
    DROP = "drops connections"


@dataclass(frozen=True, slots=True)
class Fault:
    """One fault, with everything that is drawn about it."""

    number: int
    kind: Kind
    target: str
    pause: float
    """Seconds between the recovery from the fault before and this one."""
    seconds: float
    """How long it lasts, if it is one that lasts."""
    cut: Cut
    clock: int
    """Seconds by which a clock is wrong."""
    records: int
    """Records of each partition that are repeated, or read again."""

    def __str__(self) -> str:
        details = {
            Kind.PROCESS_STOPPED: f" for {self.seconds:.1f} s",
            Kind.REDIS_FULL: f" for {self.seconds:.1f} s",
            Kind.DISK_FULL: f" for {self.seconds:.1f} s",
            Kind.NETWORK_CUT: f", {self.cut} for {self.seconds:.1f} s",
            Kind.CLOCK_MOVED: f" by {self.clock:+} s",
            Kind.RECORDS_REPEATED: f", the last {self.records}",
            Kind.OFFSETS_RESET: f" by {self.records}",
        }
        return f"{self.kind}: {self.target}{details.get(self.kind, '')}"


def draw_faults(seed: int, left_out: Sequence[Kind] = ()) -> Iterator[Fault]:
    """Draw faults without end. They come in decks, so that a short run has as many kinds as it has faults."""
    random = Random(f"faults {seed}")
    number = 0
    others = [kind for kind in Kind if kind is not Kind.BROKER_KILLED and kind not in left_out]
    while True:
        deck = [*others, *[Kind.BROKER_KILLED] * BROKER_KILLS]
        random.shuffle(deck)
        for kind in deck:
            number += 1
            yield Fault(
                number=number,
                kind=kind,
                target=random.choice(TARGETS[kind]),
                pause=random.uniform(0.0, LONGEST_PAUSE),
                seconds=random.uniform(SHORTEST_STOP, LONGEST_STOP),
                cut=random.choice(tuple(Cut)),
                clock=random.randint(-FARTHEST_CLOCK, FARTHEST_CLOCK),
                records=random.randint(1, MOST_RECORDS),
            )


def in_strikes(faults: Iterable[Fault]) -> Iterator[tuple[Fault, ...]]:
    """Group faults that strike together, in their order: a killed broker takes seconds to start again, and
    a neighbour that can do without it strikes meanwhile."""
    before: Fault | None = None
    for fault in faults:
        if before is None:
            before = fault
        elif _go_together(before.kind, fault.kind):
            yield before, fault
            before = None
        else:
            yield (before,)
            before = fault
    if before is not None:
        yield (before,)


def _go_together(one: Kind, other: Kind) -> bool:
    return {one, other} & WITHOUT_BROKER != set() and Kind.BROKER_KILLED in (one, other)
