"""`convoy status`: shows the result of the user's branch, and the fleet."""

import re
import sys
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from codeconvoy.orchestrator.fleet.client_records import current_owner
from codeconvoy.orchestrator.fleet.connection import is_on_demand
from codeconvoy.orchestrator.fleet.fleet import Fleet, now_ms
from codeconvoy.orchestrator.fleet.settings import Settings, load_settings
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, duration, plain
from codeconvoy.orchestrator.hosting.local.data_directory import LOGS, fleet_process, is_up
from codeconvoy.orchestrator.hosting.local.reservations import (
    has_fleet,
    has_history,
    linger_left,
)
from codeconvoy.orchestrator.ui.board.listening import announced_link
from codeconvoy.orchestrator.ui.board.urls import short_result_url
from codeconvoy.orchestrator.ui.cli.common import (
    Output,
    OutputOption,
    has_live_view,
    print_json,
    print_note,
    read_fleet,
    stdout,
)
from codeconvoy.orchestrator.ui.cli.group_names import named_group
from codeconvoy.orchestrator.ui.cli.terminal.cells import named_row, printable
from codeconvoy.orchestrator.ui.cli.terminal.inbox import inbox_lines, other_lines
from codeconvoy.orchestrator.views.jobs.as_json import job_json
from codeconvoy.orchestrator.views.jobs.job_view import JobView, read_job_views
from codeconvoy.orchestrator.views.lookup import NAME_OTHER_JOB, NO_JOB_IN_CLONE
from codeconvoy.orchestrator.views.owners import own_jobs
from codeconvoy.orchestrator.views.results.inbox import (
    BranchInbox,
    by_job,
    inbox_json,
    main_inbox,
    read_inboxes,
)
from codeconvoy.orchestrator.views.results.user_branch import jobs_in_view, meant_clone
from codeconvoy.schemas.errors import BadInput, ConvoyError

ENDED_SHOWN = 5
_JOB_ID = re.compile(r"[0-9a-f-]+")
_KINDS = {
    "on_demand": "on demand{process}; it stops when no job or command needs it",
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
        str | None,
        typer.Argument(
            metavar="[JOB|GROUP]", help="Show this job instead, or a group's targets, or one as GROUP:ROW."
        ),
    ] = None,
) -> None:
    """Show the result of your branch: which goals are ready, what needs you, and the next command.

    The recent results of other branches and the fleet follow, a line each.

    ```sh
    convoy status
    convoy status 5f0c
    convoy status --review
    convoy status -o json | jq -r .result.next
    ```
    """
    if name is not None:
        _show_named(name, output, is_review=is_review)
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
        results = by_job(inboxes)
        current = next((inbox for inbox in inboxes if inbox.is_current), None)
        print_json(
            {
                "fleet": kind,
                "stops_in_seconds": left,
                "pid": process and process.pid,
                "board": link and link.to(),
                "jobs": [job_json(view, now_ms(), results.get(view.job.job_id)) for view in views],
                "result": current and inbox_json(current),
                "other_results": [
                    inbox_json(inbox) for inbox in inboxes if inbox.is_pending and inbox is not current
                ],
            }
        )
        return
    page = "/"
    try:
        views, inboxes = read_fleet(read, may_linger=False) if has_jobs else ((), ())
        _print_results(views, inboxes)
        if current := next((inbox for inbox in inboxes if inbox.is_current and inbox.is_pending), None):
            page = short_result_url(current.result_job.job_id)
    except ConvoyError:  # an unhealthy fleet can't list its jobs
        if process is not None:
            _print_row("logs", str(settings.data / LOGS))
        raise
    finally:
        if link is not None:
            _print_row("board", link.to(page))
        described = _KINDS[kind] if left is None else _LINGERING
        pid = f", process {process.pid}" if process else ""
        _print_row("fleet", described.format(process=pid, left=duration(left or 0)))


def _show_named(name: str, output: Output, *, is_review: bool) -> None:
    if is_review:
        raise BadInput("--review", "it is for the result of one branch", "Read a job's work: convoy diff JOB")
    name, _, row = name.partition(":")
    with named_group(name, output) as group:
        if group is not None:
            if row:
                group.show_row(row)
            else:
                group.status()
            return
    if row or not _JOB_ID.fullmatch(name):
        remedy = "`convoy jobs` lists the jobs. Name another owner's group as OWNER/NAME"
        raise BadInput("GROUP", f"there is no group or job {name!r}", remedy)
    from codeconvoy.orchestrator.ui.cli.watching import show_job  # slow to import

    show_job(name, output)


def _review(output: Output, *, has_jobs: bool) -> None:
    if not has_live_view(output):
        raise BadInput("--review", "it needs a terminal", "Use `convoy diff`, `undo`, `tell` and `apply`")
    if not has_jobs:
        raise BadInput("--review", "there is no job yet", "`convoy run` starts one")
    from codeconvoy.orchestrator.ui.cli.reviewing import review  # slow to import

    review()


def _print_results(views: Sequence[JobView], inboxes: Sequence[BranchInbox]) -> None:
    console = stdout()
    jobs = own_jobs([view.job for view in views if not view.job.ended], current_owner())
    if (clone := meant_clone(Path.cwd())) is not None:
        jobs = clone.select_jobs(jobs)
    setups = [job for job in jobs if job.spec and job.spec.setup and not job.waits_for_group]
    for job in setups:
        _print_row("setup", f"a job looks for settings: convoy watch {job.job_id[:SHORT_ID]}")
    if (main := main_inbox(inboxes, clone)) is None:
        no_jobs = "none of yours is recent; `convoy jobs` lists others" if inboxes else "none"
        if inboxes and clone is not None:
            no_jobs = f"{NO_JOB_IN_CLONE}. {NAME_OTHER_JOB}"
        if not setups:
            _print_row("jobs", no_jobs)
        return
    others = list(other_lines(inboxes, main, now_ms(), console.width))
    height = console.height - len(others) - _OTHER_LINES if console.is_terminal else sys.maxsize
    if not main.is_current and main.is_local:
        console.print(f"You have no job for this branch. The latest result is in {plain(main.repository)}:")
    lines = inbox_lines(main, now_ms(), console.width, height, can_review=has_live_view())
    for line in printable([*lines, *others], console):
        console.print(line)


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
