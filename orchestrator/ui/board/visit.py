"""The request that a page or a form is given, and the content that a page returns."""

from collections.abc import Awaitable, Callable, Hashable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, TypeVar

from codeconvoy.orchestrator.client.control import JobControl
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.ui.board.fleet_access import FleetSession, ProjectionOffsets
from codeconvoy.orchestrator.ui.board.listening import BoardOptions
from codeconvoy.orchestrator.ui.board.urls import LINK_ID_CHARS, Query
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState, TaskState

LIVE_SECONDS, QUIET_SECONDS = 0.7, 30.0
"""The time between two renderings while the logs don't move: with agents at work, and without."""

T = TypeVar("T")


class NotFound(BadInput):
    """A URL names something that the fleet does not have."""


@dataclass(frozen=True, slots=True)
class PageView:
    """The content of a page."""

    template: str
    title: str
    values: Mapping[str, Any]
    refresh_seconds: float = QUIET_SECONDS
    follows_logs: bool = True
    """The page is rendered again whenever a log has moved."""


@dataclass(frozen=True, slots=True)
class Visit:
    """One request, or one rendering of a live page."""

    options: BoardOptions
    session: FleetSession
    fleet: Fleet
    """Its clients are closed when the visit ends."""
    offsets: ProjectionOffsets
    given: Mapping[str, str]
    """The variables of the URL's path and query."""
    query: Query

    @property
    def control(self) -> JobControl:
        return JobControl(self.options.settings, self.options.on_note, is_watched=True)

    def number(self, name: str, default: int = 0) -> int:
        """Return a whole number from the URL.

        Raises:
            BadInput: it is none.
        """
        text = self.given.get(name, str(default))
        if not (text.isascii() and text.isdecimal() and len(text) < 10):
            raise BadInput(name, f"{text!r} is not a whole number", "Correct the URL")
        return int(text)

    async def jobs(self) -> Sequence[JobState]:
        return await self.session.jobs(self.offsets)

    async def job(self) -> JobState:
        job = await self.fleet.jobs().job(wanted := self.given["job"])
        if job is None and len(wanted) == LINK_ID_CHARS:
            job = next((listed for listed in await self.jobs() if listed.job_id.startswith(wanted)), None)
        if job is None or job.spec is None:
            remedy = "If it was just submitted, it will appear here"
            raise NotFound("job", f"there is no job {self.given['job']!r}", remedy)
        return job

    async def task(self) -> tuple[JobState, TaskState]:
        job = await self.job()
        if (state := job.tasks.get(self.given["task"])) is None:
            raise NotFound("task", f"the job has no task {self.given['task']!r}", "The job's page lists them")
        return job, state

    async def from_log(self, name: Hashable, version: Hashable, read: Callable[[], Awaitable[T]]) -> T:
        """Read something from Kafka once for each version. If the broker is unavailable, fail at once."""

        async def checked() -> T:
            self.session.check_broker()
            return await read()

        return await self.session.cached(name, version, checked)


@dataclass(frozen=True, slots=True)
class Paged:
    """One page of a long list."""

    number: int
    """The first page is 1."""
    size: int
    total: int

    @classmethod
    def of(cls, total: int, size: int, wanted: int) -> "Paged":
        """Return the wanted page, or the nearest one that exists."""
        return cls(max(1, min(wanted, -(-total // size))), size, total)

    @property
    def first(self) -> int:
        return (self.number - 1) * self.size

    @property
    def end(self) -> int:
        """The index after the page's last item."""
        return min(self.total, self.first + self.size)
