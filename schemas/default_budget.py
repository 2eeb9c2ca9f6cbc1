"""Gives the default budget to a job that has no budget, no group's budget and no operator's ceiling.

The fleet does that when it accepts a submission, so the budget is a part of the job's log. For a job with
`goals`, convoy.toml is read later, and its budget replaces the default.
"""

from collections.abc import Collection

from msgspec.structs import replace

from codeconvoy.schemas.budget import Ceilings, dollars
from codeconvoy.schemas.job_spec import Budget, JobSpec

DEFAULT_USD = 20.0
"""The default budget of a job, which `convoy init` also writes."""


def with_default_budget(spec: JobSpec, paid_roles: Collection[str], ceilings: Ceilings) -> JobSpec:
    """Return the job with the default budget, if it calls a model and nothing else limits its cost.

    `paid_roles` are the job's roles that call a model.
    """
    budget = spec.budget
    has_budget = budget.usd or budget.tokens or budget.seconds
    has_group_budget = spec.group is not None and spec.group.usd > 0
    if has_budget or has_group_budget or ceilings.has_any or budget.is_unlimited or not paid_roles:
        return spec
    return replace(spec, budget=replace(budget, usd=DEFAULT_USD, is_default=True))


def default_budget_notes(budget: Budget) -> tuple[str, ...]:
    """Return the notice for the user that a job has the default budget; empty if it has another."""
    if not budget.is_default:
        return ()
    return (
        f"the job has the default budget of {dollars(budget.usd)}. To change it, set `budget`; 0: no limit",
    )
