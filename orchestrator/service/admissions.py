"""Admits the waiting jobs of groups. It runs in the git workers.

A decision is made under a lock, and from an index that has reached the end of the log. So it includes all
earlier ones, whichever worker has made them. Nothing is remembered: an admission that is lost is made again.
"""

import asyncio
import logging
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cached_property

from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.views.pull_status import ended_urls, read_group_pulls
from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import ConvoyError
from codeconvoy.schemas.job.scheduling.group import JobGroup, Limit, plan_turns
from codeconvoy.schemas.job_facts import JobAdmitted
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Producer
from codeconvoy.workers.runtime.projection.protocol import Jobs
from codeconvoy.workers.runtime.projection.stored_fields import LogEnds

SOURCE = "admissions"
BUSY_SECONDS = 0.3
IDLE_SECONDS = 2.0
LOCK_SECONDS = 30.0

logger = logging.getLogger(__name__)


class Admissions:
    """One git worker's part in the limits of groups."""

    def __init__(self, fleet: Fleet) -> None:
        self._fleet = fleet

    @cached_property
    def _jobs(self) -> Jobs:
        return self._fleet.jobs()

    @cached_property
    def _producer(self) -> Producer:
        return self._fleet.bus.producer(SOURCE)

    @cached_property
    def _ends(self) -> LogEnds:
        return self._fleet.job_log_ends(self._fleet.bus.reader())

    async def run(self) -> None:
        """Run until cancelled."""
        while True:
            is_busy = False
            with _surviving_outages(logging.DEBUG):  # the worker's engine reports these
                is_busy = await self.update()
            await asyncio.sleep(BUSY_SECONDS if is_busy else IDLE_SECONDS)

    async def update(self) -> bool:
        """Admit the jobs that have room. Return whether others may get room at any moment."""
        is_busy = False
        for owner, name in await self._jobs.waiting_groups():
            if (group := await self._jobs.group(owner, name)) is None:
                continue
            limits = set((await self._plan(group)).values())
            if None in limits:
                with _surviving_outages(logging.WARNING):
                    await self._admit(owner, name)
            is_busy = is_busy or None in limits or any(member.is_working for member in group.members)
        return is_busy

    async def _plan(self, group: JobGroup) -> dict[str, Limit | None]:
        return plan_turns(group, ended_urls(await read_group_pulls(self._jobs, group)))

    async def _admit(self, owner: str, name: str) -> None:
        key = f"{{{self._fleet.redis_prefix}:admission}}:{name}:{owner}"
        lock = self._fleet.redis.lock(key, timeout=LOCK_SECONDS, thread_local=False)
        if not await lock.acquire(blocking=False):
            return
        try:
            if group := await self._jobs.group(owner, name, await self._ends.of_all()):
                admitted = JobAdmitted(usd=group.spec.usd, rules=group.spec.rules)
                turns = await self._plan(group)
                await lock.reacquire()  # raises if the lock has expired, or was lost with Redis
                await self._producer.write(
                    [self._outgoing(job_id, admitted) for job_id, limit in turns.items() if limit is None]
                )
        finally:
            await lock.release()

    def _outgoing(self, job_id: str, admitted: JobAdmitted) -> Outgoing:
        fleet = self._fleet
        fact_id = ids.derived("admitted", job_id)
        return fleet.facts(SOURCE).outgoing(job_id, fact_id, admitted, fleet.now())


@contextmanager
def _surviving_outages(level: int) -> Iterator[None]:
    try:
        yield
    except (ConvoyError, RedisError, OSError) as error:
        logger.log(level, "admitting the jobs of groups later: %s", error)
