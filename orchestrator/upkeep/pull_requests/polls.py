"""Polls the open pull requests of a fleet, and writes a report whenever one has changed.

The requests to one host are serial, as GitHub asks of its clients. A slow host delays no other.
"""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from typing import Protocol

from msgspec.structs import replace

from codeconvoy.orchestrator.upkeep.pull_requests.visit import PullVisit, PullWork
from codeconvoy.schemas.errors import BadInput, RateLimited, Unavailable
from codeconvoy.schemas.excerpts import MAX_REASON_CHARS
from codeconvoy.schemas.pull_records import PullReport, PullStage, Retest
from codeconvoy.schemas.pull_request.polling import (
    GLANCES_PER_LOOK,
    MIN_SECONDS,
    REQUEST_MS,
    REQUESTS_PER_LOOK,
    is_quiet,
    may_glance,
    poll_seconds,
)
from codeconvoy.schemas.pull_request.record import PullRecord
from codeconvoy.workers.git.forge.protocol import Forge, PullRequest
from codeconvoy.workers.redact import Redact

VISIT_SECONDS = 900.0
"""The time limit of a visit, which may fetch a repository and several logs."""
_VISITS_PER_TURN = 10
"""After these, the records are read again, so that a user's request need not wait for all the others."""


class PolledFleet(PullWork, Protocol):
    """The records of a fleet's pull requests, and their forges."""

    async def open_records(self) -> Sequence[PullRecord]: ...

    async def current(self, workspace: str) -> PullRecord | None:
        """Return a record with all that is on the log, whichever worker has written it."""
        ...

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

    def has_news(self, record: PullRecord) -> bool:
        """Return whether the commit status is outdated, so that a full look is due at once."""
        return self.has_base_moved or self.retest != record.retest


class HostPolls:
    """The polls of the pull requests on one host."""

    def __init__(self, fleet: PolledFleet, now: Callable[[], int], redact: Redact) -> None:
        self._fleet = fleet
        self._now = now
        self._redact = redact
        self._last: dict[str, _LastPoll] = {}
        self._rate_limit: Unavailable | None = None
        self._limited_until = 0.0
        self._next_quiet_at = 0
        self._look_seconds = MIN_SECONDS

    async def poll(self, records: Sequence[PullRecord]) -> None:
        """Visit the most urgent of the host's open pull requests, if any is due."""
        self._last = {record.workspace: self._last.get(record.workspace, _LastPoll()) for record in records}
        busy = [record for record in records if not self._can_wait(record)]
        quiet = [record for record in records if self._can_wait(record)]
        for record in self._due(busy, len(busy))[:_VISITS_PER_TURN]:
            await self._poll(record)
        if self._now() >= self._next_quiet_at and (due := self._due(quiet, len(busy))):
            await self._poll(due[0])
            requests = 1 if self._last[due[0].workspace].glances else REQUESTS_PER_LOOK
            self._next_quiet_at = self._now() + requests * REQUEST_MS

    async def _poll(self, record: PullRecord) -> None:
        last = self._last[record.workspace]
        last.at = self._now()
        last.revision = record.revision
        if last.has_news(record):
            last.pull = None
        last.retest = record.retest
        last.has_base_moved = False
        if current := await self._fleet.current(record.workspace):
            await self._write_if_changed(current, await self._visit(current, last))

    async def _is_unchanged(self, record: PullRecord, pull: PullRequest, last: _LastPoll) -> bool:
        """Return whether a glance is enough. Not every forge shows a moved base there, so git is asked."""
        if pull != last.pull or last.glances >= GLANCES_PER_LOOK or not may_glance(record, self._now()):
            return False
        if last.base is None:
            return True
        tips = await self._fleet.tips(record.with_base(pull.base))
        return last.base == (record.link.repository, pull.base, tips.base)

    def _note_base(self, last: _LastPoll, base: tuple[str, str, str] | None) -> None:
        """Make all pull requests of a base due once one has seen it move, or has been merged into it."""
        former = last.base
        last.base = base
        if former not in (None, base):
            for other in self._last.values():
                if other.base == former:
                    other.has_base_moved = True

    def _can_wait(self, record: PullRecord) -> bool:
        """Return whether a pull request is quiet. A fleet that starts again first catches up with each."""
        last = self._last[record.workspace]
        return last.at > 0 and not last.has_news(record) and is_quiet(record, self._now())

    def _due(self, records: Sequence[PullRecord], busy: int) -> list[PullRecord]:
        return sorted((record for record in records if self._is_due(record, busy)), key=self._urgency)

    @property
    def oldest_visit(self) -> int:
        return min((last.at for last in self._last.values()), default=0)

    def _is_due(self, record: PullRecord, busy: int) -> bool:
        last = self._last[record.workspace]
        now = self._now()
        seconds = poll_seconds(record, busy * self._look_seconds, now)
        return last.revision != record.revision or last.has_news(record) or now >= last.at + 1000 * seconds

    def _urgency(self, record: PullRecord) -> tuple[bool, int, int]:
        is_awaited = record.upkeep is not None and not record.is_reported
        return not is_awaited, self._last[record.workspace].at, -record.jobs[-1].submitted_at

    async def _visit(self, record: PullRecord, last: _LastPoll) -> PullReport:
        if record.last_report.stage is PullStage.MERGED:
            return record.last_report
        visit = PullVisit(record, self._fleet, self._now, self._redact)
        if self._rate_limit is not None and self._now() < self._limited_until:
            return self._unknown(visit, self._rate_limit)
        try:
            async with asyncio.timeout(VISIT_SECONDS), self._fleet.forge_of(record) as forge:
                self._look_seconds = forge.look_seconds
                pull = await forge.pull_request(record.link.number)
                if await self._is_unchanged(record, pull, last):
                    last.glances += 1
                    return record.last_report
                last.glances = 0
                last.pull = pull
                report = await visit.run(forge, pull)
                last.retest = visit.retest  # its own request needs no further look
                if report.stage is PullStage.MERGED:
                    self._note_base(last, None)
                elif visit.base_tip:
                    self._note_base(last, (record.link.repository, pull.base, visit.base_tip))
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

    async def _write_if_changed(self, record: PullRecord, report: PullReport) -> None:
        last = record.last_report
        report = replace(report, number=last.number, at=last.at, revision=record.revision)
        # A worker may have died after it had written the last report to only some of the logs.
        if any(job.notes.report != report for job in record.receivers_of(report)):
            await self._fleet.write(record, replace(report, number=last.number + 1, at=self._now()))
