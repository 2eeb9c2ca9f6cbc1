"""Decides whether a change is to blame for a failure. Agents' checks, hooks and testers use it.

Blame needs a failure with the change before and after a pass without it. Neither one flaky run nor one
outage, however long, can cause all three.
"""

from collections.abc import Awaitable, Callable, Sequence
from enum import Enum, auto


class Observation(Enum):
    """The result of one run, with the change or without it."""

    FAILS_WITH = auto()
    PASSES_WITH = auto()
    """The run with the change has passed, or has no result."""
    PASSES_WITHOUT = auto()
    FAILS_WITHOUT = auto()
    """The run without the change has failed, or has no result."""


class Blame(Enum):
    """The conclusion from the runs so far, or the run that it needs."""

    RUN_WITH = auto()
    RUN_WITHOUT = auto()
    CHANGE = auto()
    BASELINE = auto()
    """The command does not pass without the change either."""
    NONE = auto()
    """The latest run with the change has not failed."""


def assign_blame(history: Sequence[Observation]) -> Blame:
    """Judge some runs, the oldest first."""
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
