"""The git workers' loop that polls for groups with work to do, and starts or admits their next jobs."""

import asyncio
import logging
import uuid
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass
from functools import cached_property
from typing import override

from msgspec.structs import replace
from redis.asyncio.lock import Lock
from redis.exceptions import RedisError

from codeconvoy.orchestrator.actions.groups.next_job import NextJob, read_spec, read_wanted
from codeconvoy.orchestrator.fleet.fleet import Fleet, JobLogClient
from codeconvoy.orchestrator.fleet.pools import current_pool
from codeconvoy.orchestrator.job_file.pull_request_checks import check_ci_allowed
from codeconvoy.orchestrator.service.job_queue import admission_lock
from codeconvoy.orchestrator.service.submissions import submitted_job
from codeconvoy.orchestrator.upkeep.groups.advancing import AddressedFact, GroupFleet, advance_group
from codeconvoy.orchestrator.views.groups.group import reached_bound_key
from codeconvoy.orchestrator.views.pull_requests.pull_status import read_group_pulls
from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import BadInput, ConvoyError, TooLarge, Unencodable
from codeconvoy.schemas.group.command import ci_of
from codeconvoy.schemas.group.record import GroupTarget, JobGroup
from codeconvoy.schemas.job_facts import JobAdmitted, JobSubmitted, Submission
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.parts.group_records import StartCause
from codeconvoy.schemas.pull_request.record import PullRecord
from codeconvoy.workers.job_projection.protocol import Jobs
from codeconvoy.workers.runtime.bus.protocol import Producer
from codeconvoy.workers.runtime.projection.stored_fields import LogEnds

SOURCE = "admissions"
BUSY_SECONDS = 0.3
IDLE_SECONDS = 2.0
NOTICE_SECONDS = 5

logger = logging.getLogger(__name__)


class Admissions(JobLogClient):
    """A git worker's loop that starts, admits and cancels the jobs of all groups that have work to do."""

    def __init__(self, fleet: Fleet) -> None:
        super().__init__(fleet, SOURCE)

    async def run(self) -> None:
        """Advance the groups every 2 seconds, or more often while one is busy, until cancelled."""
        while True:
            is_busy = False
            with _surviving_outages(logging.DEBUG):  # the worker's engine reports these
                is_busy = await self.update()
            await asyncio.sleep(BUSY_SECONDS if is_busy else IDLE_SECONDS)

    async def update(self) -> bool:
        """Advance each waiting group once. Return whether one is still busy, and needs another look soon."""
        is_busy = False
        for owner, name in await self._jobs.waiting_groups():
            group = _LoggedGroup(self._fleet, self._jobs, self._producer, self._ends, owner, name)
            with _surviving_outages(logging.WARNING):
                is_busy = await advance_group(group) or is_busy
        return is_busy


@dataclass(frozen=True)
class _LoggedGroup(GroupFleet):
    """Implements `GroupFleet` for one group, with the fleet's `jobs` topic and its projection in Redis."""

    fleet: Fleet
    jobs: Jobs
    producer: Producer
    ends: LogEnds
    owner: str
    name: str

    @cached_property
    def _lock(self) -> Lock:
        return admission_lock(self.fleet, self.owner)

    @override
    async def read(self, *, is_current: bool) -> tuple[JobGroup, Mapping[str, PullRecord]] | None:
        ends = await self.ends.of_all() if is_current else ()
        if (group := await self.jobs.group(self.owner, self.name, ends)) is None:
            return None
        return group, await read_group_pulls(self.jobs, group)

    @override
    @asynccontextmanager
    async def locked(self) -> AsyncIterator[bool]:
        has_lock = await self._lock.acquire(blocking=False)
        try:
            yield has_lock
        finally:
            if has_lock:
                await self._lock.release()

    @override
    async def spec(self, job_id: str) -> JobSpec:
        return await read_spec(self.jobs, job_id)

    @override
    async def wanted(self, target: GroupTarget) -> JobSpec:
        return await read_wanted(self.jobs, target)

    @override
    async def write(self, facts: Sequence[AddressedFact]) -> None:
        if most := self.fleet.settings.bounds.open_jobs:
            # An admission that is left out is planned again, like one that was lost.
            room = max(0, most - len(await self.jobs.open_jobs(self.owner)))
            admissions = [(job_id, fact) for job_id, fact in facts if isinstance(fact, JobAdmitted)]
            facts = [fact for fact in facts if fact not in admissions[room:]]
            if admissions[room:]:
                await self.fleet.redis.set(reached_bound_key(self.fleet, self.owner), most, ex=NOTICE_SECONDS)
        await self._lock.reacquire()  # raises if the lock has expired, or was lost with Redis
        await self._append(facts, self.fleet.now())

    @override
    async def start(self, group: JobGroup, target: GroupTarget, cause: StartCause) -> bool:
        await self._lock.reacquire()
        settings = self.fleet.settings
        settings.bounds.places.check_repository((await self.spec(target.latest.job_id)).repository)
        next_job = NextJob(self.fleet, group, target)
        if (spec := await next_job.plan(cause)) is None:
            return False
        check_ci_allowed(ci_of(spec), allows_ci=settings.allow_ci)
        key = next_job.key_of(spec).encode()
        job_id = ids.job_id(key, 0, 0)
        now = max(self.fleet.now(), target.latest.submitted_at + 1)  # this clock may be behind
        pool = await current_pool(self.fleet, spec.repository)
        submitted = submitted_job(job_id, spec, Submission(key=key), now, pool).payload
        assert isinstance(submitted, JobSubmitted), "it is a job's first fact"
        try:
            await self._append([(job_id, replace(submitted, cause=cause, version=target.wanted.number))], now)
        except (TooLarge, Unencodable) as error:
            raise BadInput("job", f"it does not fit into a record: {error}", "Shorten the goal") from error
        return True

    async def _append(self, facts: Sequence[AddressedFact], now: int) -> None:
        writer = self.fleet.facts(SOURCE)
        await self.producer.write(
            [writer.outgoing(job_id, uuid.uuid4().hex, fact, now) for job_id, fact in facts]
        )


@contextmanager
def _surviving_outages(level: int) -> Iterator[None]:
    try:
        yield
    except (ConvoyError, RedisError, OSError) as error:
        logger.log(level, "advancing groups later: %s", error)
