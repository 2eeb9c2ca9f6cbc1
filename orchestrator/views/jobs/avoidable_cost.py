"""Computes the part of a job's cost that could be avoided, and advises how.

That part is the agents' further turns, as after a conflict or a failed check, and the prompt caches that
expired while agents waited.
"""

from collections.abc import Collection

from codeconvoy.schemas.budget import NANO, dollars
from codeconvoy.schemas.parts.paid_turns import TurnCosts, TurnReason

MUCH_SHARE = 0.2
MUCH_USD = 0.25
"""Two runs of one job differ by a tenth, so a smaller share is noise. A few cents are not worth a line."""
_TURN_REMEDIES = {
    TurnReason.CONFLICT: "Mostly after conflicts: give the work on the same code to one goal",
    TurnReason.CONFIRMATION: "Mostly after merges: give the work on the same code to one goal",
    TurnReason.CHECK: "Mostly after failed checks: add what they demand to your agent's instructions",
    TurnReason.REVIEW: "Mostly after reviews: add what they demand to your agent's instructions",
    TurnReason.OBJECTION: "Mostly after refused edits: add the project's rules to your agent's instructions",
    TurnReason.RESTART: "Mostly after stops: raise a tight --budget, and run `convoy doctor`",
}
"""The reasons of further turns. A first turn, a helper's, and one that the user asks for are needed."""
_CACHE_REMEDY = "Make the check quicker"
_CLAUDE_CACHE_REMEDY = f'{_CACHE_REMEDY}, or set "promptCacheTtl": "1h" in Claude Code\'s settings'


def further_turns_usd(costs: TurnCosts) -> float:
    """Return the dollars spent on further turns of agents, as after conflicts or failed checks.

    The cost of expired prompt caches is left out, so that `expired_caches_usd` can be added.
    """
    return sum(_cost_if_cached(costs, reason) for reason in _TURN_REMEDIES) / NANO


def expired_caches_usd(costs: TurnCosts) -> float:
    return sum(costs.expired_caches.values()) / NANO


def avoidable_line(costs: TurnCosts, total_usd: float, roles: Collection[str] = ()) -> str:
    """Describe what further turns and expired prompt caches have cost, with one remedy.

    The remedy is for the largest part. The line is empty if the cost is below `MUCH_USD`, or below
    `MUCH_SHARE` of `total_usd`.
    """
    turns = further_turns_usd(costs)
    caches = expired_caches_usd(costs)
    if turns + caches < max(MUCH_USD, MUCH_SHARE * total_usd):
        return ""
    remedy = _CLAUDE_CACHE_REMEDY if "claude-code" in roles else _CACHE_REMEDY
    if turns > caches:
        remedy = _TURN_REMEDIES[max(_TURN_REMEDIES, key=lambda reason: _cost_if_cached(costs, reason))]
    parts = {"caches that expired during waits": caches, "further turns": turns}
    amounts = ", ".join(f"{dollars(usd)} for {name}" for name, usd in parts.items() if usd)
    return f"{amounts}. {remedy}"


def _cost_if_cached(costs: TurnCosts, reason: TurnReason) -> int:
    return max(0, costs.calls.get(reason, 0) - costs.expired_caches.get(reason, 0))
