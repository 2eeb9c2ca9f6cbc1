"""The request that a page or a form is given, and the content that a page returns."""

from collections.abc import Awaitable, Callable, Hashable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from codeconvoy.orchestrator.client.control import JobControl
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.ui.board.fleet_access import FleetSession, ProjectionOffsets
from codeconvoy.orchestrator.ui.board.listening import BoardOptions
from codeconvoy.orchestrator.ui.board.previews import Previews
from codeconvoy.orchestrator.ui.board.urls import Query
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.workers.job_projection.job_search import family_of, jobs_matching
from codeconvoy.workers.runtime.projection.task_records import task_ids

LIVE_SECONDS = 0.7
"""The seconds between two renderings while the logs don't move and agents are at work."""
QUIET_SECONDS = 30.0
"""The seconds between two renderings while the logs don't move and no agent is at work."""
MIN_ID_CHARS = 4


class NotFound(BadInput):
    """A URL names something that the fleet does not have."""


@dataclass(frozen=True, slots=True)
class PageView:
    template: str
    title: str
    values: Mapping[str, Any]
    refresh_seconds: float = QUIET_SECONDS
    follows_logs: bool = True
    """The page is rendered again whenever a log has moved."""


@dataclass(frozen=True, slots=True)
class Visit:
    """What a page or a form's handler works with: the URL's values, the fleet, and the board's options.

    There is one for each HTTP request, and for each update of a live page.
    """

    options: BoardOptions
    session: FleetSession
    fleet: Fleet
    """Its clients are closed when the visit ends."""
    offsets: ProjectionOffsets
    given: Mapping[str, str]
    """The variables of the URL's path and query."""
    query: Query
    reviewer: str
    """Identifies the browser on a shared board, where each has its own pending comments."""
    previews: Previews | None = None
    """None if this board runs no applications."""

    @property
    def control(self) -> JobControl:
        return JobControl(self.options.settings, self.options.on_note, is_watched=True, waits_for_git=False)

    def number(self, name: str, default: int = 0) -> int:
        """Return a whole number from the URL. Raise `BadInput` for any other value."""
        text = self.given.get(name, str(default))
        if not (text.isascii() and text.isdecimal() and len(text) < 10):
            raise BadInput(name, f"{text!r} is not a whole number", "Correct the URL")
        return int(text)

    async def jobs(self) -> Sequence[JobState]:
        """Return the open and the recent jobs, with their retries, follow-ups and updates."""
        return await self.session.jobs(self.offsets)

    async def family(self, job: JobState) -> Sequence[JobState]:
        return await family_of(self.session.fleet.jobs(), job)

    async def job(self) -> JobState:
        """Return the job that the URL names: by its id or that of a goal, or by the first characters."""
        wanted = self.given["job"]
        job = await self.session.fleet.jobs().job(wanted)  # the session caches archived jobs
        if job is None and len(wanted) >= MIN_ID_CHARS:
            job = _job_in(await jobs_matching(self.session.fleet.jobs(), wanted), wanted)
        if job is None or job.spec is None:
            remedy = "If it was just submitted, it will appear here"
            raise NotFound("job", f"there is no job {wanted!r}", remedy)
        return job

    async def task(self) -> tuple[JobState, TaskState]:
        """Return the job and the task that the URL names.

        The URL may have the task's id, that of an earlier task which it continues, or the start of either.
        """
        job = await self.job()
        wanted = self.given["task"]
        if (state := job.tasks.get(wanted)) is not None:
            return job, state
        matches = [state for state in job.tasks.values() if _has_id(state, wanted)]
        if len(wanted) < MIN_ID_CHARS or not matches:
            raise NotFound("task", f"the job has no task {wanted!r}", "The job's page lists them")
        if len({state.task.goal_id for state in matches}) > 1:
            raise BadInput("task", f"several ids begin with {wanted!r}", "Use more characters of the id")
        return job, matches[-1]

    async def from_log[T](self, name: Hashable, version: Hashable, read: Callable[[], Awaitable[T]]) -> T:
        """Return the value cached under `name`, or call `read` if its `version` has changed.

        `read` reads from Kafka. If the broker is known to be unavailable, its error is raised instead,
        without a wait.
        """

        async def checked() -> T:
            self.session.check_broker()
            return await read()

        return await self.session.cached(name, version, checked)


def _job_in(jobs: Sequence[JobState], prefix: str) -> JobState | None:
    """Return the job whose id begins with a prefix, or else the latest one with such a goal or task."""
    matches = [job for job in jobs if job.job_id.startswith(prefix)]
    if len(matches) > 1:
        raise BadInput("job", f"{len(matches)} ids begin with {prefix!r}", "Use more characters of the id")
    owners = (job for job in jobs if any(_has_id(state, prefix) for state in job.tasks.values()))
    if matches:
        return matches[0]
    return next(owners, None)


def _has_id(state: TaskState, prefix: str) -> bool:
    return any(task_id.startswith(prefix) for task_id in task_ids(state.task))


@dataclass(frozen=True, slots=True)
class Paged:
    """One page of a long list."""

    number: int
    """The first page is 1."""
    first: int
    end: int
    """The index after the page's last item."""
    total: int

    @classmethod
    def of(cls, total: int, size: int, wanted: int) -> Paged:
        """Return the wanted page, or the nearest one that exists."""
        number = max(1, min(wanted, -(-total // size)))
        return cls(number, (number - 1) * size, min(total, number * size), total)
