"""Adds up what a job has spent, from the model calls on the Kafka topic `jobs`.

If a job has a budget, each model call writes two facts. `CallBegun` is written before the request is sent,
and has the most that the call can cost. `CallEnded` has the real cost. Until `CallEnded` arrives, the call
counts at the estimate in `CallBegun`, which a long call raises from time to time.
"""

import math
from collections.abc import Iterable, Mapping, Sequence
from decimal import Decimal
from typing import NamedTuple

import msgspec

from codeconvoy.schemas.job_spec import Budget

NANO = 1_000_000_000
MAX_OPEN_CALLS = 1_000
"""The most open calls that are tracked for one job.

Above this limit, the oldest call counts as spent, because its process must have died.
"""
MAX_MODELS = 8
"""The most models that a ledger names."""
GRACE_SECONDS = 30
"""The seconds after its deadline in which a call may still report its cost."""


class Amounts(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """Money, tokens and time. Whole numbers, so that sums are exact."""

    nano_usd: int = 0
    """Billionths of a dollar."""
    tokens: int = 0
    """Input and output tokens, including cached ones."""
    ms: int = 0
    """Milliseconds spent in model calls."""

    def __add__(self, other: Amounts) -> Amounts:
        return Amounts(
            nano_usd=self.nano_usd + other.nano_usd,
            tokens=self.tokens + other.tokens,
            ms=self.ms + other.ms,
        )

    @property
    def usd(self) -> float:
        return self.nano_usd / NANO


class Ceilings(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """The operator's limits on spending, in dollars; 0 means none."""

    job_usd: float = 0.0
    owner_day_usd: float = 0.0
    fleet_day_usd: float = 0.0

    @property
    def has_daily(self) -> bool:
        return self.owner_day_usd > 0 or self.fleet_day_usd > 0

    @property
    def has_any(self) -> bool:
        return self.job_usd > 0 or self.has_daily

    def warnings_for(self, budget: Budget) -> tuple[str, ...]:
        """Return a warning if a job will stop before it has spent its budget."""
        if not 0 < self.job_usd < budget.usd:
            return ()
        return (
            f"the budget is {dollars(budget.usd)}, but the fleet stops each job at {dollars(self.job_usd)}. "
            "The operator can raise CONVOY_CEILING_JOB_USD",
        )


def name_group_budget(group: str) -> str:
    """Return the phrase that names a group's budget in the reason of a job.

    Don't reword the phrase: in old logs, only these words show that the group's budget has stopped a job.
    """
    return f"the budget of group {group}"


class Assumed(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A part of a model call's cost that is an estimate, because the vendor's real charge is unknown."""

    nano_usd: int
    reason: str


class OpenCall(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A call that has begun and has not ended."""

    worst: Amounts
    until: int
    """The time when the call counts as lost, in milliseconds since the epoch."""
    task_id: str = ""
    estimate: Amounts | None = None

    @property
    def cost(self) -> Amounts:
        """The call's estimate, or else its worst case.

        This amount counts until the call ends, or permanently if the call's worker has died.
        """
        if self.estimate is None:
            return self.worst
        return self.estimate


class Ledger(msgspec.Struct, frozen=True, kw_only=True):
    """What a job has spent. Mappings are never changed in place."""

    spent: Amounts = Amounts()
    """The cost of the calls that have ended."""
    open: Mapping[str, OpenCall] = {}
    """The open calls by id, oldest first."""
    calls: int = 0
    """The number of calls that have begun."""
    assumed: Mapping[str, int] = {}
    """The billionths of a dollar in `spent` that are assumed, by reason."""
    models: tuple[str, ...] = ()
    """The models that agents with a subscription have called."""

    @property
    def total(self) -> Amounts:
        """The job's cost with the estimates of the open calls."""
        return total(self.spent, (call.cost for call in self.open.values()))

    def shown(self, *, has_ended: bool) -> Amounts:
        """Return the cost that screens and JSON report. Budgets count `total`.

        An estimate can be a hundred times a call's cost, so it is left out while the job runs. A call that
        is still open after the job has ended may never report its cost.
        """
        return self.total if has_ended else self.spent


def total(first: Amounts, rest: Iterable[Amounts]) -> Amounts:
    for amounts in rest:
        first = first + amounts
    return first


def combined(ledgers: Sequence[Ledger]) -> Ledger:
    """Return one ledger for the calls of several jobs."""
    return Ledger(
        spent=total(Amounts(), (ledger.spent for ledger in ledgers)),
        calls=sum(ledger.calls for ledger in ledgers),
        open={call_id: call for ledger in ledgers for call_id, call in ledger.open.items()},
    )


def began(
    ledger: Ledger,
    call_id: str,
    worst: Amounts,
    timestamp: int,
    task_id: str = "",
    estimate: Amounts | None = None,
) -> Ledger:
    """Return the ledger with a model call added as open, or with the raised estimate of an open call."""
    if (call := ledger.open.get(call_id)) is not None:
        if estimate is None or estimate.ms < call.cost.ms:
            return ledger
        call = msgspec.structs.replace(call, estimate=estimate)
        return msgspec.structs.replace(ledger, open={**ledger.open, call_id: call})
    until = timestamp + worst.ms + 1000 * GRACE_SECONDS
    call = OpenCall(worst=worst, until=until, task_id=task_id, estimate=estimate)
    open_calls = {**ledger.open, call_id: call}
    spent = ledger.spent
    if len(open_calls) > MAX_OPEN_CALLS:
        spent += open_calls.pop(next(iter(open_calls))).cost
    return msgspec.structs.replace(ledger, spent=spent, open=open_calls, calls=ledger.calls + 1)


def ended(
    ledger: Ledger, call_id: str, spent: Amounts, assumed: Iterable[Assumed] = (), model: str = ""
) -> Ledger:
    """Return the ledger with an open model call replaced by its real cost, `spent`.

    If the call is not open, it has been counted already, and the ledger stays the same.
    """
    if call_id not in ledger.open:
        return ledger
    rest = {name: call for name, call in ledger.open.items() if name != call_id}
    by_reason = dict(ledger.assumed)
    for assumption in assumed:
        by_reason[assumption.reason] = by_reason.get(assumption.reason, 0) + assumption.nano_usd
    models = ledger.models
    if model and model not in models and len(models) < MAX_MODELS:
        models += (model,)
    return Ledger(spent=ledger.spent + spent, open=rest, calls=ledger.calls, assumed=by_reason, models=models)


def has_cap(budget: Budget) -> bool:
    return budget.usd > 0 or budget.tokens > 0 or budget.seconds > 0 or budget.task_usd > 0


def limits_money(budget: Budget) -> bool:
    """Return whether a budget limits dollars, for the job or for each task, and so needs model prices."""
    return budget.usd > 0 or budget.task_usd > 0


def exceeds(amounts: Amounts, budget: Budget) -> bool:
    cap = cap_of(budget)
    return 0 < cap.nano_usd < amounts.nano_usd or 0 < cap.tokens < amounts.tokens or 0 < cap.ms < amounts.ms


def used_share(amounts: Amounts, budget: Budget) -> float:
    """Return the largest share of any cap that is used; 1.0 is the whole cap."""
    cap = cap_of(budget)
    pairs = (amounts.nano_usd, cap.nano_usd), (amounts.tokens, cap.tokens), (amounts.ms, cap.ms)
    return max((used / most for used, most in pairs if most), default=0.0)


def cap_of(budget: Budget) -> Amounts:
    """Convert a budget to amounts, in which 0 is no cap. A tiny cap in dollars never rounds to 0."""
    nano = max(1, math.floor(budget.usd * NANO)) if 0 < budget.usd < math.inf else 0
    return Amounts(nano_usd=nano, tokens=max(0, budget.tokens), ms=1000 * max(0, budget.seconds))


def of_budget(amounts: Amounts, budget: Budget) -> str:
    """Format the use of each cap, such as `$1.20 of $5.00, 300 of 1,000 tokens`."""
    return ", ".join(map(str, cap_uses(amounts, budget)))


class CapUse(NamedTuple):
    """The formatted use of one cap of a budget."""

    amount: str
    limit: str = ""

    def __str__(self) -> str:
        if self.limit:
            return f"{self.amount} of {self.limit}"
        return self.amount


def cap_uses(amounts: Amounts, budget: Budget) -> list[CapUse]:
    uses = []
    if budget.usd or budget.task_usd:
        cap_text = dollars(budget.usd) if budget.usd else ""
        uses.append(CapUse(dollars(amounts.usd), cap_text))
    if budget.tokens:
        uses.append(CapUse(f"{amounts.tokens:,}", f"{budget.tokens:,} tokens"))
    if budget.seconds:
        uses.append(CapUse(f"{amounts.ms / 1000:,.1f}", f"{budget.seconds:,} model seconds"))
    return uses


def dollars(usd: float) -> str:
    """Format money in whole cents, as $1.20. Less than a cent is not rounded to zero: $0.00042."""
    if 0 < usd < 0.01:
        return f"${Decimal(f'{usd:.2g}'):f}"
    return f"${usd:,.2f}"


def precise_dollars(usd: float) -> str:
    """Format money with at least three digits, for reasons that old logs must keep."""
    if usd >= 1 or round(usd, 2) == usd:
        return f"${usd:,.2f}"
    return f"${usd:.3g}"
