"""Which caps apply to a job."""

import pytest

from codeconvoy.schemas.budget import Ceilings
from codeconvoy.schemas.job_spec import Budget
from codeconvoy.workers.llm.provider import Origin
from codeconvoy.workers.llm.safeguards.budget_scopes import scopes_of


@pytest.mark.parametrize(
    ("ceiling", "shared", "cap", "remedy"),
    [
        (5, 0, 5, "CONVOY_CEILING_JOB_USD"),
        (5, 1_000, 5, "CONVOY_CEILING_JOB_USD"),
        (5, 2, 2, "--budget"),
        (0, 2, 2, "--budget"),
    ],
)
@pytest.mark.parametrize("own", [0, 2, 1_000])
def test_no_budget_lifts_the_ceiling_of_a_job(own, ceiling, shared, cap, remedy):
    budget = Budget(usd=own, tokens=9)
    origin = Origin(
        "w", "j", "t", 1, budget, account="first", account_usd=shared, ceilings=Ceilings(job_usd=ceiling)
    )
    account, job = scopes_of(origin, day=1)
    assert (account.account, account.budget, job.budget) == ("first", Budget(usd=cap), budget)
    assert remedy in account.remedy
    assert ("--budget" in job.remedy) == bool(own)


@pytest.mark.parametrize(("shared", "setting"), [(0.5, ""), (5, "CONVOY_CEILING_JOB_USD")])
def test_a_refusal_names_the_ceiling_unless_a_higher_budget_would_help(shared, setting):
    [account] = scopes_of(Origin("w", "j", "t", 1, account_usd=shared, ceilings=Ceilings(job_usd=5)), day=1)
    assert account.over_budget("used up").ceiling == setting
    assert ("$5.00" in account.title) == bool(setting)


def test_owners_share_only_the_fleets_day():
    ceilings = Ceilings(owner_day_usd=1, fleet_day_usd=2)
    ann, nobody = (
        scopes_of(Origin("w", "j", "t", 1, owner=owner, ceilings=ceilings), 1) for owner in ("ann", "")
    )
    assert [one.name == other.name for one, other in zip(ann, nobody, strict=True)] == [False, True]
    assert "ann" in ann[0].title
