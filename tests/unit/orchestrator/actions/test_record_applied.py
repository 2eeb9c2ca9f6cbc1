"""The record of the changes that the user's branch has received."""

import pytest

from codeconvoy.orchestrator.actions.applying.record_applied import record_applied
from codeconvoy.orchestrator.fleet.log_reader import reader_of
from codeconvoy.schemas.proposals import ChangesApplied, ProposalRecord
from tests.support.samples.git_repos import git, repository
from tests.support.worlds.daily_jobs import daily_jobs


@pytest.mark.extended
def test_a_result_is_recorded_once_and_only_after_its_merge(tmp_path):
    async def record_and_count(fleet, job):
        await record_applied(fleet, job)
        log = reader_of(fleet).of_key(fleet.topics.proposals, job.spec.workspace, ProposalRecord)
        return len([record async for _, record in log if isinstance(record.payload, ChangesApplied)])

    with daily_jobs(repository(tmp_path / "repo", {"a.txt": b"one\n"})) as jobs:
        job = jobs.end_of(jobs.submit("b.txt"))
        assert jobs.wait(record_and_count(jobs.fleet.connect(), job)) == 0
        git(jobs.repo, "merge", job.published.branch)
        assert [jobs.wait(record_and_count(jobs.fleet.connect(), job)) for _ in range(2)] == [1, 1]
