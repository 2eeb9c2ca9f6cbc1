"""Reports to jobs that their tasks wait for a slot, so that the wait costs them no round.

A job can't tell a long queue from a missing worker or a lost record. Only the worker with its tasks can.
A report renews each deadline of these tasks once, so if the worker dies or hangs, their rounds still end.
It also moves the job's deadline by the time in which the worker ran only other jobs.
"""

import asyncio
import math
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass

from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.errors import Undecodable
from codeconvoy.schemas.job.timing.waits import GRACE_SECONDS
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.topics import JOB_HEADER
from codeconvoy.workers.runtime.bus.forgotten import is_before
from codeconvoy.workers.runtime.bus.protocol import Record
from codeconvoy.workers.tasks.proposal_writer import ProposalWriter

REPORTS_PER_DEADLINE = 3
GIVE_BACK_SECONDS = 60
"""How soon a wait behind other jobs is reported. A job may have far less time left than a round has."""
HANGS_AFTER = 2
"""A task hangs if it has run for this multiple of its round's time."""


@dataclass(slots=True)
class _WaitingJob:
    """The tasks of one job that waited at the last look. Times are those of the loop's clock."""

    records: dict[tuple[int, int], Record]
    """The records of the waiting tasks, by partition and offset."""
    reported_at: float
    due_at: float
    waited_ms: int = 0


class QueueReports:
    def __init__(self, codec: Codec, writer: ProposalWriter) -> None:
        self._codec = codec
        self._writer = writer
        self._jobs: dict[bytes, _WaitingJob] = {}
        self._hangs_at: dict[tuple[int, str], float] = {}
        """When the running task of each lane is taken to hang."""
        self._running: list[Record] = []
        self._held_back: list[Record] = []
        self._looked_at = 0.0
        self._served: set[bytes | None] = set()
        """The jobs that have had a slot since the last look."""

    @contextmanager
    def running(self, record: Record, task: Task) -> Iterator[None]:
        """Count a task as running in one of the worker's slots while the `with` block lasts.

        It is taken to hang after `HANGS_AFTER` times its time limit. The gate's task never is, since it keeps
        its slot for as long as it has changes to check.
        """
        lane = record.partition, record.key
        is_gate = kind_of(task.work).is_shared
        seconds = math.inf if is_gate else HANGS_AFTER * (task.time_limit + GRACE_SECONDS)
        self._hangs_at[lane] = asyncio.get_running_loop().time() + seconds
        self._running.append(record)
        self._served.add(record.headers.get(JOB_HEADER))
        try:
            yield
        finally:
            self._hangs_at.pop(lane, None)
            self._running.remove(record)

    @contextmanager
    def holding_back(self, record: Record) -> Iterator[None]:
        """Report a task to its job as waiting while the `with` block lasts, although the task has a slot."""
        self._held_back.append(record)
        try:
            yield
        finally:
            self._held_back.remove(record)

    @property
    def is_slot_wanted(self) -> bool:
        """Whether the tasks of some job wait for a slot of this worker.

        A job that has a task in `holding_back` does not count.
        """
        return bool(self._jobs.keys() - {record.headers.get(JOB_HEADER) for record in self._held_back})

    async def report(self, records: Sequence[Record]) -> None:
        """Write the reports that are due, given all tasks that wait now. A short wait needs none."""
        now = asyncio.get_running_loop().time()
        waiting = self._by_job([*records, *self._held_back], now)
        due: list[tuple[_WaitingJob, Task]] = []
        for job_id, job in self._jobs.items():
            left = job.records.keys() & waiting.get(job_id, {}).keys()
            if self._served and job_id not in self._served:
                job.waited_ms += round(1000 * (now - self._looked_at)) * len(left)
                job.due_at = min(job.due_at, job.reported_at + GIVE_BACK_SECONDS)
            # A task that has just started needs its whole time, which only a recent report leaves it.
            has_started = len(left) < len(job.records) and now - job.reported_at >= GRACE_SECONDS / 2
            if has_started or (left and now >= job.due_at):
                with suppress(Undecodable):  # it is dealt with when it is next
                    due.append((job, self._codec.decode(next(reversed(job.records.values())).value, Task)))
        self._looked_at = now
        self._served = {record.headers.get(JOB_HEADER) for record in self._running}
        if waits := [(task, job.waited_ms) for job, task in due if await self._is_open(job, task)]:
            await self._writer.report_waiting(waits)
        for job, task in due:
            job.waited_ms = 0
            job.reported_at = now
            job.due_at = now + (task.deadline_seconds + GRACE_SECONDS) / REPORTS_PER_DEADLINE
        self._jobs = {job_id: self._jobs.get(job_id) or _WaitingJob({}, now, now) for job_id in waiting}
        for job_id, job in self._jobs.items():
            job.records = waiting[job_id]

    def _by_job(self, records: Sequence[Record], now: float) -> dict[bytes, dict[tuple[int, int], Record]]:
        """Group the waiting tasks by job, without those that wait behind a hanging task."""
        hanging = {lane for lane, hangs_at in self._hangs_at.items() if hangs_at <= now}
        if hanging and hanging == self._hangs_at.keys():
            return {}
        jobs: dict[bytes, dict[tuple[int, int], Record]] = {}
        for record in records:
            if (job_id := record.headers.get(JOB_HEADER)) and (record.partition, record.key) not in hanging:
                jobs.setdefault(job_id, {})[record.partition, record.offset] = record
        return jobs

    async def _is_open(self, job: _WaitingJob, task: Task) -> bool:
        ends = await self._writer.workspaces.forgotten_at(task.workspace)
        if all(is_before(record, ends) for record in job.records.values()):
            return False
        if kind_of(task.work).follows_close:
            return True
        return not await self._writer.workspaces.has_ended(task.workspace, task.job_id)
