"""A higher budget continues real jobs, in a group that has come to rest."""

import dataclasses
from unittest.mock import AsyncMock

import pytest

from codeconvoy.orchestrator.client.groups import GroupSteering
from codeconvoy.orchestrator.upkeep.groups.admissions import Admissions
from codeconvoy.schemas.errors import AgentError, OverBudget
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import GroupSpec
from codeconvoy.workers.agents.contract import Edits, FileEdit
from codeconvoy.workers.llm.provider import Origin
from tests.support.samples.git_repos import repository
from tests.support.worlds.daily_jobs import daily_jobs

pytestmark = pytest.mark.extended


@pytest.fixture
def jobs(tmp_path):
    with daily_jobs(repository(tmp_path / "shop", {"a.txt": b"a"})) as found:
        yield found


def write(context):
    if context.task.goal == "broken":
        raise AgentError("it has failed")
    if (usd := Origin.of(context.task).group_usd) < 4:
        raise OverBudget("no money", group_usd=usd)
    return Edits((FileEdit("a.txt", b"done"),))


def test_each_raise_continues_the_stopped_ticket_once_and_no_failed_one(jobs):
    jobs.write = write
    redis = AsyncMock(lock=lambda *_, **__: AsyncMock(), get=AsyncMock(return_value=None))
    fleet = dataclasses.replace(jobs.fleet.connect(), redis=redis)
    steering = GroupSteering(fleet, "ann", "backlog")

    def submit(ticket, usd):
        jobs.submit("a.txt", ticket, ticket=ticket, owner="ann", group=GroupSpec(name="backlog", usd=usd))

    def settle():
        for _ in range(10):
            jobs.wait(jobs.fleet.settle())
            group = jobs.wait(steering.read())
            for job in group.members:
                if job.is_working:
                    jobs.end_of(job.job_id)
            if not jobs.wait(fleet.jobs().waiting_groups()):
                return {one.ticket: [job.status for job in one.jobs] for one in group.targets.values()}
            jobs.wait(Admissions(fleet).update())
        raise AssertionError("the group does not come to rest")

    stopped = [JobStatus.BUDGET_EXHAUSTED]
    submit("costly", 1)
    submit("broken", 1)
    assert settle()["costly"] == stopped
    jobs.wait(steering.change(usd=2))
    assert settle()["costly"] == stopped * 2
    jobs.wait(steering.restate_intake({"usd": 3}))
    assert settle()["costly"] == stopped * 3
    submit("new", 4)
    assert settle() == {
        "costly": [*stopped * 3, JobStatus.SUCCEEDED],
        "broken": [JobStatus.FAILED],
        "new": [JobStatus.SUCCEEDED],
    }
