"""Decides how many goals may run at once, so that a budget pays for finished goals instead of drafts.

A further goal starts only if the remaining budget covers it with a margin, or if only a few goals are left
and the budget covers all of them: see `affordable_goals`. A goal that has begun needs no margin, since a
pause costs time, and lets the vendor's prompt cache expire. The least advanced goals pause only if the
remaining budget is unlikely to finish all goals: see `goals_to_run`. Amounts are billionths of a dollar.
"""

from collections.abc import Sequence
from itertools import accumulate, takewhile

from codeconvoy.schemas.budget import NANO
from codeconvoy.schemas.job.state_parts.features import GoalCosts

FIRST_GUESS = 1.5 * NANO
"""The lowest expected cost of a goal until the first goal has ended, in billionths of a dollar."""
GROWTH = 2
"""The factor from an expensive open goal's cost so far to its expected total cost."""
LEAST_REMAINING = 0.25
"""The lowest expected remaining cost of a goal, as a fraction of its cost so far."""
MARGIN = 4
"""A goal starts if the remaining budget covers this multiple of what it and the running goals need."""
FEW_GOALS = 10
"""Up to this many goals keep running without a margin, and start without one if no other goal is left.

A larger number of goals needs half of `MARGIN` to keep running.
"""
SHARE_TO_FINISH = 1 / 3
"""A goal needs this share of its cost so far to go on, so all run until 3/4 of the budget is spent."""
FIRST_RESULT = GROWTH * FIRST_GUESS
"""The money that is kept to finish one goal if none has ended. A small budget keeps half of itself."""


def expected_cost(costs: GoalCosts) -> float:
    spent = costs.open.values()
    if not costs.ended:
        return max(FIRST_GUESS, GROWTH * max(spent, default=0))
    # Cheap goals end first, so those that have already cost more count as well.
    mean = costs.ended_nano_usd / costs.ended
    dearer = [nano_usd for nano_usd in spent if nano_usd > mean]
    return (costs.ended_nano_usd + GROWTH * sum(dearer)) / (costs.ended + len(dearer))


def affordable_goals(rest: int, costs: GoalCosts, working: Sequence[int], waiting: Sequence[int]) -> int:
    """Return how many goals the remaining budget, `rest`, is likely to pay for.

    `working` holds what each running goal has cost so far, and `waiting` the same for the other goals. The
    goals get money in that order.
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


def goals_to_run(rest: int, costs: GoalCosts, working: Sequence[int], waiting: Sequence[int]) -> int:
    """Return how many goals may run now, given the remaining budget `rest`. The other goals wait or pause.

    `working` and `waiting` hold what each goal has cost so far, as for `affordable_goals`.
    """
    goals = (*working, *waiting)
    usual = costs.ended_nano_usd / costs.ended if costs.ended else FIRST_GUESS
    needs = accumulate(max(usual - spent, SHARE_TO_FINISH * spent) for spent in goals)
    covered = sum(1 for need in needs if need <= rest)
    if goals and rest < _kept_for_leader(costs, goals[0]):
        covered = min(covered, 1)
    with_margin = affordable_goals(rest, costs, working, waiting)
    # A large job that may never reach the end of its queue gains nothing from width, so it keeps the margin.
    has_queue = len(goals) > FEW_GOALS and 0 in waiting
    if has_queue and (not costs.ended or covered < len(goals)):
        return min(covered, with_margin)
    begun = len(working) + len(list(takewhile(bool, waiting)))
    return min(covered, max(begun, with_margin))


def _kept_for_leader(costs: GoalCosts, spent: int) -> float:
    """Return the money that only the most advanced goal may use, so that it finishes even if costly."""
    to_grow = (GROWTH - 1) * spent
    if not costs.ended:
        drafts = sum(costs.open.values())
        return max(to_grow, LEAST_REMAINING * drafts, min(FIRST_RESULT, drafts))
    if spent > costs.ended_nano_usd / costs.ended:
        return to_grow
    return 0
