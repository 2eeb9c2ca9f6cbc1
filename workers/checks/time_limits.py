"""Derives the gate's waiting times and time limits from how long a check usually takes. Pure.

No limit can tell a hang from a test that is meant to be slow. So a run that is stopped as overdue is not a
failure: the change gets the whole time limit if the run still printed output, or if its agent keeps it.

Most changes pass, so only quick commands of the check run after an agent's turn. The gate searches for a
culprit by runs with caches if they take less than half of a run from scratch.
"""

from codeconvoy.schemas.parts.gate_records import CheckOutcome
from codeconvoy.workers.checks.runs.outcome import CommandOutcome

ROUND_SECONDS = 4.0
"""About the time that it takes to return a change from the gate to its agent, in a new checkout."""
QUICK_SECONDS = ROUND_SECONDS
"""A command that takes less also runs after each turn: that costs less than a return from the gate."""
WAIT_FOR_OTHERS = 0.2
"""For this share of a check's duration, the changes of working agents can still join a change's run."""
MAX_WAIT_SECONDS = 15.0
OVERDUE_FACTOR = 3
MIN_OVERDUE_SECONDS = 120.0
MIN_SLOWDOWN = 2
"""A stopped run is overdue only if it took at least this many times as long as the run without the change.

This is below `OVERDUE_FACTOR`, since the run without the change may itself be a little slower than usual.
"""
SILENT_SHARE = 0.25
"""A run that has printed nothing in this last part of its time seems to hang."""
PATIENCE_SECONDS = 180.0
"""The time for which the gate waits for a red head to recover."""
MIN_PAUSE_SECONDS = 5.0
MAX_PAUSE_SECONDS = 45.0


def is_much_cheaper(warm_seconds: float, scratch_seconds: float) -> bool:
    """Return whether a check is so much faster with caches that the gate should find culprits that way."""
    return ROUND_SECONDS + 2 * warm_seconds <= scratch_seconds


def wait_alone(scratch_seconds: float) -> float:
    """Return how many seconds the gate waits for a second proposal before it checks a single one.

    `scratch_seconds` is the check's duration. Agents with equal work end seconds apart however short the
    check is, since they get their checkouts one by one.
    """
    return min(ROUND_SECONDS, scratch_seconds / 2)


def wait_for_others(scratch_seconds: float) -> float:
    """Return for how many seconds further proposals may join a batch at the gate, and share its check run.

    `scratch_seconds` is the check's duration.
    """
    return max(wait_alone(scratch_seconds), min(WAIT_FOR_OTHERS * scratch_seconds, MAX_WAIT_SECONDS))


def wait_for_pieces(run_seconds: float) -> float:
    """Return how many seconds a check's other shards may go on after one has failed at `run_seconds`.

    The agent then gets more of the failures at once.
    """
    return max(ROUND_SECONDS, run_seconds / 4)


def overdue_after(usual_seconds: float) -> float:
    """Return the time after which a run is stopped, if the check usually takes this long."""
    return max(MIN_OVERDUE_SECONDS, OVERDUE_FACTOR * usual_seconds)


def patience_within(limit_seconds: float) -> float:
    """Return how many seconds the gate waits for a red head to recover, given the check's time limit."""
    return min(PATIENCE_SECONDS, limit_seconds / 2)


def pause_after(waited_seconds: float) -> float:
    """Return the pause before the next try of something that has failed for this long."""
    return min(MAX_PAUSE_SECONDS, max(MIN_PAUSE_SECONDS, waited_seconds))


def is_silent(stopped: CommandOutcome) -> bool:
    return stopped.last_output_seconds < (1 - SILENT_SHARE) * stopped.seconds


def is_overdue(stopped: CommandOutcome, without: CommandOutcome) -> bool:
    """Return whether a change seems to make the check hang, given its `stopped` run and one `without` it.

    The stopped run must have fallen silent, and the other must have ended in at most half of its time.
    """
    has_ended = without.status in (CheckOutcome.PASSED, CheckOutcome.FAILED)
    return has_ended and is_silent(stopped) and MIN_SLOWDOWN * without.seconds <= stopped.seconds


def describe_overdue(stopped: CommandOutcome, without: CommandOutcome) -> str:
    usual = max(1, round(without.seconds))
    return f"the check was stopped after {stopped.seconds:.0f} s; without this change it takes {usual} s"
