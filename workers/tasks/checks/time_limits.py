"""Derives from measured durations whether a check is quick, and when it is overdue. Pure.

No limit can tell a hang from a test that is meant to be slow. So an overdue run is not a failure: the
change's agent is asked, and the next run gets the whole time limit.
"""

from codeconvoy.schemas.gate_records import CheckOutcome
from codeconvoy.workers.tasks.checks.commands.outcome import CommandOutcome

QUICK_SECONDS = 5.0
"""A command that takes less than this runs after each turn. A slower one runs only at the gate."""
OVERDUE_FACTOR, MIN_OVERDUE_SECONDS = 3, 120.0
MIN_SLOWDOWN = 2
"""Below `OVERDUE_FACTOR`, since the run without a change may itself be a little slower than usual."""


def overdue_after(usual_seconds: float) -> float:
    """Return the time after which a run is stopped, if the check usually takes this long."""
    return max(MIN_OVERDUE_SECONDS, OVERDUE_FACTOR * usual_seconds)


def is_overdue(stopped: CommandOutcome, without: CommandOutcome) -> bool:
    """Return whether a later run without a change shows that the change, not the machine, was slow."""
    has_ended = without.status in (CheckOutcome.PASSED, CheckOutcome.FAILED)
    return has_ended and MIN_SLOWDOWN * without.seconds <= stopped.seconds


def describe_overdue(stopped: CommandOutcome, without: CommandOutcome) -> str:
    usual = max(1, round(without.seconds))
    return f"the check was stopped after {stopped.seconds:.0f} s; without this change it takes {usual} s"
