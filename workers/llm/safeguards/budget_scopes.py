"""Lists the budgets and ceilings, called scopes, that a model call counts against.

They are its account, its job, its group, its owner's day, and the fleet's day. A call needs room in each of
them. An account is a job with all its retries, follow-ups and updates. Days are those of UTC, and a call
counts for the day on which it was admitted.
"""

import math
from dataclasses import dataclass
from datetime import UTC, datetime

from codeconvoy.schemas.budget import (
    Amounts,
    Ceilings,
    dollars,
    exceeds,
    has_cap,
    name_group_budget,
    of_budget,
)
from codeconvoy.schemas.errors import CeilingReached, OverBudget
from codeconvoy.schemas.job_spec import Budget
from codeconvoy.workers.llm.provider import Origin

DAY_MS = 86_400_000
ANYTHING = Amounts(nano_usd=1, tokens=1, ms=1)
"""The smallest possible need, which is used for an agent whose calls can't be reserved."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Scope:
    """A spending limit for model calls: that of a job, a job with its retries, a group, or a day."""

    name: str
    """The key of the scope's state and ledger."""
    budget: Budget
    title: str
    remedy: str
    day: int | None = None
    """The day, counted from the epoch, if the scope ends at midnight."""
    group: tuple[str, str] | None = None
    """The owner and the name, if the scope is a group."""
    account: str = ""
    """The first job, if the scope is an account."""
    ceiling: str = ""
    """The operator's setting, if the cap is a ceiling. No budget lifts that."""

    def over_budget(self, state: str) -> OverBudget:
        group_usd = self.budget.usd if self.group else 0.0
        return OverBudget(
            f"{self.title} is {state}. {self.remedy}", ceiling=self.ceiling, group_usd=group_usd
        )


def day_of(timestamp: int) -> int:
    return timestamp // DAY_MS


def day_name(day: int, owner: str | None = None) -> str:
    """Return the key under which a day's spending is counted: for one owner, or the fleet if `owner` is None.

    All jobs without an owner share the empty string as their owner.
    """
    if owner is None:
        return f"fleet:{day}"
    return f"owner:{day}:{owner}"


def group_name(owner: str, group: str) -> str:
    return f"group:{group}:{owner}"


def scopes_of(origin: Origin, day: int) -> list[Scope]:
    """Return the budgets and ceilings that limit a model call, in the order in which they are checked.

    The daily ceilings come last: a task should not wait for midnight if another limit refuses it anyway.
    """
    days = day_scopes(origin.ceilings, origin.owner, day)
    scopes = (_account_scope(origin), _job_scope(origin), _group_scope(origin), *days)
    return [scope for scope in scopes if has_cap(scope.budget)]


def day_scopes(ceilings: Ceilings, owner: str, day: int) -> list[Scope]:
    whose = f"owner {owner!r}" if owner else "jobs without an owner"
    entries = (
        (day_name(day, owner), ceilings.owner_day_usd, whose, "CONVOY_CEILING_OWNER_DAY_USD"),
        (day_name(day), ceilings.fleet_day_usd, "the fleet", "CONVOY_CEILING_FLEET_DAY_USD"),
    )
    return [
        Scope(
            name=name,
            budget=Budget(usd=usd),
            title=f"the daily ceiling of {dollars(usd)} for {subject}",
            remedy=f"The operator can raise {setting}",
            ceiling=setting,
            day=day,
        )
        for name, usd, subject, setting in entries
        if usd
    ]


def _group_scope(origin: Origin) -> Scope:
    return Scope(
        name=group_name(origin.owner, origin.group),
        budget=Budget(usd=origin.group_usd),
        title=name_group_budget(origin.group),
        remedy=f"Raise it: convoy retry {origin.group} --budget DOLLARS",
        group=(origin.owner, origin.group),
    )


def _job_scope(origin: Origin) -> Scope:
    remedy = "Raise it"
    if origin.budget.usd:
        remedy += f": convoy retry {origin.job_id[:8]} --budget DOLLARS"
    title = "the default budget" if origin.budget.is_default else "the budget"
    return Scope(name=origin.job_id, budget=origin.budget, title=title, remedy=remedy)


def _account_scope(origin: Origin) -> Scope:
    """Return the ceiling for a job, or the budget that the jobs of its account share if that is less."""
    usd = origin.ceilings.job_usd
    title = f"the ceiling of {dollars(usd)} for a job with its retries and follow-ups"
    ceiling = "CONVOY_CEILING_JOB_USD"
    remedy = f"The operator can raise {ceiling}"
    if 0 < origin.account_usd < (usd or math.inf):
        usd = origin.account_usd
        ceiling = ""
        title = "the budget of the job with its retries and follow-ups"
        remedy = f"Allow more: convoy retry {origin.job_id[:8]} --budget DOLLARS"
    account = origin.account or origin.job_id
    name = f"{account}:account"  # `convoy forget` erases the states whose names begin with a job's id
    return Scope(
        name=name, budget=Budget(usd=usd), title=title, remedy=remedy, account=account, ceiling=ceiling
    )


def ceiling_reached(scope: Scope, now: int) -> CeilingReached:
    """Return the error that pauses a task until midnight UTC, because a daily ceiling is reached.

    `now` is in milliseconds since the epoch.
    """
    assert scope.day is not None, "only a day ends"
    midnight = (scope.day + 1) * DAY_MS
    until = datetime.fromtimestamp(midnight / 1000, UTC)
    reason = f"waiting until {until:%Y-%m-%d %H:%M} UTC: {scope.title} does not cover another call"
    return CeilingReached(reason, scope.remedy, max(1.0, (midnight - now) / 1000))


def fits_another_day(scope: Scope, need: Amounts) -> bool:
    return scope.day is not None and not exceeds(need, scope.budget)


def refusal(scope: Scope, spent: Amounts, need: Amounts, now: int) -> OverBudget | CeilingReached:
    """Return the error for a model call that needs more than is left of a budget or ceiling.

    It is `CeilingReached` if the call fits into the next day's ceiling, and otherwise `OverBudget`.
    """
    if fits_another_day(scope, need):
        return ceiling_reached(scope, now)
    caps = scope.budget
    if need == ANYTHING:
        return scope.over_budget(f"used up: {of_budget(spent, caps)} spent")
    state = "used up" if spent.tokens and scope.day is None else "too small"
    next_one = (
        *((dollars(need.usd),) if caps.usd else ()),
        *((f"{need.tokens:,} tokens",) if caps.tokens else ()),
        *((f"{need.ms / 1000:,.0f} s",) if caps.seconds else ()),
    )
    return scope.over_budget(
        f"{state}: {of_budget(spent, caps)} spent, and the next call may cost up to {', '.join(next_one)}"
    )
