"""Carries out `convoy pr merge` once the user has confirmed: queues the pull requests, and waits for them.

1. Each listed pull request gets a wish on the log, which accepts the listed commit.
2. The git worker orders them, has them tested, and reports the one that may be merged.
3. This command makes the last call, so that the forge applies the user's rights and shows the user's name.
4. It then withdraws that wish, which makes the git worker look again.

The wishes expire unless they are renewed, so a command that was killed holds up no queue.
"""

import asyncio
import uuid
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Protocol, override

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.pull_requests.wishes import request_report
from codeconvoy.orchestrator.client.pull_watch import POLL_SECONDS, PullPatience
from codeconvoy.orchestrator.fleet.client_records import current_audience, write_facts
from codeconvoy.orchestrator.fleet.poll_marks import has_poller
from codeconvoy.orchestrator.fleet.wording import duration
from codeconvoy.orchestrator.upkeep.pull_requests.ending import (
    EndOutcome,
    ListedPull,
    NotEnded,
    PullEnd,
    PullEnding,
)
from codeconvoy.orchestrator.upkeep.pull_requests.fleet_work import FleetPullWork
from codeconvoy.orchestrator.upkeep.pull_requests.merging import merge_tested
from codeconvoy.orchestrator.upkeep.pull_requests.polls import PolledFleet
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job_facts import MergeAsked
from codeconvoy.schemas.parts.pull_records import PullObservation, PullRequestState, PullStage, RetestOutcome
from codeconvoy.schemas.parts.queue_records import MergeWish, PullAcceptance
from codeconvoy.schemas.pull_request.merge_waits import (
    STALL_MS,
    choose_stall_limit,
    has_seen,
    is_in_forge_queue,
    why_give_up,
)
from codeconvoy.schemas.pull_request.record import PullRecord
from codeconvoy.schemas.pull_request.refusals import MergeRefusal
from codeconvoy.schemas.pull_request.retest import describe_retest

WISH_MS = 120_000
RENEW_SECONDS = 30.0
NO_RUNNER_MS = 120_000
_EXIT_SECONDS = 10.0
_OTHER_BASE = NotEnded("its base branch has changed since it was listed")


class MergeFleet(PolledFleet, Protocol):
    """What `convoy pr merge` reads from and writes to the fleet and the forges. It uses the user's token."""

    async def read_current(self, workspaces: Collection[str]) -> Mapping[str, PullRecord]: ...

    async def write_wishes(self, wishes: Mapping[str, MergeWish]) -> None:
        """Write requests to merge pull requests to the topic `jobs`. The keys of `wishes` are job ids."""
        ...

    async def request_report(self, record: PullRecord) -> None: ...

    async def has_poller(self) -> bool: ...


class FleetMergeWork(FleetPullWork, MergeFleet):
    @override
    async def read_current(self, workspaces: Collection[str]) -> Mapping[str, PullRecord]:
        return await self._jobs.pull_requests(workspaces, await self._ends.of_all())

    @override
    async def write_wishes(self, wishes: Mapping[str, MergeWish]) -> None:
        await write_facts(self._fleet, {job: MergeAsked(wish=wish) for job, wish in wishes.items()})

    @override
    async def request_report(self, record: PullRecord) -> None:
        await request_report(self._fleet, record)

    @override
    async def has_poller(self) -> bool:
        return await has_poller(self._fleet)


@dataclass(slots=True)
class _AwaitedPull:
    """A listed pull request that has no outcome yet."""

    listed: ListedPull
    wish: MergeWish
    runner_seen_at: int
    detail: str = ""


class MergeCommand:
    """One run of `convoy pr merge`. If one pull request fails, the others are still merged."""

    def __init__(
        self,
        fleet: MergeFleet,
        now: Callable[[], int],
        on_note: Callable[[ListedPull, str], None],
        on_end: Callable[[ListedPull, EndOutcome], None],
    ) -> None:
        self._fleet = fleet
        self._now = now
        self._on_note = on_note
        self._on_end = on_end
        self._awaited: dict[str, _AwaitedPull] = {}
        self._patience = PullPatience(lambda: now() / 1000)
        self._progress_at = now()
        self._stall_ms = STALL_MS
        self._writing = asyncio.Lock()  # a renewal must not overtake a withdrawal

    async def run(self, pulls: Sequence[ListedPull]) -> None:
        """Queue pull requests for merging, merge each at its turn, and call `on_end` with each outcome.

        Raise `Unavailable` if the fleet's topics can't be read or written.
        """
        for listed in pulls:
            try:
                await self._add(listed)
            except (BadInput, Unavailable) as error:
                self._on_end(listed, NotEnded.of(error))
        renewal = asyncio.create_task(self._keep_wishes())
        try:
            await self._renew()
            while self._awaited:
                await asyncio.sleep(POLL_SECONDS)
                await self._advance_all()
        finally:
            renewal.cancel()
            await asyncio.wait([renewal])
            with suppress(Unavailable, TimeoutError):  # they expire anyway
                async with asyncio.timeout(_EXIT_SECONDS):
                    await self._write(self._awaited.values(), until=0)

    async def _add(self, listed: ListedPull) -> None:
        record = listed.record
        async with self._fleet.forge_of(record) as forge:
            pull = await forge.pull_request(listed.pull.number)
        if pull.base != listed.pull.base:  # the git worker would ignore the wish, without a report
            self._on_end(listed, _OTHER_BASE)
            return
        if record.report.stage.has_ended or record.report.is_refused:  # the listing has outdated that
            await self._fleet.request_report(record)
        acceptance = PullAcceptance(
            key=uuid.uuid4().hex, by=listed.login, head=listed.pull.commit, is_command=True
        )
        wish = MergeWish(acceptance=acceptance, base=pull.base, until=0)
        self._awaited[record.workspace] = _AwaitedPull(listed, wish, self._now())

    async def _keep_wishes(self) -> None:
        while True:
            await asyncio.sleep(RENEW_SECONDS)
            with suppress(Unavailable):  # the next one is still in time
                await self._renew()

    async def _renew(self) -> None:
        await self._write(self._awaited.values(), until=self._now() + WISH_MS)

    async def _write(self, pulls: Collection[_AwaitedPull], *, until: int) -> None:
        async with self._writing:
            if wishes := {one.listed.record.jobs[0].job_id: replace(one.wish, until=until) for one in pulls}:
                await self._fleet.write_wishes(wishes)

    async def _advance_all(self) -> None:
        records = await self._fleet.read_current([*self._awaited])
        is_polled = await self._fleet.has_poller()
        # The longer limit stays after a long check has ended, since CI and the merge still follow.
        self._stall_ms = max((self._stall_ms, *map(choose_stall_limit, records.values())))
        is_stalled = self._now() >= self._progress_at + self._stall_ms
        for workspace, awaited in list(self._awaited.items()):
            outcome = None
            if record := records.get(workspace):  # a Redis that is being refilled lacks some
                wish = record.jobs[0].notes.merge_wish
                if wish and wish.acceptance != awaited.wish.acceptance:
                    self._end(workspace, NotEnded("another `convoy pr merge` has taken it over"))
                    continue
                try:
                    outcome = await self._advance(awaited, record, is_polled=is_polled)
                except (BadInput, Unavailable) as error:
                    outcome = NotEnded.of(error)
            if outcome is None and is_stalled:
                outcome = NotEnded(
                    f"the queue has not merged it within {duration(self._stall_ms / 1000)}. Try again"
                )
            if outcome is not None:
                self._end(workspace, outcome)
                await self._write([awaited], until=0)

    def _end(self, workspace: str, outcome: EndOutcome) -> None:
        self._progress_at = self._now()
        self._on_end(self._awaited.pop(workspace).listed, outcome)

    async def _advance(
        self, awaited: _AwaitedPull, record: PullRecord, *, is_polled: bool
    ) -> EndOutcome | None:
        report = record.report
        if report.stage is PullStage.MERGED:
            return PullEnd.MERGED
        if reason := why_give_up(record, awaited.wish.acceptance, current_audience()):
            return NotEnded(reason)
        if report.at and has_seen(report, awaited.wish.acceptance):
            if is_in_forge_queue(report):
                return PullEnd.ENQUEUED
            if report.seen and report.mergeable_base:
                return await self._merge(awaited.listed, record, report.seen)
            if report.detail not in ("", awaited.detail):
                awaited.detail = report.detail
                self._on_note(awaited.listed, report.detail)
        self._patience.check(record, is_polled=is_polled)
        await self._check_runner(awaited, record)
        return None

    async def _check_runner(self, awaited: _AwaitedPull, record: PullRecord) -> None:
        is_pending = record.retest is not None and record.retest.outcome is RetestOutcome.PENDING
        if not is_pending or await self._fleet.has_runner(record.workspace):
            awaited.runner_seen_at = self._now()
        elif self._now() >= awaited.runner_seen_at + NO_RUNNER_MS:
            reason = f"no runner has checked its merge within {duration(NO_RUNNER_MS / 1000)}"
            raise Unavailable("runner", reason, "Check that one of this version is running: convoy doctor")

    async def _merge(
        self, listed: ListedPull, record: PullRecord, seen: PullObservation
    ) -> EndOutcome | None:
        """Make the last call. Return None if the report turns out to be outdated."""
        # Other merges may have taken minutes since the record was read.
        current = await self._fleet.current(record.workspace) or record
        if current.report != record.report:
            return None
        latest = await PullEnding(self._fleet, PullRequestState.MERGED, self._now).look(current)
        pull = latest.pull
        if pull.state is PullRequestState.MERGED:
            return PullEnd.MERGED
        if pull.base != listed.pull.base:
            return _OTHER_BASE
        is_done = False
        if pull.commit == seen.head:
            if latest.obstacle:
                return NotEnded(latest.obstacle)
            read_tips = partial(self._fleet.tips, latest.record)
            base = record.report.mergeable_base
            try:
                async with self._fleet.forge_of(record) as forge:
                    is_done = await merge_tested(forge, pull, base, record.merge_method, read_tips)
            except MergeRefusal as refusal:
                return NotEnded(refusal.explanation)
        if not is_done:
            await self._fleet.request_report(record)
            return None
        if seen.forge_queue:
            return PullEnd.ENQUEUED
        if record.retest:
            self._on_note(listed, describe_retest(record.retest, pull.base))
        return PullEnd.MERGED
