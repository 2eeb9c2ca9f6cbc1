"""A budget is not shared with tasks that only wait for a free agent, and a worker sees which goals pause."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from codeconvoy.schemas.job_spec import Budget
from codeconvoy.workers.job_projection.stored_jobs import StoredJobs
from codeconvoy.workers.llm.safeguards.budget_log import JobBudgetLog
from codeconvoy.workers.runtime.projection.job_layout import dump
from tests.support.worlds.job_world import spec
from tests.support.worlds.steered_job import SteeredJob, goal


@pytest.mark.parametrize(
    ("tasks", "parallel", "targets", "agents"),
    [(4, 0, 0, 4), (37, 0, 0, 0), (10, 10, 0, 10), (1, 0, 8, 8), (2, 0, 2, 4), (4, 0, 4, 0), (8, 8, 4, 0)],
)
def test_the_number_is_unknown_if_the_fleet_may_lack_room_for_all(tasks, parallel, targets, agents):
    jobs = AsyncMock()
    jobs.working_agents.return_value = tasks
    jobs.spec.return_value = spec(parallel=parallel)
    jobs.group.return_value = SimpleNamespace(members=[SimpleNamespace(is_working=True)] * targets)
    log = JobBudgetLog(None, None, None, jobs, None, "test")
    assert asyncio.run(log.working_agents("job", ("ann", "group") if targets else None)) == agents


def test_a_worker_reads_the_unpaid_rounds_from_the_projection():
    job = SteeredJob(goal("a"), goal("b"), budget=Budget(usd=6))
    job.spend(job["a"].task, 4)
    stored = dump(None, job.state)

    async def read(partition, names, key):
        return [stored.get(name) for name in names]

    log = JobBudgetLog(None, None, None, StoredJobs(SimpleNamespace(read=read), 1), None, "test")
    assert asyncio.run(log.unpaid_rounds(job.state.job_id)) == {job["b"].task.task_id: 1}
    assert asyncio.run(log.unpaid_rounds("unknown")) == {}
