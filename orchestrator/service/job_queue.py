"""Starts each owner's queued jobs, the oldest first, as that owner's open jobs end.

The queue has no store of its own: a queued job is on the `jobs` topic, and waits there for a `JobAdmitted`.
That fact is written under the owner's lock, after the projection has reached the end of the topic. The
process keeps no state, so an admission that is lost is made again.
"""

import asyncio
import logging
from collections.abc import Sequence

from prometheus_client import CollectorRegistry, Gauge
from redis.asyncio.lock import Lock
from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.fleet import Fleet, JobLogClient
from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import ConvoyError
from codeconvoy.schemas.job_facts import JobAdmitted

SOURCE = "queue"
POLL_SECONDS = 1.0
UNUSED_POLL_SECONDS = 30.0
"""The interval without CONVOY_MAX_QUEUED_JOBS. Jobs may be left from a time when that was set."""
LOCK_SECONDS = 30.0

logger = logging.getLogger(__name__)


def admission_lock(fleet: Fleet, owner: str) -> Lock:
    """Return the Redis lock that must be held to start any of an owner's waiting jobs.

    The owner's queue and groups share the lock, since their jobs count against one limit of open jobs.
    """
    key = f"{{{fleet.redis_prefix}:admission}}:{owner}"
    return fleet.redis.lock(key, timeout=LOCK_SECONDS, thread_local=False)


class QueueMetrics:
    """The Prometheus gauge `convoy_queued_jobs`: the jobs that wait behind their owner's open jobs.

    Every orchestrator reports the figure of the whole fleet, so take their maximum, and not their sum.
    """

    def __init__(self, registry: CollectorRegistry) -> None:
        text = "Jobs of the whole fleet that are queued behind their owner's open jobs"
        self.jobs = Gauge("convoy_queued_jobs", text, registry=registry)


class JobQueue(JobLogClient):
    """The orchestrator's loop that starts queued jobs once their owner is below CONVOY_MAX_OPEN_JOBS."""

    def __init__(self, fleet: Fleet, metrics: QueueMetrics) -> None:
        super().__init__(fleet, SOURCE)
        self._bounds = fleet.settings.bounds
        self._metrics = metrics

    async def run(self) -> None:
        """Start queued jobs at intervals, until cancelled."""
        has_jobs = False
        while True:
            await asyncio.sleep(POLL_SECONDS if has_jobs or self._bounds.queued_jobs else UNUSED_POLL_SECONDS)
            try:
                has_jobs = await self.update()
            except (ConvoyError, RedisError, OSError) as error:
                level = logging.WARNING if has_jobs else logging.DEBUG
                logger.log(level, "starting queued jobs later: %s", error)

    async def update(self) -> bool:
        """Start the jobs for which there is room. Return whether any job was queued."""
        lengths = await self._jobs.queue_lengths()
        self._metrics.jobs.set(sum(lengths.values()))
        for owner in lengths:
            if self._bounds.has_room(await self._jobs.open_jobs(owner)):
                await self._advance(owner)
        return bool(lengths)

    async def _advance(self, owner: str) -> None:
        lock = admission_lock(self._fleet, owner)
        if not await lock.acquire(blocking=False):
            return
        try:
            queued = await self._jobs.queued_jobs(owner, await self._ends.of_all())
            due = self._bounds.fitting(queued, await self._jobs.open_jobs(owner))
            await lock.reacquire()  # raises if the lock has expired, or was lost with Redis
            await self._admit(due)
        finally:
            await lock.release()

    async def _admit(self, job_ids: Sequence[str]) -> None:
        facts = self._fleet.facts(SOURCE)
        now = self._fleet.now()
        await self._producer.write(
            [
                facts.outgoing(job_id, ids.derived("admitted", job_id), JobAdmitted(), now)
                for job_id in job_ids
            ]
        )
