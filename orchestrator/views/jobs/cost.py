"""Puts the cost of jobs and model calls into words. `schemas/job/cost.py` computes that cost."""

from collections.abc import Iterable

from codeconvoy.orchestrator.fleet.wording import counted
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.schemas.budget import NANO, CapUse, cap_uses, dollars, limits_money
from codeconvoy.schemas.events import Usage
from codeconvoy.schemas.job.cost import has_ledger
from codeconvoy.schemas.job.state import JobState


def total_usd(views: Iterable[JobView]) -> float:
    return sum(view.usd for view in views)


def total_seconds(views: Iterable[JobView], now: int) -> float:
    """Return the seconds in which at least one of the jobs was open. `now` is in milliseconds."""
    total = 0.0
    counted_until = 0.0
    for view in sorted(views, key=lambda view: view.job.submitted_at):
        seconds = view.elapsed_seconds(now)
        end = view.job.submitted_at + 1000 * seconds
        total += min(seconds, max(0.0, end - counted_until) / 1000)
        counted_until = max(counted_until, end)
    return total


def budget_parts(job: JobState) -> list[CapUse | str]:
    """Return phrases on how much of its budget a job has spent; none if it has no budget.

    Further phrases name the cost that is only assumed, as for model calls that were unfinished when the job
    ended.
    """
    if job.spec is None or not has_ledger(job):
        return []
    ledger = job.ledger
    parts: list[CapUse | str] = [*cap_uses(ledger.spent, job.spec.budget)]
    if ledger.spent.nano_usd and not limits_money(job.spec.budget):
        parts.append(dollars(ledger.spent.usd))
    if assumed := sum(ledger.assumed.values()):
        parts.append(f"{dollars(assumed / NANO)} of it assumed")
    if ledger.open and job.ended:
        open_usd = (ledger.total.nano_usd - ledger.spent.nano_usd) / NANO
        amount = dollars(open_usd) if open_usd else "more"
        parts.append(f"{amount} assumed for {counted(len(ledger.open), 'unfinished call')}")
    return parts


def cost_line(view: JobView) -> str:
    """Describe what a job has cost, for its summary; empty if it has no budget and no cost."""
    if line := ", ".join(map(str, budget_parts(view.job))):
        return f"{line}, in {counted(view.job.ledger.calls, 'call')}"
    if usd := view.usd:
        return f"{dollars(usd)}, without a budget"
    return ""


def spending(view: JobView) -> str:
    """Describe what a job has spent so far, such as `$3.76 of $20.00`; empty if nothing is known."""
    job = view.job
    if job.spec and job.spec.budget.usd:
        return f"{dollars(view.usd)} of {dollars(job.spec.budget.usd)}"
    return ", ".join(map(str, budget_parts(job))) or (dollars(view.usd) if view.usd else "")


def cost_of(usage: Usage) -> str:
    """Describe the cost of a call: only in tokens if it was free, or its price is unknown."""
    money = f"${usage.cost_usd:.4f}, " if usage.cost_usd else ""
    return f"{money}{usage.tokens_in} tokens in ({usage.tokens_cached} cached), {usage.tokens_out} out"
