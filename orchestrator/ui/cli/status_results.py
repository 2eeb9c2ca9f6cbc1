"""Reads and prints the results for `convoy status`. A project that has had no job never loads this."""

import math
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from codeconvoy.orchestrator.fleet.client_records import current_owner
from codeconvoy.orchestrator.fleet.fleet import Fleet, now_ms
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, plain
from codeconvoy.orchestrator.ui.board.urls import short_result_url
from codeconvoy.orchestrator.ui.cli.common import has_live_view, print_row, stdout
from codeconvoy.orchestrator.ui.cli.connecting import read_fleet
from codeconvoy.orchestrator.ui.cli.terminal.cells import printable
from codeconvoy.orchestrator.ui.cli.terminal.inbox import inbox_lines, other_lines
from codeconvoy.orchestrator.views.jobs.as_json import inbox_json, job_json
from codeconvoy.orchestrator.views.jobs.job_view import JobView, read_job_views
from codeconvoy.orchestrator.views.lookup import NAME_OTHER_JOB, NO_JOB_IN_CLONE
from codeconvoy.orchestrator.views.owners import own_jobs
from codeconvoy.orchestrator.views.results.inbox import BranchInbox, by_job, main_inbox, read_inboxes
from codeconvoy.orchestrator.views.results.summary import Summary, summarize_result
from codeconvoy.orchestrator.views.results.user_branch import jobs_in_view, meant_clone, select_meant
from codeconvoy.schemas.job.state import JobState
lazy from codeconvoy.orchestrator.views.results.diff_size import with_diff_size

ENDED_SHOWN = 5
_LAST_ROWS_WIDTH = 80
"""The most cells in each of the rows for the board and the fleet, which follow the results."""


def results_json(*, has_workers: bool) -> dict[str, object]:
    async def read(fleet: Fleet) -> tuple[Sequence[JobView], Sequence[BranchInbox]]:
        jobs = await jobs_in_view(fleet.jobs(), Path.cwd())
        shown = [job for job in jobs if not job.ended] + [job for job in jobs if job.ended][:ENDED_SHOWN]
        return await read_job_views(fleet, shown), await _read_inboxes(fleet, jobs, has_workers=has_workers)

    views, inboxes = read_fleet(read, may_linger=False)
    results = by_job(inboxes)
    current = next((inbox for inbox in inboxes if inbox.is_current), None)
    return {
        "jobs": [job_json(view, now_ms(), results.get(view.job.job_id)) for view in views],
        "result": current and inbox_json(current),
        "other_results": [
            inbox_json(inbox) for inbox in inboxes if inbox.is_pending and inbox is not current
        ],
    }


def show_results(*, has_workers: bool) -> str:
    """Print the results for `convoy status`, and return the board's path for the current one.

    The path is `/` if the current branch has no pending result.
    """

    async def read(fleet: Fleet) -> Sequence[BranchInbox]:
        in_view = await jobs_in_view(fleet.jobs(), Path.cwd())
        jobs = select_meant(in_view, Path.cwd())
        inboxes = await _read_inboxes(fleet, jobs, has_workers=has_workers)
        await _print_results(fleet, jobs, inboxes, has_other_projects=len(jobs) < len(in_view))
        return inboxes

    inboxes = read_fleet(read, may_linger=False)
    if current := next((inbox for inbox in inboxes if inbox.is_current and inbox.is_pending), None):
        return short_result_url(current.result_job.job_id)
    return "/"


async def _read_summary(fleet: Fleet, inbox: BranchInbox) -> Summary:
    summary = summarize_result(inbox, now_ms())
    if not inbox.to_apply:  # the code that reads diffs is slow to load
        return summary
    return await with_diff_size(fleet, summary, inbox)


async def _print_results(
    fleet: Fleet, jobs: Sequence[JobState], inboxes: Sequence[BranchInbox], *, has_other_projects: bool
) -> None:
    console = stdout()
    jobs = own_jobs([job for job in jobs if not job.ended], current_owner())
    setups = [job for job in jobs if job.spec and job.spec.setup and not job.waits_for_group]
    for job in setups:
        print_row("setup", f"a job looks for settings: convoy watch {job.job_id[:SHORT_ID]}")
    if (main := main_inbox(inboxes)) is None:
        no_jobs = "none of yours is recent; `convoy jobs` lists others" if inboxes else "none"
        if has_other_projects or (inboxes and meant_clone(Path.cwd())):
            no_jobs = f"{NO_JOB_IN_CLONE}. {NAME_OTHER_JOB}"
        if not setups:
            print_row("jobs", no_jobs)
        return
    others = list(other_lines(inboxes, main, now_ms(), console.width))
    reserved = len(others) + 2 * math.ceil(_LAST_ROWS_WIDTH / console.width) + 1  # one is the shell's prompt
    height = max(1, console.height - reserved) if console.is_terminal else None
    summary = await _read_summary(fleet, main)
    if not main.is_current and main.is_local:
        console.print(f"You have no job for this branch. The latest result is in {plain(main.repository)}:")
    lines = inbox_lines(main, summary, now_ms(), console.width, height, can_review=has_live_view())
    for line in printable([*lines, *others], console):
        console.print(line)


async def _read_inboxes(fleet: Fleet, jobs: Sequence[JobState], *, has_workers: bool) -> list[BranchInbox]:
    return [replace(inbox, has_workers=has_workers) for inbox in await read_inboxes(fleet, jobs, Path.cwd())]
