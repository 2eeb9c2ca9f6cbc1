"""`convoy status | down`: shows the result of the user's branch and the fleet, and stops the fleet."""

import asyncio
import sys
import time
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated

import psutil
import typer

from codeconvoy.orchestrator.fleet.fleet import Fleet, now_ms
from codeconvoy.orchestrator.fleet.settings import Settings, load_settings
from codeconvoy.orchestrator.fleet.wording import duration, plain
from codeconvoy.orchestrator.hosting.local.data_directory import LOGS, fleet_process, is_up
from codeconvoy.orchestrator.hosting.local.job_fleet import jobs_of_roles
from codeconvoy.orchestrator.hosting.local.reservations import (
    STOP_SECONDS,
    has_fleet,
    has_history,
    is_on_demand,
    join,
    linger_left,
)
from codeconvoy.orchestrator.ui.board.listening import announced_link
from codeconvoy.orchestrator.ui.cli.common import (
    Output,
    OutputOption,
    has_live_view,
    print_json,
    print_note,
    read_fleet,
    stdout,
    with_fleet,
)
from codeconvoy.orchestrator.ui.cli.group_names import named_group
from codeconvoy.orchestrator.ui.cli.interrupts import cancel_and_wait
from codeconvoy.orchestrator.ui.cli.own_fleet import Interrupted, open_job_lines
from codeconvoy.orchestrator.ui.cli.terminal.cells import named_row, printable
from codeconvoy.orchestrator.ui.cli.terminal.inbox import inbox_lines, other_lines
from codeconvoy.orchestrator.views.as_json import job_json
from codeconvoy.orchestrator.views.inbox import BranchInbox, inbox_json, main_inbox, read_inboxes
from codeconvoy.orchestrator.views.job_view import JobView, read_job_views
from codeconvoy.orchestrator.views.user_branch import jobs_in_view
from codeconvoy.schemas.errors import BadInput, ConvoyError, Unavailable
from codeconvoy.schemas.job.state import JobState

ENDED_SHOWN = 5
_POLL_SECONDS = 0.1
_KINDS = {
    "on_demand": "on demand{process}; it stops after its last job",
    "standing": "standing{process}; `convoy down` stops it",
    "external": "set by CONVOY_KAFKA and CONVOY_REDIS; `convoy doctor` checks it",
    "stopped": "not running",
}
_LINGERING = "on demand{process}, and idle; it stops in {left}"
_OTHER_LINES = 3
"""The number of terminal lines that are reserved for the board, the fleet and the shell's prompt."""


def status(
    output: OutputOption = Output.TEXT,
    is_review: Annotated[
        bool, typer.Option("--review", "-r", help="Read each goal's diff, and drop, tell, open or apply.")
    ] = False,
    name: Annotated[
        str | None, typer.Argument(metavar="[GROUP]", help="Show the targets of this group instead.")
    ] = None,
) -> None:
    """Show the result of your branch: which goals are ready, what needs you, and the next command.

    The recent results of other branches and the fleet follow, a line each.

    ```sh
    convoy status
    convoy status --review
    convoy status -o json | jq -r .result.next
    ```
    """
    if name is not None:
        _show_group(name, output, is_review=is_review)
        return
    settings = load_settings()
    has_jobs = has_fleet(settings) or has_history(settings)
    if is_review:
        _review(output, has_jobs=has_jobs)
        return
    left = linger_left(settings, print_note)
    kind = _kind_of(settings)
    process = fleet_process(settings.data) if kind in ("on_demand", "standing") else None
    link = announced_link(settings.data)
    read = partial(_read_results, has_workers=kind != "stopped" and left is None)
    if output is Output.JSON:
        views, inboxes = read_fleet(read, may_linger=False) if has_jobs else ((), ())
        current = next((inbox for inbox in inboxes if inbox.is_current), None)
        print_json(
            {
                "fleet": kind,
                "stops_in_seconds": left,
                "pid": process and process.pid,
                "board": link and link.to(),
                "jobs": [job_json(view, now_ms()) for view in views],
                "result": current and inbox_json(current),
                "other_results": [
                    inbox_json(inbox) for inbox in inboxes if inbox.is_pending and inbox is not current
                ],
            }
        )
        return
    try:
        _print_results(read_fleet(read, may_linger=False)[1] if has_jobs else ())
    except ConvoyError:  # an unhealthy fleet can't list its jobs
        if process is not None:
            _print_row("logs", str(settings.data / LOGS))
        raise
    finally:
        if link is not None:
            _print_row("board", link.to())
        described = _KINDS[kind] if left is None else _LINGERING
        pid = f", process {process.pid}" if process else ""
        _print_row("fleet", described.format(process=pid, left=duration(left or 0)))


def _show_group(name: str, output: Output, *, is_review: bool) -> None:
    if is_review:
        raise BadInput("--review", "it is for the result of one branch", "Read a target: convoy diff JOB")
    with named_group(name, output) as group:
        if group is None:
            remedy = "For a job, use `convoy watch JOB`. Name another owner's group as OWNER/NAME"
            raise BadInput("GROUP", f"there is no group {name!r}", remedy)
        group.status()


def _review(output: Output, *, has_jobs: bool) -> None:
    if not has_live_view(output):
        raise BadInput("--review", "it needs a terminal", "Use `convoy diff`, `undo`, `tell` and `apply`")
    if not has_jobs:
        raise BadInput("--review", "there is no job yet", "`convoy run` starts one")
    from codeconvoy.orchestrator.ui.cli.reviewing import review  # slow to import

    review()


def _print_results(inboxes: Sequence[BranchInbox]) -> None:
    console = stdout()
    if (main := main_inbox(inboxes)) is None:
        no_jobs = "none of yours is recent; `convoy jobs` lists others" if inboxes else "none"
        _print_row("jobs", no_jobs)
        return
    others = list(other_lines(inboxes, main, console.width))
    height = console.height - len(others) - _OTHER_LINES if console.is_terminal else sys.maxsize
    if not main.is_current and main.is_local:
        console.print(f"You have no job for this branch. The latest result is in {plain(main.repository)}:")
    lines = inbox_lines(main, now_ms(), console.width, height, can_review=has_live_view())
    for line in printable([*lines, *others], console):
        console.print(line)


def down() -> None:
    """Stop the fleet of this directory, as Ctrl-C would.

    A fleet on demand first cancels its jobs, which publish what is ready. The jobs of `convoy up` stay
    open. In both cases, `convoy retry` continues them.

    ```sh
    convoy down
    ```
    """
    settings = load_settings()
    lines: Sequence[str] = ()
    # Without a reservation, the fleet might begin to stop by itself, and the signal would cut that short.
    with join(settings, print_note) as grant:
        if not is_up(settings.data):
            print_note(f"No fleet is running in {settings.data}")
            return
        if (process := fleet_process(settings.data)) is None:
            reason = f"the one in {settings.data} runs as another user, or in another container"
            raise Unavailable("fleet", reason, "Run `convoy down` there")
        try:
            if grant is not None:
                lines = with_fleet(partial(_cancel_jobs, roles=grant.running), prepares=True)
            elif not (settings.kafka or settings.redis):  # else they may name another fleet
                lines = open_job_lines(with_fleet(_read_open_jobs, prepares=True))
        except ConvoyError as error:
            print_note(f"Warning: jobs may stay open, and `convoy status` lists them: {error}")
        print_note("Stopping the fleet…")
        with suppress(psutil.NoSuchProcess):
            process.terminate()
    for line in lines:
        print_note(line)
    _wait_for_end(settings, process)
    print_note("The fleet has stopped.")


async def _read_open_jobs(fleet: Fleet) -> Sequence[JobState]:
    return await fleet.jobs().recent(ended=0)


async def _read_results(
    fleet: Fleet, *, has_workers: bool
) -> tuple[Sequence[JobView], Sequence[BranchInbox]]:
    """Return views of the open and the latest jobs, and the results of recent jobs and of this branch."""
    jobs = await jobs_in_view(fleet.jobs(), Path.cwd())
    shown = [job for job in jobs if not job.ended] + [job for job in jobs if job.ended][:ENDED_SHOWN]
    inboxes = [
        replace(inbox, has_workers=has_workers) for inbox in await read_inboxes(fleet, jobs, Path.cwd())
    ]
    return await read_job_views(fleet, shown), inboxes


async def _cancel_jobs(fleet: Fleet, roles: Collection[str]) -> list[str]:
    """Cancel the jobs that workers of these roles work on. Return how each can be continued."""
    ids = [job.job_id for job in jobs_of_roles(await _read_open_jobs(fleet), roles)]
    if ids:
        print_note("Stopping the agents, and publishing what is ready…")
    ends = await asyncio.gather(*(cancel_and_wait(fleet, job_id) for job_id in ids))
    notices = []
    for job_id, has_ended in zip(ids, ends, strict=True):
        notice = Interrupted.IS_KEPT if has_ended else Interrupted.UNFINISHED
        notices.append(notice.format(job=job_id))
    return notices


def _wait_for_end(settings: Settings, process: psutil.Process) -> None:
    deadline = time.monotonic() + STOP_SECONDS
    while is_up(settings.data) or is_on_demand(settings):
        if not process.is_running():  # another fleet has started already
            return
        if time.monotonic() > deadline:
            reason = f"it is still stopping after {STOP_SECONDS:.0f} s"
            raise Unavailable("fleet", reason, f"Run `convoy down` again, or see {settings.data / LOGS}")
        time.sleep(_POLL_SECONDS)


def _kind_of(settings: Settings) -> str:
    if is_on_demand(settings):
        return "on_demand"
    if is_up(settings.data):
        return "standing"
    if has_fleet(settings):
        return "external"
    return "stopped"


def _print_row(name: str, value: str) -> None:
    stdout().print(named_row(name, plain(value)), soft_wrap=True)
