"""Runs `convoy pr fix`: asks the fleet to fix pull requests, and shows the jobs that it starts.

The requests are withdrawn when the command ends.
"""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import cache, partial

from redis.exceptions import RedisError

from codeconvoy.orchestrator.actions.pull_requests.wishes import (
    ask_for_upkeep,
    current_records,
    end_upkeeps,
    running_fixes,
)
from codeconvoy.orchestrator.client.fix_request import FixOptions, FixRequest, prepare_request
from codeconvoy.orchestrator.client.pull_watch import POLL_SECONDS, PullPatience, read_polled
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, counted
from codeconvoy.orchestrator.ui.cli.common import Output, print_json, print_line, print_note
from codeconvoy.orchestrator.ui.cli.connecting import terminal_control, with_fleet
from codeconvoy.orchestrator.ui.cli.interrupts import cancel_and_wait
from codeconvoy.orchestrator.ui.cli.own_fleet import Interrupted
from codeconvoy.orchestrator.ui.cli.pulls.watching import PullProgress
from codeconvoy.orchestrator.ui.cli.watching import show_to_end
from codeconvoy.schemas.budget import dollars
from codeconvoy.schemas.errors import ConvoyError
from codeconvoy.schemas.parts.pull_records import PullReport

type FixProblems = Mapping[str, ConvoyError | None]
"""The workspaces whose pull requests have feedback left, each with its error if there was one."""


class FixWatch:
    """One run of `convoy pr fix`, with its request to the fleet for each pull request's workspace."""

    def __init__(self, options: FixOptions, budget: float | None, output: Output, is_verbose: bool) -> None:
        self._options = options
        self._budget = budget
        self._output = output
        self._is_verbose = is_verbose
        self._control = terminal_control()
        self._note_once = cache(print_note)
        self._requests: dict[str, FixRequest] = {}
        self._open: dict[str, PullProgress] = {}
        self._problems: dict[str, ConvoyError | None] = {}

    def run(self, workspaces: Sequence[str]) -> FixProblems:
        is_interrupted = False
        try:
            with_fleet(lambda fleet: self._ask_all(fleet, workspaces))
        except KeyboardInterrupt:
            is_interrupted = True
            raise
        finally:
            if self._open:
                with self._noting_left():
                    with_fleet(lambda fleet: self._take_back(fleet, list(self._open), is_interrupted))
        return self._problems

    async def _ask_all(self, fleet: Fleet, workspaces: Sequence[str]) -> None:
        """Single requests run one by one, each with the rest of the budget. Lasting ones share equally."""
        usd = self._budget
        if usd and workspaces and self._options.is_lasting:
            usd /= len(workspaces)
        for workspace in workspaces:
            try:
                request = await prepare_request(fleet, workspace, self._options, usd, print_note)
            except ConvoyError as error:
                self._problems[workspace] = error
                continue
            self._requests[workspace] = request
            self._open[workspace] = PullProgress(request.record)
            await ask_for_upkeep(fleet, request.record, request.upkeep)
            if self._options.is_lasting:
                print_note(_watching_line(request))
            else:
                await self._follow(fleet)
                usd = usd and self._requests[workspace].left_usd
        await self._follow(fleet)

    async def _follow(self, fleet: Fleet) -> None:
        patience = PullPatience()
        read = self._control.read_through_outage
        while self._open:
            await asyncio.sleep(POLL_SECONDS)
            records, is_polled = await read(partial(read_polled, fleet, list(self._open)))
            for workspace in list(self._open):
                request = self._requests[workspace]
                record = records.get(workspace)
                try:
                    if record and any(request.upkeep in job.notes.upkeeps for job in record.jobs):
                        request = replace(request, record=record)
                        self._requests[workspace] = request
                        if await self._show(fleet, request):
                            continue
                        patience.check(record, is_polled=is_polled)
                    else:  # the request has not reached the projection
                        patience.check(request.record, is_polled=False)
                except ConvoyError as error:
                    self._problems[workspace] = error
                    await self._take_back(fleet, [workspace])

    async def _show(self, fleet: Fleet, request: FixRequest) -> bool:
        """Show what is new, and return whether the request is finished."""
        record = request.record
        progress = self._open[record.workspace]
        for note in _notes_on(record.report):
            self._note_once(note)
        show = partial(
            show_to_end, fleet, output=self._output, is_new=True, is_joined=True, is_verbose=self._is_verbose
        )
        await progress.show_jobs(fleet, record, show)
        if record.running:
            return False  # that job has ended by now
        if request.ending is None:
            request.check_forge()
            if request.upkeep.is_lasting:
                progress.note_wait(record)
            return False
        await self._take_back(fleet, [record.workspace])
        _print_outcome(request, self._output)
        if request.has_failed:
            self._problems[record.workspace] = None
        return True

    async def _take_back(self, fleet: Fleet, workspaces: Sequence[str], is_interrupted: bool = False) -> None:
        """End some requests. On a local fleet, Ctrl-C also cancels their fixes, as it does with any job."""
        requests = [self._requests[workspace] for workspace in workspaces]
        for request in requests:
            if request.upkeep.id not in request.record.report.memory.served:
                await end_upkeeps(fleet, request.record, [request.upkeep])
            self._open.pop(request.record.workspace, None)
        own = {request.upkeep.id for request in requests}
        records = (await current_records(fleet, workspaces)).values()
        for job in (job for record in records for job in running_fixes(record) if job.serves in own):
            then = Interrupted.GOES_ON
            if is_interrupted and self._control.starts_workers:
                print_note("Stopping the agents, and publishing what is ready")
                has_ended = await cancel_and_wait(fleet, job.job_id)
                then = Interrupted.IS_KEPT if has_ended else Interrupted.UNFINISHED
            print_note(then.describe(job.job_id))

    @contextmanager
    def _noting_left(self) -> Iterator[None]:
        try:
            yield
        except ConvoyError, RedisError, KeyboardInterrupt:
            for workspace in self._open:
                record = self._requests[workspace].record
                advice = f"End that: convoy cancel {record.jobs[0].job_id[:SHORT_ID]}"
                print_note(f"The fleet may still look after {record.link.url}. {advice}")
            raise


def _watching_line(request: FixRequest) -> str:
    upkeep = request.upkeep
    every = f" every {upkeep.interval_seconds:g} s" if upkeep.interval_seconds else ""
    money = f"up to {dollars(upkeep.usd)}" if upkeep.usd else "no budget"
    return f"Watching {request.record.link.url}{every}: {money}, {counted(upkeep.rounds, 'round')}"


def _skipped(report: PullReport) -> tuple[str, ...]:
    return (*report.seen.skipped, *report.seen.unreadable) if report.seen else ()


def _notes_on(report: PullReport) -> Iterator[str]:
    for line in report.seen.ignored if report.seen else ():
        yield f"Ignoring the {line}. --trust LOGIN overrides that"
    for title in report.seen.remarks if report.seen else ():
        yield f"The {title} is for your information. For a change, ask with /convoy"
    yield from (f"Skipping the {line}" for line in _skipped(report))
    yield from report.remarks
    yield from report.unsent.values()


def _print_outcome(request: FixRequest, output: Output) -> None:
    record = request.record
    report = record.report
    rounds = record.rounds_of(request.upkeep)
    if output is Output.JSON:
        print_json(
            {
                "pull_request": record.link.url,
                "state": request.state,
                "rounds": rounds,
                "replies": request.replies,
                "spent_usd": float(record.spent_on(request.upkeep)) if request.upkeep.usd else None,
                "stopped": request.ending,
                "unsent_replies": len(report.unsent),
                "skipped": _skipped(report),
            }
        )
        return
    parts = [f"{record.link.url} is {request.state}"]
    if rounds or request.replies:
        parts.append(f"{counted(rounds, 'round')}, {counted(request.replies, 'request')} answered")
    elif not (request.ending or report.unsent):
        parts.append("no new feedback")
    if request.ending:
        parts.append(request.ending)
    if report.unsent:
        parts.append(f"{counted(len(report.unsent), 'comment')} not posted: run the command again")
    parts += (f"skipped the {line}" for line in _skipped(report))
    print_line("; ".join(parts))
