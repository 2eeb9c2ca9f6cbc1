"""The reader of jobs, and of the groups and pull requests that they belong to."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Protocol

from codeconvoy.schemas.budget import Ledger
from codeconvoy.schemas.group.record import JobGroup
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.parts.messages import UserMessage
from codeconvoy.schemas.parts.step_notes import StepNotes
from codeconvoy.schemas.pull_request.record import PullRecord
from codeconvoy.schemas.results import Imported
from codeconvoy.workers.runtime.projection.job_index import JobSummary

RECENT_JOBS = 100
"""The number of ended jobs that overviews show."""


class Jobs(Protocol):
    """Reads jobs, as the projection last saw them. Every call may raise Unavailable."""

    async def job(self, job_id: str) -> JobState | None:
        """Return a job, or None if the projection does not know it yet."""
        ...

    async def refreshed(self, known: JobState) -> JobState | None:
        """Return a job as it is now. If it has no new fact, that takes one small read."""
        ...

    async def jobs(self) -> Sequence[JobState]:
        """Return all jobs, the latest first. That reads all history: `job_search` has cheaper ways."""
        ...

    async def summaries(self) -> Mapping[str, JobSummary]:
        """Return the summaries of all jobs by id, the latest first. No log is read."""
        ...

    async def load(self, job_ids: Iterable[str]) -> Sequence[JobState]:
        """Return those of the jobs that exist, the latest first."""
        ...

    async def recent(self, ended: int = RECENT_JOBS) -> Sequence[JobState]:
        """Return the open jobs, and up to `ended` of those that have ended last; the latest first."""
        ...

    async def find(self, prefixes: Sequence[str], limit: int | None = None) -> Sequence[str]:
        """Return the ids of the jobs with such entries in `job_index`, in the order of the entries.

        `limit` applies to each prefix in each partition.
        """
        ...

    async def group(
        self, owner: str, name: str, ends: Sequence[int] = (), tickets: Collection[str] = ()
    ) -> JobGroup | None:
        """Return a group from the index, once that has reached these offsets of the partitions of `jobs`.

        It has its working set, and the `tickets` with these keys even if they have left that.
        """
        ...

    async def group_without_jobs(self, owner: str, name: str) -> JobGroup:
        """Return a group with only its record, which can outlive its jobs."""
        ...

    async def open_jobs(self, owner: str, ends: Sequence[int] = ()) -> Sequence[str]:
        """Return the ids of an owner's open jobs that await no admission. `ends` is as for `group`."""
        ...

    async def queued_jobs(self, owner: str, ends: Sequence[int] = ()) -> Sequence[str]:
        """Return the ids of an owner's queued jobs, the next to start first. `ends` is as for `group`."""
        ...

    async def queue_lengths(self) -> Mapping[str, int]:
        """Return the number of queued jobs of each owner who has any."""
        ...

    async def carrying_jobs(self) -> Sequence[JobState]:
        """Return the open jobs that have begun to carry earlier goals, without reading the others' tasks."""
        ...

    async def account(self, first_job: str, ends: Sequence[int]) -> Ledger:
        """Return the spending of a job and all that continue it, as of these offsets of `jobs` or later."""
        ...

    async def pull_requests(
        self, workspaces: Iterable[str], ends: Sequence[int] = ()
    ) -> Mapping[str, PullRecord]:
        """Return the records of pull requests by their workspaces. `ends` is as for `group`."""
        ...

    async def open_pull_requests(self) -> Mapping[str, PullRecord]:
        """Return the records of all pull requests that are not known to have ended."""
        ...

    async def waiting_groups(self) -> set[tuple[str, str]]:
        """Return the owner and the name of each group in which a job waits to start, or has changed."""
        ...

    async def spec(self, job_id: str) -> JobSpec | None:
        """Return a job's settings without reading its tasks, or None if the job is not known yet."""
        ...

    async def working_agents(self, job_id: str) -> int:
        """Return how many tasks of a job are dispatched to agents; 0 if the job does not count them."""
        ...

    async def unpaid_rounds(self, job_id: str) -> Mapping[str, int]:
        """Return the rounds that have to pause for lack of money, by the ids of their tasks."""
        ...

    async def imported(self, job_id: str) -> Imported | None:
        """Return the import that was reported to the job, or None if its repository was not read yet."""
        ...

    async def messages(self, job_id: str, task_id: str) -> Sequence[UserMessage]:
        """Return the user's messages to a task."""
        ...

    async def notes(self, job_id: str) -> StepNotes:
        """Return what the steps of a job's plan have shared."""
        ...

    async def ledger(self, job_id: str, after: int) -> Ledger:
        """Return a job's spending as of this offset of `jobs` or later. Wait until the projection is
        there."""
        ...
