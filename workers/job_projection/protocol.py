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
        """Return the ids of the jobs whose entries in `job_index` have these prefixes, in the index's order.

        `limit` applies to each prefix in each partition.
        """
        ...

    async def group(
        self, owner: str, name: str, ends: Sequence[int] = (), tickets: Collection[str] = ()
    ) -> JobGroup | None:
        """Return an owner's group of jobs with its current members; None if it has none.

        The call first waits until the projection has reached `ends`, an offset for each partition of `jobs`.
        Jobs that have left the group's working set are included if their ticket's key is in `tickets`.
        """
        ...

    async def group_without_jobs(self, owner: str, name: str) -> JobGroup:
        """Return a group of jobs with only its own `GroupRecord`, and no members. It can outlive them."""
        ...

    async def open_jobs(self, owner: str, ends: Sequence[int] = ()) -> Sequence[str]:
        """Return the ids of an owner's unfinished jobs, except those that are queued or wait in a group.

        The call first waits until the projection has reached `ends`, an offset for each partition of `jobs`.
        """
        ...

    async def queued_jobs(self, owner: str, ends: Sequence[int] = ()) -> Sequence[str]:
        """Return the ids of an owner's queued jobs, the next to start first.

        The call first waits until the projection has reached `ends`, an offset for each partition of `jobs`.
        """
        ...

    async def queue_lengths(self) -> Mapping[str, int]:
        """Return the number of queued jobs of each owner who has any."""
        ...

    async def carrying_jobs(self) -> Sequence[JobState]:
        """Return the open jobs that have begun to move earlier goals onto a new commit, as a rebase does.

        Of the other jobs, only the headers are read.
        """
        ...

    async def account(self, first_job: str, ends: Sequence[int]) -> Ledger:
        """Return the spending of a job and all that continue it, as of these offsets of `jobs` or later."""
        ...

    async def pull_requests(
        self, workspaces: Iterable[str], ends: Sequence[int] = ()
    ) -> Mapping[str, PullRecord]:
        """Return what is known about the pull request of each of these workspaces that has one.

        The call first waits until the projection has reached `ends`, an offset for each partition of `jobs`.
        """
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
        """Return the tasks that a job has paused for lack of money, as task id to the number of the round."""
        ...

    async def imported(self, job_id: str) -> Imported | None:
        """Return the result of reading a job's repository into its workspace; None until that is done."""
        ...

    async def messages(self, job_id: str, task_id: str) -> Sequence[UserMessage]:
        """Return the user's messages to a task."""
        ...

    async def notes(self, job_id: str) -> StepNotes:
        """Return the notes that the steps of a job's plan have left for other steps."""
        ...

    async def ledger(self, job_id: str, after: int) -> Ledger:
        """Return a job's spending, once the projection has read the offset `after` of `jobs`."""
        ...
