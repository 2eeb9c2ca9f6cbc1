"""Decides whether a change is to blame for a failure. The gate, results, hooks and testers use it.

Blame takes three runs: a failure with the change, a pass without it, and another failure with it. Neither one
flaky run nor one outage, however long, can cause all three.
"""

from collections.abc import Awaitable, Callable, Sequence
from enum import Enum, auto
from itertools import takewhile

from codeconvoy.schemas.parts.gate_records import CheckOutcome
from codeconvoy.workers.checks.regressions import Regressions
from codeconvoy.workers.checks.runs.outcome import CommandOutcome

FAILURES = 2
"""The number of failed runs after which a head is red or a proposal is blamed."""
FLAKY_FAILURES = 4
"""Replaces `FAILURES` once the check has been flaky."""


class Observation(Enum):
    """The result of one run, with the change or without it."""

    FAILS_WITH = auto()
    PASSES_WITH = auto()
    """The run with the change has passed, or has no result."""
    PASSES_WITHOUT = auto()
    FAILS_WITHOUT = auto()
    """The run without the change has failed, or has no result."""


class Blame(Enum):
    """Whether a change is to blame for a failure, or which run is needed next to decide that."""

    RUN_WITH = auto()
    RUN_WITHOUT = auto()
    CHANGE = auto()
    BASELINE = auto()
    """The command does not pass without the change either."""
    NONE = auto()
    """The latest run with the change has not failed."""


def assign_blame(history: Sequence[Observation]) -> Blame:
    """Decide from the runs with and without a change whether it is to blame, or which run is needed next.

    `history` has the oldest run first.
    """
    if not history:
        return Blame.RUN_WITH
    *earlier, latest = history
    if latest is Observation.PASSES_WITH:
        return Blame.NONE
    if latest is Observation.FAILS_WITHOUT:
        return Blame.BASELINE
    controls = [index for index, run in enumerate(history) if run is Observation.PASSES_WITHOUT]
    if not controls or Observation.FAILS_WITH not in earlier[: controls[-1]]:
        return Blame.RUN_WITHOUT
    if latest is Observation.FAILS_WITH:
        return Blame.CHANGE
    return Blame.RUN_WITH


async def investigate(
    fails_with: Callable[[], Awaitable[bool]], passes_without: Callable[[], Awaitable[bool]]
) -> Blame:
    """Run a command with a change and without it, until there is a conclusion."""
    history: list[Observation] = []
    while (blame := assign_blame(history)) in (Blame.RUN_WITH, Blame.RUN_WITHOUT):
        if blame is Blame.RUN_WITH:
            with_change = Observation.FAILS_WITH if await fails_with() else Observation.PASSES_WITH
            history.append(with_change)
        else:
            passes = await passes_without()
            without_change = Observation.PASSES_WITHOUT if passes else Observation.FAILS_WITHOUT
            history.append(without_change)
    return blame


def is_worse(
    run: CommandOutcome,
    control: CommandOutcome,
    regressions: Regressions,
    *,
    has_report: bool,
    is_alone: bool = True,
) -> bool:
    """Return whether a run with a change has a failure that the control run does not explain.

    Args:
        regressions: the difference between their reports.
        has_report: the control's report names its failed tests, and can be trusted.
        is_alone: the run has a single change.
    """
    if run.has_passed or control.has_passed:
        return not run.has_passed
    if run.failed_prerequisite is not None:
        return True
    if not has_report:  # each named command counts as a test
        hangs = run.timed_out and not control.timed_out
        return hangs or bool(run.failed_commands - control.failed_commands)
    if run.status is not CheckOutcome.FAILED or run.junit is None or regressions.names:
        return True
    assert control.junit is not None, "the control has a report"
    # If all tests pass, a later step of the check fails, which the control may never have reached.
    return not (run.junit.failed or (is_alone and run.junit.tests >= control.junit.tests))


def latest_failures[Run: CommandOutcome](runs: Sequence[Run]) -> list[Run]:
    return list(takewhile(lambda run: not run.has_passed, reversed(runs)))[::-1]


def judge_head(verdicts: Sequence[CommandOutcome], *, is_flaky: bool) -> bool | None:
    """Return whether a snapshot is green, given its full check runs; None if that takes another run.

    It is green if the latest run has passed. It is red after `FAILURES` failed runs in a row, or after
    `FLAKY_FAILURES` if the check has been flaky.
    """
    if verdicts and verdicts[-1].has_passed:
        return True
    if len(latest_failures(verdicts)) < (FLAKY_FAILURES if is_flaky else FAILURES):
        return None
    return False
