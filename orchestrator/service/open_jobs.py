"""Counts each owner's open jobs, so that submissions beyond CONVOY_MAX_OPEN_JOBS are queued or refused.

Before each batch of submissions, the counts are read from an index that has reached the end of `jobs`. They
therefore include all earlier batches, and only the jobs of this batch are counted in memory.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import NamedTuple

from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.life_cycle.submission_replies import has_free_key
from codeconvoy.schemas.job.steering.follow_up import follow_up_key
from codeconvoy.schemas.job.steering.task_commands import takes_messages
from codeconvoy.schemas.job_facts import CommandSubmitted, JobFact, JobSubmitted, MessageSent
from codeconvoy.workers.job_projection.protocol import Jobs
from codeconvoy.workers.roles.bounds import JobBounds
from codeconvoy.workers.runtime.projection import job_index


class _NewJob(NamedTuple):
    job_id: str
    owner: str
    sent_at: int
    """The timestamp of its submission, which orders the records of different partitions."""
    offset: int


class _OwnerJobs(NamedTuple):
    open: set[str]
    queued: set[str]

    def add(self, job_id: str, bounds: JobBounds) -> None:
        """Count a new job if there is room for it. It never overtakes a queued one."""
        if job_id in self.open:
            return
        if bounds.has_room(self.open) and not self.queued:
            self.open.add(job_id)
        elif len(self.queued) < bounds.queued_jobs:
            self.queued.add(job_id)


class OpenJobs:
    """Counts each owner's open and queued jobs, to decide whether a new one starts, waits or is refused."""

    def __init__(self, bounds: JobBounds, jobs: Jobs, ends: Callable[[], Awaitable[Sequence[int]]]) -> None:
        """`ends` reads the end offsets of `jobs`."""
        self._bounds = bounds
        self._jobs = jobs
        self._ends = ends
        self._new: dict[str, _NewJob] = {}
        """The jobs that the batch would start, by the id of the fact."""
        self._owners: dict[str, _OwnerJobs] = {}
        self._is_used = False

    async def read(self, facts: Sequence[JobFact]) -> None:
        """Load the open and queued jobs of each owner for whom one of these facts would start a job.

        Call this for all partitions of a batch of submissions, before the first call of `place`.

        Raises:
            Unavailable: the broker can't be reached, or the projection is too far behind.
        """
        if self._is_used:
            self._new.clear()
            self._owners.clear()
            self._is_used = False
        started = {fact.fact_id: job for fact in facts if (job := await self._job_started_by(fact))}
        if not started:
            return
        ends = await self._ends()
        for owner in {job.owner for job in started.values()}:
            # In this order, a job that is admitted between the two reads is not missed.
            queued = set(await self._jobs.queued_jobs(owner, ends))
            running = set(await self._jobs.open_jobs(owner))
            self._owners[owner] = _OwnerJobs(running, queued - running)
        self._new.update(await self._without_existing(started))

    def place(self, fact: JobFact) -> int:
        """Decide whether the job that a fact starts must queue. Return its `queued_at` if so, and else 0.

        Raises:
            BadInput: its owner has room for it neither among the open jobs nor in the queue.
        """
        if not self._is_used:
            self._is_used = True
            for new in sorted(self._new.values(), key=lambda new: (new.sent_at, new.offset)):
                self._owners[new.owner].add(new.job_id, self._bounds)
        job = self._new.get(fact.fact_id)
        if job is None or job.job_id in self._owners[job.owner].open:
            return 0
        if job.job_id in self._owners[job.owner].queued:
            return max(1, job.sent_at)  # a record may have no timestamp
        reason = f"{job.owner!r} has reached CONVOY_MAX_OPEN_JOBS, which is {self._bounds.open_jobs}"
        if self._bounds.queued_jobs:
            reason += f", and CONVOY_MAX_QUEUED_JOBS, which is {self._bounds.queued_jobs}"
        raise BadInput("owner", reason, "Submit it again when a job has ended. You can use the same key")

    async def _without_existing(self, started: Mapping[str, _NewJob]) -> dict[str, _NewJob]:
        """Leave out repeated submissions, which get the first one's answer."""
        existing = set(await self._jobs.find([job_index.SUMMARY + job.job_id for job in started.values()]))
        new: dict[str, _NewJob] = {}
        for fact_id, job in started.items():
            if job.job_id not in existing:
                new[fact_id] = job
            elif successor := await self._unused_successor(job.job_id):
                new[fact_id] = job._replace(job_id=successor)
        return new

    async def _unused_successor(self, job_id: str) -> str | None:
        """Return the id of the next job under this job's key, if an outage has left that free."""
        while (job := await self._jobs.job(job_id)) is not None:
            if not has_free_key(job):
                return None
            job_id = ids.next_job_id(job_id)
        return job_id

    async def _job_started_by(self, fact: JobFact) -> _NewJob | None:
        """The jobs of a group are left out, because `Admissions` lets them wait for room."""
        match fact.payload:
            case JobSubmitted(spec=spec, submission=submission) if spec.group is None:
                return _NewJob(fact.job_id, spec.owner, fact.timestamp, submission.offset)
            case CommandSubmitted(action=MessageSent(task_id=task_id), submission=submission):
                job = await self._jobs.job(fact.job_id)
                if job and job.membership.group is None and not takes_messages(job) and task_id in job.tasks:
                    job_id = ids.job_id(follow_up_key([task_id]).encode(), 0, 0)
                    return _NewJob(job_id, job.owner, fact.timestamp, submission.offset)
        return None
