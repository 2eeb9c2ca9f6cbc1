"""Shows a job while it runs, and its summary at its end."""

import asyncio
import os
import time
from collections.abc import Awaitable, Callable, Collection, Coroutine, Iterable
from contextlib import AbstractAsyncContextManager, nullcontext, suppress
from dataclasses import replace
from pathlib import Path
from typing import NoReturn

import typer
from msgspec import structs

from codeconvoy.orchestrator.client.control import is_idle
from codeconvoy.orchestrator.client.pull_watch import CiState, read_ci
from codeconvoy.orchestrator.fleet.fleet import Fleet, now_ms
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.ui.board.timelines import Timelines
from codeconvoy.orchestrator.ui.cli.common import (
    Output,
    has_live_view,
    print_json,
    print_line,
    print_note,
    stderr,
    stdout,
    wrapped,
)
from codeconvoy.orchestrator.ui.cli.connecting import read_fleet, terminal_control, with_fleet
from codeconvoy.orchestrator.ui.cli.interrupts import interruptible
from codeconvoy.orchestrator.ui.cli.notifications import Notifier
from codeconvoy.orchestrator.ui.cli.own_fleet import Interrupted
from codeconvoy.orchestrator.ui.cli.pulls.watching import ending_line, wait_for_ci
from codeconvoy.orchestrator.ui.cli.terminal.brief_summary import (
    RESERVED_LINES,
    brief_summary,
    is_worth_review,
)
from codeconvoy.orchestrator.ui.cli.terminal.cells import NAME_WIDTH, named_row, printable
from codeconvoy.orchestrator.ui.cli.terminal.inbox import inbox_lines
from codeconvoy.orchestrator.ui.cli.terminal.job_events import (
    everyday_events,
    lasting_notices,
    verbose_events,
)
from codeconvoy.orchestrator.ui.cli.terminal.patches import coloured
from codeconvoy.orchestrator.ui.cli.terminal.result_summary import REVIEW_COMMAND, summary_lines
from codeconvoy.orchestrator.ui.cli.terminal.screen import status_text
from codeconvoy.orchestrator.ui.cli.terminal.summary import job_rows
from codeconvoy.orchestrator.views.jobs.as_json import gate_json, job_json
from codeconvoy.orchestrator.views.jobs.job_view import JobView, read_job_view, with_absent_roles
from codeconvoy.orchestrator.views.lookup import ID_LENGTH, POLL_SECONDS, SETTLE_SECONDS, find_job
from codeconvoy.orchestrator.views.needs_person.person_requests import awaits_person
from codeconvoy.orchestrator.views.pull_requests.pull_status import asks_for_ci
from codeconvoy.orchestrator.views.results.diff_size import with_diff_size
from codeconvoy.orchestrator.views.results.inbox import BranchInbox
from codeconvoy.orchestrator.views.results.job_result import read_job_diff
from codeconvoy.orchestrator.views.results.job_step import (
    read_applied_goals,
    read_ended_result,
    read_result_of_job,
    step_of,
)
from codeconvoy.orchestrator.views.results.left_work import draft_commands
from codeconvoy.orchestrator.views.results.summary import summarize_job, summarize_result
from codeconvoy.orchestrator.views.tasks.waiting import normal_wait
from codeconvoy.orchestrator.views.titles import label_of
from codeconvoy.schemas.errors import ConvoyError, Unavailable
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job.state_parts.campaign_progress import Pilot
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.workers.machine.disk_space import ignoring_full_disk
from codeconvoy.workers.waiting.backoff import until_tick
lazy from codeconvoy.orchestrator.ui.cli.live.branch import follow_branch, until_left
lazy from codeconvoy.orchestrator.ui.cli.live.terminal import live_view
lazy from codeconvoy.orchestrator.ui.cli.live.view import LiveView

PROJECTION_SECONDS = 30.0
"""How long a job that was just submitted may take to reach the projection."""
QUIET_SECONDS = 60.0
"""After this time without progress, the reason is printed."""
QUIET_POLL_SECONDS = 0.5
"""The time between polls once nothing has changed for `SETTLE_SECONDS`, as while agents think."""
PILOT_LINES = 500
LOGGED_GOALS = 40
"""If a job has more goals, its whole summary lists only the most urgent ones."""

type Show = Callable[[JobView | None, JobView], None]


def exit_with(job: JobState, ci: CiState | None = None) -> None:
    """Exit with 1 unless a job has succeeded and, if `ci` is given, its pull request has passed CI.

    A job that has failed only in its push counts as a success once CI has passed. One with unfinished work
    does not.
    """
    is_done = job.status is JobStatus.SUCCEEDED
    if ci is not None:
        link = job.published.pull_request if job.published else None
        is_done = ci.has_passed and (is_done or bool(link and link.problem and not link.is_draft))
    if not is_done:
        raise typer.Exit(1)


async def show_ci(fleet: Fleet, job: JobState, output: Output, *, is_verbose: bool) -> CiState | None:
    """If CI is the last check of an ended job, wait for CI, print its verdict, and return its state.

    Otherwise return None. Jobs that the fleet starts meanwhile to fix CI are shown as text, but not as JSON,
    so that every line of JSON is about `job`.
    """

    async def show(job_id: str) -> None:
        if output is Output.TEXT:
            await show_to_end(fleet, job_id, output, is_new=True, is_joined=True, is_verbose=is_verbose)
        else:
            await follow(fleet, job_id, lambda _before, _view: None)

    if (first := await terminal_control().read_through_outage(lambda: read_ci(fleet, job))) is None:
        return None
    state = await wait_for_ci(fleet, job.job_id, first, show)
    if output is Output.JSON:
        print_note(ending_line(state))
        await print_watched_job(fleet, await follow(fleet, job.job_id, lambda _before, _view: None))
    else:
        print_line(ending_line(state))
    return state


async def show_to_end(
    fleet: Fleet,
    job_id: str,
    output: Output,
    *,
    is_new: bool = False,
    is_joined: bool = False,
    is_verbose: bool = False,
    has_own_summary: bool = False,
    shows_branch: bool = False,
    shows_events: bool = True,
) -> JobState:
    """Watch a job until it has ended, print its summary, and return the job.

    The job is shown in the live view, as lines, or as JSON.

    Args:
        is_new: the job has just started, so its end causes a notification even if it has ended already.
        is_joined: the job is new, but this command has not submitted it, so its first events may be old.
        has_own_summary: the caller reports a success itself, so only a failure gets a summary.
        shows_branch: the live view shows all jobs of the branch, and may stay open after this job's end.
            The user can retry, drop and add goals there, so the returned job has the status of all that work.
        shows_events: False if an interrupted watch has printed the job's events, so only its summary is left.

    Raises:
        typer.Exit: the user has detached, and the job goes on.
    """
    notifier = Notifier(fleet, os.environ)
    console = stdout()
    has_screen = has_live_view(output, is_verbose=is_verbose)
    replays_goals = output is Output.TEXT and not (has_screen or is_verbose) and (is_joined or not is_new)
    applied = await _read_applied(fleet, job_id) if replays_goals else ()
    async with _live_view(fleet) if has_screen else nullcontext() as live:

        def show(before: JobView | None, view: JobView) -> None:
            notifier.update(view.job, is_new=is_new)
            if output is Output.JSON:
                if not view.job.ended:  # the last line waits for the next step
                    print_json(watched_json(view, None))
                return
            if live is not None:
                live.show(view)
            if shows_events and (before is None or _has_changed(before, view)):
                lines = _event_lines(
                    before,
                    view,
                    applied,
                    has_screen=has_screen,
                    is_verbose=is_verbose,
                    is_new=is_new and not is_joined,
                )
                for line in lines:
                    console.print(wrapped(line, console) if live else line, soft_wrap=True)

        async def show_pilot(job: JobState) -> None:
            if output is Output.TEXT:
                await _show_pilot(fleet, job, live)

        following = follow(
            fleet,
            job_id,
            show,
            is_live=live is not None,
            on_pilot=show_pilot,
            on_standstill=live.show_standstill if live else None,
        )
        ended = await (following if live is None else _until_left(live, following, notifier, shows_branch))
    if ended is None:
        await _detach(job_id, live.job.job if live and live.job else None)
    if output is Output.JSON:
        await print_watched_job(fleet, ended)
    await notifier.finish()
    if output is Output.JSON or (has_own_summary and ended.status is JobStatus.SUCCEEDED):
        return ended
    has_shown_branch = shows_branch and live is not None and live.has_content.is_set()
    is_brief = live is not None or (bool(ended.planning.turn_count) and not is_verbose)
    return await print_end(fleet, ended, live, has_shown_branch=has_shown_branch, is_brief=is_brief)


async def _read_applied(fleet: Fleet, job_id: str) -> Collection[str]:
    job = await terminal_control().read_through_outage(lambda: fleet.jobs().job(job_id))
    return await read_applied_goals(fleet, job, Path.cwd())


async def print_end(
    fleet: Fleet, ended: JobState, live: LiveView | None, *, has_shown_branch: bool, is_brief: bool
) -> JobState:
    """Print the summary at the end of a watch, and return the job with the status to exit with.

    If the live view has shown the whole branch, that status covers later jobs too, such as a retry that the
    user has started there. The summary is then that of the branch's result, if there is a later job.
    """
    inbox = await read_ended_result(fleet, ended, Path.cwd())
    # A pull request's verdict is that of CI, which the caller waits for.
    shown = inbox.seen_from(ended) if inbox and has_shown_branch and not asks_for_ci(ended) else None
    if shown is not None and shown.job.job_id != ended.job_id:
        await _print_result(fleet, shown)
    else:
        await _print_summary(fleet, ended, inbox, live, is_brief=is_brief)
    return ended if shown is None else structs.replace(ended, status=shown.status_since(ended))


def _live_view(fleet: Fleet) -> AbstractAsyncContextManager[LiveView]:
    return live_view(fleet)


async def _until_left(
    live: LiveView, following: Coroutine[None, None, JobState], notifier: Notifier, shows_branch: bool
) -> JobState | None:
    """Return the job at its end; None if the user leaves before."""
    await until_left(live, following, *([follow_branch(live, notifier)] if shows_branch else []))
    return live.job.job if live.job and live.job.job.ended else None


async def _detach(job_id: str, job: JobState | None) -> NoReturn:
    control = terminal_control()
    if job is not None and awaits_person(job):
        async with control.reserved(writes=False) as grant:
            if is_idle(job, grant):  # a fleet without workers would stay for ever
                print_note(Interrupted.WAITS.describe(job_id[:SHORT_ID]))
                raise typer.Exit
    await asyncio.to_thread(control.keep_fleet, job_id)
    print_note(f"The job goes on. Come back: convoy watch {job_id[:SHORT_ID]}")
    raise typer.Exit


async def _print_result(fleet: Fleet, inbox: BranchInbox) -> None:
    """Print the goals of all jobs of a branch, as `convoy status` does."""
    console = stdout()
    summary = await with_diff_size(fleet, summarize_result(inbox, now_ms()), inbox)
    height = console.height - RESERVED_LINES
    lines = inbox_lines(inbox, summary, now_ms(), console.width, height, can_review=False)
    for line in printable(lines, console):
        console.print(line)


async def _print_summary(
    fleet: Fleet, job: JobState, inbox: BranchInbox | None, live: LiveView | None, *, is_brief: bool = False
) -> None:
    console = stdout()
    view = await terminal_control().read_through_outage(lambda: read_job_view(fleet, job))
    view = replace(view, timeline=live.job.timeline if live and live.job else None)
    result = await with_diff_size(fleet, summarize_job(view, inbox, now_ms()), job)
    if is_brief:
        for line in printable(brief_summary(view, inbox, result, now_ms(), console), console):
            console.print(line)
        return
    unsettled = inbox.without_settled(job) if inbox else job
    drafts = [(label_of(state), command) for state, command in await draft_commands(fleet, unsettled)]
    console.print()
    result = replace(result, usd=0)  # the row `spent` has the cost
    lines = summary_lines(result, status_text(view, inbox), console.width, LOGGED_GOALS)
    for line in printable(lines, console):
        console.print(line)
    for name, value, _ in job_rows(view, now_ms(), drafts, inbox, result.size.moves):
        console.print(f"{name:<{NAME_WIDTH}}{wrapped(value, console, NAME_WIDTH)}", soft_wrap=True)


def show_job(wanted: str, output: Output) -> None:
    """Print the summary of a job as it is now, without waiting for its end."""

    async def work(fleet: Fleet) -> None:
        job = await find_job(fleet.jobs(), wanted)
        if output is Output.JSON:
            await print_watched_job(fleet, job)
        else:
            await _print_summary(fleet, job, await read_result_of_job(fleet, job, Path.cwd()), None)

    read_fleet(work)


def offer_review(job: JobState, output: Output, *, is_verbose: bool) -> None:
    """Print the command that reopens the live view, if that was used and there is work to review."""
    if has_live_view(output, is_verbose=is_verbose) and is_worth_review(job):
        stdout().print(named_row("review", REVIEW_COMMAND))


async def _show_pilot(fleet: Fleet, job: JobState, live: LiveView | None) -> None:
    """Show the start of a job's diff. The request that follows names the command for all of it."""
    try:
        lines = (await read_job_diff(fleet, job, with_binary=False)).patch.splitlines(keepends=True)
    except ConvoyError as error:
        print_note(f"Warning: the pilot's diff can't be read now: {error}")
        return
    diff = coloured(b"".join(lines[:PILOT_LINES]))
    if len(lines) > PILOT_LINES:
        diff.append(f"… and {len(lines) - PILOT_LINES:,} more lines\n")
    if live is None:
        stdout().print(diff, soft_wrap=True, end="")
    elif not (live.has_page or live.form.prompt):
        live.open_text("The pilot's diff", [diff])


async def print_watched_job(fleet: Fleet, job: JobState) -> None:
    view = await terminal_control().read_through_outage(lambda: read_job_view(fleet, job))
    inbox = await read_ended_result(fleet, job, Path.cwd())
    with ignoring_full_disk():
        print_json(watched_json(view, inbox))


def watched_json(view: JobView, inbox: BranchInbox | None) -> dict[str, object]:
    step = step_of(view, inbox) if view.job.ended else None
    return job_json(view, now_ms(), inbox) | {"gate": gate_json(view.observed.gate), "next_step": step}


def _event_lines(
    before: JobView | None,
    view: JobView,
    applied: Collection[str],
    *,
    has_screen: bool,
    is_verbose: bool,
    is_new: bool,
) -> Iterable[str]:
    if has_screen:
        return lasting_notices(before, view)
    events = verbose_events(before, view) if is_verbose else everyday_events(before, view, applied)
    # The first view has all that happened before the watch, without the times.
    when = "earlier " if before is None and not is_new else time.strftime("%H:%M:%S")
    return (f"{when} {line}" for line in events)


def _has_changed(before: JobView, view: JobView) -> bool:
    return (before.job.facts, before.observed, before.undone) != (view.job.facts, view.observed, view.undone)


async def follow(
    fleet: Fleet,
    job_id: str,
    show: Show,
    *,
    is_live: bool = False,
    on_pilot: Callable[[JobState], Awaitable[None]] | None = None,
    on_standstill: Callable[[str], None] | None = None,
) -> JobState:
    """Poll a job in Redis until it has ended, call `show` whenever it has changed, and return it.

    Args:
        is_live: call `show` after every poll, and read the job's timeline for it.
        on_pilot: called once, before `show`, when a campaign waits for the approval of its pilot.
        on_standstill: gets the reason if the job makes no progress for long, and "" when it goes on. It does
            not get ordinary waits, such as a running check. Without it, both are printed to stderr.

    Raises:
        Unavailable: the job does not reach the projection.
    """
    projection = fleet.jobs()
    timelines = Timelines(fleet) if is_live else None
    job: JobState | None = None

    async def read() -> JobView | None:
        nonlocal job, on_pilot
        job = await (projection.job(job_id) if job is None else projection.refreshed(job))
        if job is None:
            return None
        if on_pilot is not None and job.campaign.pilot is Pilot.WAITING and job.ends_as is None:
            await on_pilot(job)
            on_pilot = None
        timeline = None
        if timelines is not None:
            with suppress(ConvoyError):  # Redis has all that is shown, except for past rounds
                timeline = await timelines.of(job)
        return await read_job_view(fleet, job, timeline)

    try:
        return await _poll(fleet, job_id, read, show, on_standstill, every_poll=is_live)
    finally:
        if timelines is not None:
            timelines.cancel()


async def _poll(
    fleet: Fleet,
    job_id: str,
    read: Callable[[], Awaitable[JobView | None]],
    show: Show,
    on_standstill: Callable[[str], None] | None,
    *,
    every_poll: bool,
) -> JobState:
    control = terminal_control()
    before: JobView | None = None
    clock = asyncio.get_running_loop().time
    changed_at = clock()
    is_explained = False
    explained_at = changed_at
    while True:
        view = await control.read_through_outage(read)
        if not is_explained and clock() - changed_at > SETTLE_SECONDS and control.is_disturbed:
            changed_at = clock()  # the cause is printed already
        if view is None and before is None and clock() - changed_at > PROJECTION_SECONDS:
            reason = f"job {job_id} has not appeared in Redis after {PROJECTION_SECONDS:.0f} s"
            raise Unavailable(
                "projection", reason, "Is `convoy projector` running? `convoy watch` resumes watching the job"
            )
        if view is not None:
            job = view.job
            has_changed = before is None or _has_changed(before, view)
            if every_poll or has_changed:
                with ignoring_full_disk():
                    show(before, view)
            if has_changed:
                before = view
                changed_at = clock()
                is_explained = False
                if on_standstill is not None:
                    on_standstill("")
            if job.ended:
                return job
            is_explained = is_explained or bool(job.pause_reason(now_ms()))
        if not is_explained and clock() - max(changed_at, explained_at) > QUIET_SECONDS:
            line, is_explained = await _explain_quiet(fleet, view or before, clock() - changed_at)
            explained_at = clock()
            _report_wait(line, on_standstill, is_standstill=is_explained)
        is_quiet = clock() - changed_at >= SETTLE_SECONDS
        await asyncio.sleep(until_tick(clock(), QUIET_POLL_SECONDS) if is_quiet else POLL_SECONDS)


def _report_wait(line: str, on_standstill: Callable[[str], None] | None, *, is_standstill: bool) -> None:
    if on_standstill is None:
        with ignoring_full_disk():
            stderr().print(line)
    elif is_standstill:
        on_standstill(line)


def watch_job(
    job: str | None, output: Output, *, is_verbose: bool = False, waits_for_ci: bool = True
) -> None:
    was_down = not terminal_control().is_working

    async def work(fleet: Fleet) -> tuple[JobState, CiState | None]:
        projection = fleet.jobs()
        shows_branch = not was_down
        if was_down and not (state := await find_job(projection, job)).ended:
            if not (awaits_person(state) and has_live_view(output, is_verbose=is_verbose)):
                reason = f"none is working on job {state.job_id}"
                raise Unavailable("fleet", reason, f"Continue it: convoy retry {state.job_id}")
            shows_branch = True  # an answer on the screen starts the workers
        # One that was submitted a moment ago may not have reached the projection.
        whole = job if job is not None and len(job) == ID_LENGTH and ":" not in job else ""
        job_id = whole or (await find_job(projection, job)).job_id
        with interruptible(job_id):
            ended = await show_to_end(fleet, job_id, output, is_verbose=is_verbose, shows_branch=shows_branch)
        return ended, await show_ci(fleet, ended, output, is_verbose=is_verbose) if waits_for_ci else None

    ended, ci = with_fleet(work)
    offer_review(ended, output, is_verbose=is_verbose)
    exit_with(ended, ci)


async def _explain_quiet(fleet: Fleet, view: JobView | None, seconds: float) -> tuple[str, bool]:
    """Return a line on why nothing has happened, and whether that is a standstill."""
    no_progress = f"No progress for {seconds:.0f} s."
    if view is None:
        return f"{no_progress} See `convoy doctor`", True
    known = await terminal_control().read_through_outage(lambda: with_absent_roles(fleet, view))
    if line := normal_wait(known.job, known.observed, seconds):
        return line, False
    return f"{no_progress} {known.standstill}", True
