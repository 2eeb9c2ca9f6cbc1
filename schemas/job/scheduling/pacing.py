"""Decides how many goals a budget lets work at once, so that it buys finished goals instead of drafts.

Unless the rest pays for all goals, a further one starts only with money to spare. If the rest does not even
pay for the goals that work, those that are least far along pause. Amounts are billionths of a dollar.
"""

from collections.abc import Sequence
from itertools import accumulate

from codeconvoy.schemas.budget import NANO
from codeconvoy.schemas.job.state_parts.features import GoalCosts

FIRST_GUESS = 1.5 * NANO
"""The cost of a goal, until one has ended."""
GROWTH = 2
"""Until one has ended, goals are expected to cost at least this multiple of the most that one has spent."""
LEAST_REMAINING = 0.25
"""A goal is expected to cost at least this share of its cost so far once more."""
MARGIN = 4
"""A goal starts only if the rest pays this many times for it and for those that work."""
FEW_GOALS = 10
"""So many need no margin to go on, nor to start if no others are left. More need half of it to go on."""


def expected_cost(costs: GoalCosts) -> float:
    spent = costs.open.values()
    if not costs.ended:
        return max(FIRST_GUESS, GROWTH * max(spent, default=0))
    # Cheap goals end first, so those that have already cost more count as well.
    mean = costs.ended_nano_usd / costs.ended
    dearer = [nano_usd for nano_usd in spent if nano_usd > mean]
    return (costs.ended_nano_usd + GROWTH * sum(dearer)) / (costs.ended + len(dearer))


def affordable_goals(rest: int, costs: GoalCosts, working: Sequence[int], waiting: Sequence[int]) -> int:
    """Return how many goals the rest is likely to pay for: the first of `working`, and then of `waiting`.

    Both list what each goal has cost so far, in the order in which the goals are served.
    """
    expected = expected_cost(costs)
    remaining = (max(expected - spent, LEAST_REMAINING * spent) for spent in (*working, *waiting))
    needs = list(accumulate(remaining))
    if not needs or (len(needs) <= FEW_GOALS and needs[-1] <= rest):
        return len(needs)
    with_margin = sum(1 for need in needs if MARGIN * need <= rest)
    margin = 1 if len(working) <= FEW_GOALS else MARGIN / 2
    can_go_on = bool(working) and margin * needs[len(working) - 1] <= rest
    if can_go_on:
        return max(with_margin, len(working))
    return with_margin
