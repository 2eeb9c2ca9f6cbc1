"""Which cap applies to a job."""

import pytest

from codeconvoy.schemas.budget import NANO, Ceilings
from codeconvoy.schemas.job_spec import Budget
from codeconvoy.workers.llm.provider import Origin
from codeconvoy.workers.llm.safeguards.budget_scopes import scopes_of


@pytest.mark.parametrize(
    ("own", "earlier", "cap", "remedy"),
    [
        (0, 0, 5, "CONVOY_CEILING_JOB_USD"),
        (1_000, 0, 5, "CONVOY_CEILING_JOB_USD"),
        (2, 0, 2, "--budget"),
        (2, 4, 1, "CONVOY_CEILING_JOB_USD"),
        (1_000, 5, 1 / NANO, "CONVOY_CEILING_JOB_USD"),
        (0, 6, 1 / NANO, "CONVOY_CEILING_JOB_USD"),
    ],
)
def test_neither_a_budget_nor_a_retry_lifts_the_ceiling_of_a_job(own, earlier, cap, remedy):
    origin = Origin(
        "w", "j", "t", 1, Budget(usd=own, tokens=9), earlier_usd=earlier, ceilings=Ceilings(job_usd=5)
    )
    (scope,) = scopes_of(origin, day=1)
    assert scope.budget == Budget(usd=cap, tokens=9)
    assert remedy in scope.remedy
