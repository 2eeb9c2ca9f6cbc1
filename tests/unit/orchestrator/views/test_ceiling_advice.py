"""A user can raise a budget, but only the operator can raise a ceiling."""

import pytest

from codeconvoy.orchestrator.ui.cli.terminal.inbox import next_rows
from codeconvoy.orchestrator.views.results.inbox import read_inbox
from codeconvoy.schemas.budget import Amounts, Ceilings
from codeconvoy.schemas.job_spec import Budget
from codeconvoy.workers.llm.provider import Origin
from codeconvoy.workers.llm.safeguards.budget_scopes import ANYTHING, refusal, scopes_of
from tests.support.samples.git_repos import repository
from tests.support.worlds.goal_jobs import goal_jobs

pytestmark = pytest.mark.extended


@pytest.mark.parametrize("budget", [2, 10])
def test_status_names_the_limit_to_raise(tmp_path, budget):
    def spend(*_):
        origin = Origin("w", "j", "t", 1, Budget(), account_usd=budget, ceilings=Ceilings(job_usd=5))
        raise refusal(scopes_of(origin, day=1)[0], Amounts(), ANYTHING, 0)

    with goal_jobs(repository(tmp_path / "shop", {"a": b"a"}), spend, "") as jobs:
        retry = f"convoy retry {jobs.run('write b').job_id[:8]}"
        rows = dict(next_rows(jobs.wait(read_inbox(jobs.fleet, jobs.repo))))
    if budget < 5:
        assert rows["next"] == f"{retry} --budget DOLLARS"
    else:
        assert "operator raise CONVOY_CEILING_JOB_USD" in rows["next"]
        assert rows["then"] == retry
