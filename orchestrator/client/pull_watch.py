"""Waits for the CI of pull requests by polling their records in Redis. Only a git worker calls the forge."""

import asyncio
import time
from collections.abc import AsyncGenerator, Callable, Collection, Mapping
from dataclasses import dataclass
from functools import partial

from codeconvoy.orchestrator.actions.pull_requests.wishes import current_records, record_of
from codeconvoy.orchestrator.client.control import JobControl
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.poll_marks import has_poller, was_polled
from codeconvoy.orchestrator.fleet.wording import duration
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.job.state import GIT_ROLE, JobState
from codeconvoy.schemas.job_updates import PullOutcome
from codeconvoy.schemas.parts.pull_records import PullStage
from codeconvoy.schemas.pull_request.record import PullRecord

POLL_SECONDS = 0.5
OUTAGE_SECONDS = 2 * 3_600.0
"""The time limit for an unknown state. GitHub's rate limit starts again after an hour."""
NO_POLLER_SECONDS = 120.0
_PASSED = (PullOutcome.GREEN, PullOutcome.MERGED)


class PullPatience:
    """Ends a command's wait for pull requests if no git worker polls them, or their state stays unknown."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._unpolled_since: dict[str, float] = {}
        self._unknown_since: dict[str, float] = {}

    def check(self, record: PullRecord, *, is_polled: bool, is_stale: bool = False) -> None:
        """Raise `Unavailable` if nobody has polled a pull request, or its state is unknown, for too long."""
        url = record.link.url
        if self._seconds(self._unpolled_since, url, lasts=not is_polled) > NO_POLLER_SECONDS:
            reason = f"no git worker has looked at {url} for {duration(NO_POLLER_SECONDS)}"
            raise Unavailable(
                "git worker", reason, "Check that one of this version is running: convoy doctor"
            )
        is_unknown = is_stale or record.report.stage is PullStage.UNKNOWN
        if self._seconds(self._unknown_since, url, lasts=is_unknown) > OUTAGE_SECONDS:
            reason = f"the state of {url} has been unknown for {duration(OUTAGE_SECONDS)}"
            raise Unavailable("forge", f"{reason}: {record.report.detail}", "See the git worker's log")

    def _seconds(self, since: dict[str, float], url: str, *, lasts: bool) -> float:
        if not lasts:
            since.pop(url, None)
            return 0.0
        now = self._clock()
        return now - since.setdefault(url, now)


@dataclass(frozen=True, slots=True)
class CiState:
    """Whether a pull request's CI is still awaited or has passed, according to the pull request's record."""

    record: PullRecord
    is_stale: bool = False
    """The report is from before the local fleet has stopped."""

    @property
    def outcome(self) -> PullOutcome | None:
        return None if self.is_stale else PullOutcome.of(self.record.report)

    @property
    def is_kept(self) -> bool:
        """Whether the pull request is open and has a lasting upkeep, so that the fleet keeps polling it."""
        record = self.record
        is_open = record.link.number > 0 and not record.report.stage.has_ended
        return is_open and any(upkeep.is_lasting for upkeep in record.open_upkeeps)

    @property
    def is_waiting(self) -> bool:
        return self.is_kept and self.outcome in (None, PullOutcome.WAITING_FOR_CI)

    @property
    def has_passed(self) -> bool:
        return self.outcome in _PASSED


async def read_ci(fleet: Fleet, job: JobState) -> CiState | None:
    """Return the state of an ended job's pull request; None unless CI is the last check of that job."""
    if job.is_cancel_requested or (record := await record_of(fleet, job)) is None:
        return None
    own = next((one for one in record.jobs if one.job_id == job.job_id), None)
    if own is None or record.ci is None or not (record.link.number or record.link.commit):
        return None
    if own.own_upkeep or any(upkeep.is_lasting for upkeep in record.open_upkeeps):
        return CiState(record)
    return None


async def read_polled(fleet: Fleet, workspaces: Collection[str]) -> tuple[Mapping[str, PullRecord], bool]:
    """Return the pull request records of some workspaces, and whether a git worker polls the forge.

    Some records are missing while Redis is being refilled from Kafka.
    """
    return await fleet.jobs().pull_requests(workspaces), await has_poller(fleet)


async def follow_ci(control: JobControl, fleet: Fleet, state: CiState) -> AsyncGenerator[CiState]:
    """Poll a pull request's record and yield its state each time, until its CI is no longer awaited.

    A local fleet is kept running meanwhile.

    Raises:
        Unavailable: as `PullPatience.check`.
    """
    if not state.is_kept:
        yield state
        return
    patience = PullPatience()
    began = fleet.now()
    workspace = state.record.workspace
    read = control.read_through_outage
    async with control.reserved(writes=False) as before, control.reserved(writes=True):
        is_stale = before is not None and GIT_ROLE not in before.running
        while True:
            if is_stale and await read(partial(was_polled, fleet, state.record, began)):
                is_stale = False
                await read(partial(current_records, fleet, [workspace]))  # waits for that poll's report
            records, is_polled = await read(partial(read_polled, fleet, [workspace]))
            record = records.get(workspace, state.record)
            state = CiState(record, is_stale and not record.report.stage.has_ended)
            yield state
            if not state.is_waiting:
                return
            patience.check(record, is_polled=is_polled and bool(records), is_stale=is_stale)
            await asyncio.sleep(POLL_SECONDS)
