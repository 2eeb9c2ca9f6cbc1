"""Queued submissions, on a real Kafka and Redis. No git worker runs, so jobs stay open."""

import asyncio
from dataclasses import replace

import pytest
from prometheus_client import CollectorRegistry

from codeconvoy.orchestrator.actions.cancel import cancel
from codeconvoy.orchestrator.actions.submit import submit, write_submission
from codeconvoy.orchestrator.service.job_queue import JobQueue, QueueMetrics
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import JobSpec, TaskSpec
from codeconvoy.workers.roles.bounds import JobBounds
from tests.support.processes.fleets import ProcessFleet, until
from tests.support.servers.services import erase_prefix
from tests.support.waits import WAIT_SECONDS

ROLES = '[roles.script]\nkind = "edit"\nprovider = "agent"\noptions.argv = ["true"]\n'
BOUNDS = {"CONVOY_MAX_OPEN_JOBS": "1", "CONVOY_MAX_QUEUED_JOBS": "4"}


def job_of(owner):
    return JobSpec(repository="/shop", tasks=(TaskSpec(role="script", goal="Edit"),), owner=owner)


async def queue_after_race(fleet, bounds):
    """Let two more orchestrators admit jobs at once, and return the jobs that are still queued."""
    fleet = replace(fleet, settings=replace(fleet.settings, bounds=bounds))
    racers = [JobQueue(fleet, QueueMetrics(CollectorRegistry())) for _ in range(2)]
    ends = fleet.job_log_ends(fleet.bus.reader())
    before = await fleet.jobs().queued_jobs("ann")
    async with asyncio.timeout(WAIT_SECONDS):
        # The fleet's own orchestrator may hold the lock.
        while (queued := await fleet.jobs().queued_jobs("ann", await ends.of_all())) == before:
            await asyncio.gather(*(racer.update() for racer in racers))
    return queued


def test_a_burst_waits_in_order_although_redis_is_lost(kafka, redis_url, prefix, tmp_path):
    def wait_for_start(job_id):
        processes.wait_job(job_id, lambda job: bool(job.tasks), "the job starts")

    async def fill_queue(fleet):
        queued = [await submit(fleet, job_of("ann"), key=key) for key in "abcd"]
        with pytest.raises(BadInput, match="CONVOY_MAX_QUEUED_JOBS, which is 4"):
            await submit(fleet, job_of("ann"), key="e")
        assert await submit(fleet, job_of("ann"), key="a") == queued[0]
        return queued

    with ProcessFleet(kafka, redis_url, prefix, tmp_path, roles=ROLES, environment=BOUNDS) as processes:
        processes.share("orchestrator", "projector", "detector")
        running = processes.ask(lambda fleet: write_submission(fleet, job_of("ann"), "running"))
        wait_for_start(running)
        cancelled, second, *rest = processes.ask(fill_queue)
        wait_for_start(processes.ask(lambda fleet: write_submission(fleet, job_of("bob"), "other")))
        until(lambda: processes["orchestrator"].metric("convoy_queued_jobs") == 4, "the queue is counted")
        listed, cancelling = processes.run_in_order(["jobs"], ["cancel", cancelled])
        assert listed.good().out.count("queued") == 4
        cancelling.good()
        assert not processes.ended(cancelled).tasks
        rest.append(processes.ask(lambda fleet: submit(fleet, job_of("ann"), key="e")))

        erase_prefix(redis_url, prefix)
        processes.ask(lambda fleet: cancel(fleet, running, "ann", ""))
        wait_for_start(second)
        assert processes.ask(lambda fleet: queue_after_race(fleet, JobBounds(open_jobs=2))) == rest[1:]
        assert processes.ask(lambda fleet: queue_after_race(fleet, JobBounds())) == []
