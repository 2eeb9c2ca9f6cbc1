"""Needs and priorities in a fleet in memory: in the workers, in a retry, and in the audit."""

import asyncio

from codeconvoy.orchestrator.actions.continuing.retry import plan_retry
from codeconvoy.orchestrator.admin.audit.audit import Sources, audit
from codeconvoy.orchestrator.admin.audit.report import Check
from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import JobSpec, TaskSpec
from codeconvoy.schemas.topics import PRIORITY_HEADER
from codeconvoy.workers.runtime.bus.protocol import TopicPartition
from tests.support.samples.git_repos import repository
from tests.support.waits import WAIT_SECONDS
from tests.support.worlds.job_world import EDITS_ONLY
from tests.support.worlds.memory_fleet import CODEC, MemoryFleet, replacing


def run_chain(tmp_path, then):
    """Run the tasks a to d, each needing the one before. In the first job, b fails."""
    repo = repository(tmp_path / "repo", dict.fromkeys("abcd", b"one\n"))
    edited = []
    needs = {"d": ("c",), "c": ("b",), "b": ("a",), "a": ()}
    tasks = tuple(TaskSpec(role="author", path=n, id=n, needs=needs[n], priority=7) for n in needs)
    job = JobSpec(repository=str(repo), workspace="w", goal="Count", tasks=tasks, pipeline=EDITS_ONLY)

    def edit(context):
        if (context.task.job_id, context.task.path) == ("first", "b"):
            raise AgentError("crashed")
        edited.append(context.task.path)
        return replacing(b"one", b"1")(context)

    async def run():
        fleet = MemoryFleet({"author": edit}, tmp_path / "cache")
        async with asyncio.timeout(WAIT_SECONDS):
            async with fleet.running():
                await then(fleet, await fleet.do("first", job))
            sources = Sources(
                fleet.bus.another(), CODEC, fleet.topics, fleet.store, fleet.workspaces(), fleet.cache, 0
            )
            return edited, await audit(sources)

    return asyncio.run(run())


def test_a_retry_keeps_the_order_and_the_priorities(tmp_path):
    async def retry(fleet, first):
        assert "1 of 4 files done, 2 skipped" in first.reason
        assert (await fleet.do("second", await plan_retry(fleet, first))).status is JobStatus.SUCCEEDED
        queues = [TopicPartition(fleet.topics.tasks("author"), n) for n in range(fleet.topics.partitions)]
        records = [one for at in queues for one in await fleet.bus.reader().read(at, 0, 100, 0.01)]
        assert {one.headers[PRIORITY_HEADER] for one in records} == {b"7"}

    edited, report = run_chain(tmp_path, retry)
    assert edited == list("abcd")
    assert report.found[Check.ORDER] == 0


def test_the_audit_finds_a_task_that_started_without_its_need(tmp_path, monkeypatch):
    monkeypatch.setattr("codeconvoy.schemas.job.scheduling.needs.unmet_needs", lambda job, state: ())
    _, report = run_chain(tmp_path, lambda fleet, first: asyncio.sleep(0))
    (found,) = (one for one in report.kept if one.check is Check.ORDER)
    assert "started before 'b' had landed" in found.what
