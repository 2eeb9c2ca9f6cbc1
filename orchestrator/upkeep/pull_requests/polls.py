"""Polls the open pull requests of a fleet, and writes a report whenever one has changed.

The requests to one host are serial, as GitHub asks of its clients. A slow host delays no other.
"""

import asyncio
import dataclasses
import logging
import math
from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from typing import Protocol

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.pull_requests.observing import read_branch_tip
from codeconvoy.orchestrator.upkeep.pull_requests.change_lists import ChangeLists
from codeconvoy.orchestrator.upkeep.pull_requests.request_window import RequestWindow
from codeconvoy.orchestrator.upkeep.pull_requests.visit import PullVisit, PullWork
from codeconvoy.schemas.errors import BadInput, RateLimited, Unavailable
from codeconvoy.schemas.parts.pull_records import PullReport, PullStage, Retest
from codeconvoy.schemas.parts.queue_records import QueueNeed
from codeconvoy.schemas.pull_request.entries import plan_queues
from codeconvoy.schemas.pull_request.polling import (
    GLANCES_PER_LOOK,
    MIN_SECONDS,
    REQUEST_MS,
    REQUESTS_PER_LOOK,
    depends_on_base,
    holds_up_others,
    is_far_back,
    is_quiet,
    may_glance,
    poll_seconds,
)
from codeconvoy.schemas.pull_request.queue import PLACES_SHOWN, QueuePermit
from codeconvoy.schemas.pull_request.record import PullRecord
from codeconvoy.schemas.text.excerpts import MAX_REASON_CHARS
from codeconvoy.workers.credentials.redact import Redact
from codeconvoy.workers.forge.protocol import Forge, PullRequest

VISIT_SECONDS = 900.0
"""The time limit of a visit, which may fetch a repository and several logs."""
_VISITS_PER_ITERATION = 10
"""After these, the records are read again, so that a user's request need not wait for all the others."""
_ITERATION_MS = 2_000
"""The same happens after this time, or on a slow forge each step of a queue would wait for ten visits."""
_REQUESTS_PER_MERGE = 14
_MAX_BUSY_IF_URGENT = 2
"""One that holds up others is polled as if at most this many were busy."""

logger = logging.getLogger(__name__)


class PolledFleet(PullWork, Protocol):
    """The IO that polling needs: list the open pull requests, open their forges, and write reports."""

    async def open_records(self) -> Sequence[PullRecord]: ...

    async def has_runner(self, workspace: str) -> bool: ...

    def forge_of(self, record: PullRecord) -> AbstractAsyncContextManager[Forge]: ...

    async def write(self, record: PullRecord, report: PullReport) -> None: ...


@dataclass(slots=True)
class _LastPoll:
    """The latest poll of a pull request. It is kept only in memory, so a new worker polls again."""

    at: int = 0
    revision: str = ""
    pull: PullRequest | None = None
    """The pull request at the last full look."""
    glances: int = 0
    retest: Retest | None = None
    base: tuple[str, str, str] | None = None
    """The repository, the name and the tip of its base, if that was read."""
    has_base_moved: bool = False
    """The poll of another pull request has shown that."""
    is_touched: bool = False
    """The list of its repository has shown a change."""
    permit: QueuePermit | None = None
    wish: str = ""
    """The key of the `convoy pr merge` that was waiting for it."""

    @property
    def requests(self) -> int:
        """The estimated number of requests that this poll has made to the forge's API."""
        if not self.glances:
            return REQUESTS_PER_LOOK
        return 2 if self.base else 1


class HostPolls:
    def __init__(self, fleet: PolledFleet, now: Callable[[], int], redact: Redact) -> None:
        self._fleet = fleet
        self._now = now
        self._redact = redact
        self._last: dict[str, _LastPoll] = {}
        self._records: dict[str, PullRecord] = {}
        self._permits: dict[str, QueuePermit] = {}
        self._window = RequestWindow()
        self._lists = ChangeLists()
        self._rate_limit: Unavailable | None = None
        self._limited_until = 0.0
        self._next_quiet_at = 0
        self._look_seconds = MIN_SECONDS

    async def poll(self, records: Sequence[PullRecord]) -> None:
        """Visit the most urgent of the host's open pull requests, if any is due."""
        self._last = {record.workspace: self._last.get(record.workspace, _LastPoll()) for record in records}
        self._plan(records)
        await self._note_touched(records)
        busy = [record for record in records if not self._can_wait(record)]
        visited = set[str]()
        began = self._now()
        while len(visited) < _VISITS_PER_ITERATION:  # each visit may give another one its permit
            rest = [record for record in self._records.values() if record.workspace not in visited]
            due = self._due([record for record in rest if not self._can_wait(record)], len(busy))
            if not due or not self._window.has_room(self._now(), looks=2):  # one is left for the quiet ones
                break
            visited.add(due[0].workspace)
            went_first = self._goes_first(due[0])
            await self._poll(due[0])
            if not went_first and self._now() >= began + _ITERATION_MS:  # the others always get a visit
                break
        if not self._window.has_room(self._now(), looks=1):
            return
        quiet = [record for record in self._records.values() if self._can_wait(record)]
        if self._now() >= self._next_quiet_at and (due := self._due(quiet, len(busy))):
            await self._poll(due[0])
            requests = self._last[due[0].workspace].requests
            self._next_quiet_at = self._now() + requests * REQUEST_MS

    async def _note_touched(self, records: Sequence[PullRecord]) -> None:
        listed = self._lists.take_due(records, self._now(), self._look_seconds)
        if not listed or self._now() < self._limited_until:
            return
        self._next_quiet_at += REQUEST_MS
        try:
            async with self._fleet.forge_of(listed[0]) as forge:
                versions = await forge.pull_versions()
        except (BadInput, Unavailable) as error:  # the next visit reports it
            logger.debug("could not list the changed pull requests: %s", error)
            return
        for record in self._lists.find_changed(listed, versions):
            self._last[record.workspace].is_touched = True

    def _plan(self, changed: Iterable[PullRecord]) -> None:
        """Take in newer records, and derive the permits. The projection may lag behind the reports."""
        records = {name: record for name, record in self._records.items() if name in self._last}
        for record in changed:
            known = records.get(record.workspace, record)
            if record.last_report.number >= known.last_report.number:
                records[record.workspace] = record
        self._records = records
        self._permits = plan_queues(records.values(), self._now())

    def _permit_of(self, record: PullRecord) -> QueuePermit:
        return self._permits.get(record.workspace) or QueuePermit()

    def _has_news(self, record: PullRecord) -> bool:
        """Return whether a full look is due at once. A moved base leaves those alone that wait anyway."""
        last = self._last[record.workspace]
        if last.has_base_moved and depends_on_base(record, self._permit_of(record)):
            return True
        if last.is_touched or self._actionable_permit(record) not in (None, last.permit):
            return True
        return last.retest != record.retest or last.wish != self._read_wish(record)

    def _actionable_permit(self, record: PullRecord) -> QueuePermit | None:
        """Return its permit, without the place, if a visit may have something to do about it."""
        permit = self._permit_of(record)
        entry = record.last_report.memory.entry
        may_fit = entry is not None and entry.need is not QueueNeed.UPDATE and permit.place <= PLACES_SHOWN
        if permit.is_active or (permit.blocker and may_fit):
            return dataclasses.replace(permit, place=0)
        return None

    def _read_wish(self, record: PullRecord) -> str:
        wish = record.jobs[0].notes.merge_wish
        return wish.acceptance.key if wish and self._now() < wish.until else ""

    async def _poll(self, record: PullRecord) -> None:
        last = self._last[record.workspace]
        last.at = self._now()
        last.revision = record.revision
        if self._has_news(record) or self._permit_of(record).place != record.last_report.place:
            last.pull = None
        last.retest = record.retest
        last.has_base_moved = False
        last.is_touched = False
        last.permit = self._actionable_permit(record)
        last.wish = self._read_wish(record)
        if (current := await self._fleet.current(record.workspace)) is None:
            return
        report = await self._visit(current, last)
        self._window.spend(self._now(), last.requests)
        if report.stage is PullStage.MERGED and current.merges:
            self._window.spend(self._now(), _REQUESTS_PER_MERGE)
        if await self._write_if_changed(current, report):
            current = await self._fleet.current(record.workspace) or current
        if current != record:
            self._records[record.workspace] = current
            self._plan(())
            last.permit = self._actionable_permit(current)

    async def _is_unchanged(
        self, forge: Forge, record: PullRecord, pull: PullRequest, last: _LastPoll
    ) -> bool:
        """Return whether a glance is enough. Not every forge shows a moved base there, so its tip is read."""
        if pull != last.pull or last.glances >= GLANCES_PER_LOOK or not may_glance(record, self._now()):
            return False
        if last.base is None:
            return True
        return last.base == (record.forge_repository, pull.base, await read_branch_tip(forge, pull.base))

    def _note_base(self, last: _LastPoll, base: tuple[str, str, str]) -> None:
        """Mark the pull requests that have last seen another tip. After a merge, the tip is empty."""
        if last.base == base:
            return
        last.base = base
        for other in self._last.values():
            if other.base and other.base != base and other.base[:2] == base[:2]:
                other.has_base_moved = True

    def _can_wait(self, record: PullRecord) -> bool:
        """Return whether a pull request is quiet. A fleet that starts again first catches up with each."""
        last = self._last[record.workspace]
        if not last.at or self._has_news(record) or holds_up_others(record):
            return False
        return is_quiet(record, self._now()) or is_far_back(record, self._permit_of(record))

    def _goes_first(self, record: PullRecord) -> bool:
        permit = self._permit_of(record)
        return permit.is_in_chain or permit.may_update or holds_up_others(record)

    def _due(self, records: Sequence[PullRecord], busy: int) -> list[PullRecord]:
        return sorted((record for record in records if self._is_due(record, busy)), key=self._urgency)

    @property
    def oldest_visit(self) -> int:
        return min((last.at for last in self._last.values()), default=0)

    def _is_due(self, record: PullRecord, busy: int) -> bool:
        last = self._last[record.workspace]
        now = self._now()
        if holds_up_others(record):
            busy = min(busy, _MAX_BUSY_IF_URGENT)
        seconds = poll_seconds(record, busy * self._look_seconds, now)
        return last.revision != record.revision or self._has_news(record) or now >= last.at + 1000 * seconds

    def _urgency(self, record: PullRecord) -> tuple[float, ...]:
        """The chain goes first, in its order, since each member builds on those ahead of it."""
        permit = self._permit_of(record)
        is_awaited = record.upkeep is not None and not record.is_reported
        last = self._last[record.workspace]
        is_routine = last.revision == record.revision and not self._has_news(record)
        if is_routine and math.isfinite(self._window.limit):  # or the queue's front could take every look
            return (math.inf, last.at)
        # Those of one `convoy pr merge` get their places in the order of these visits.
        wish_rank = math.inf if last.wish == self._read_wish(record) else record.link.number
        return (
            not permit.is_in_chain,
            len(permit.ahead),
            wish_rank,
            not self._goes_first(record),
            not is_awaited,
            last.at,
            -record.jobs[-1].submitted_at,
        )

    async def _visit(self, record: PullRecord, last: _LastPoll) -> PullReport:
        if record.last_report.stage is PullStage.MERGED:
            return record.last_report
        visit = PullVisit(record, self._fleet, self._now, self._redact)
        if self._rate_limit is not None and self._now() < self._limited_until:
            return self._unknown(visit, self._rate_limit)
        try:
            async with asyncio.timeout(VISIT_SECONDS), self._fleet.forge_of(record) as forge:
                self._look_seconds = forge.look_seconds
                self._window.limit = forge.requests_per_minute
                pull = await forge.pull_request(record.link.number)
                if await self._is_unchanged(forge, record, pull, last):
                    last.glances += 1
                    return record.last_report
                last.glances = 0
                last.pull = pull
                report = await visit.run(forge, pull, list(self._records.values()))
                last.retest = visit.retest  # its own request needs no further look
                if report.stage is PullStage.MERGED:
                    self._note_base(last, (record.forge_repository, pull.base, ""))
                elif visit.base_tip:
                    self._note_base(last, (record.forge_repository, pull.base, visit.base_tip))
                return report
        except TimeoutError:
            return PullReport(detail=f"there was no answer within {VISIT_SECONDS:.0f} s", memory=visit.memory)
        except (BadInput, Unavailable) as error:
            if isinstance(error, RateLimited):
                self._rate_limit = error
                self._limited_until = self._now() + 1000 * error.seconds
            return self._unknown(visit, error)

    def _unknown(self, visit: PullVisit, error: BadInput | Unavailable) -> PullReport:
        is_refused = isinstance(error, BadInput)
        detail = f"{error.reason}. {error.remedy}" if is_refused else error.reason
        return PullReport(
            detail=self._redact(detail)[:MAX_REASON_CHARS], is_refused=is_refused, memory=visit.memory
        )

    async def _write_if_changed(self, record: PullRecord, report: PullReport) -> bool:
        last = record.last_report
        report = replace(report, number=last.number, at=last.at, revision=record.revision)
        # A worker may have died after it had written the last report to only some of the logs.
        if all(job.notes.report == report for job in record.receivers_of(report)):
            return False
        await self._fleet.write(record, replace(report, number=last.number + 1, at=self._now()))
        return True
