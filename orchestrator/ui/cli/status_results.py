"""Reads and prints the results for `convoy status`. A project that has had no job never loads this."""

import math
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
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
from codeconvoy.orchestrator.views.results.inbox import (
    BranchInbox,
    by_job,
    main_inbox,
    read_inboxes,
    select_results,
)
from codeconvoy.orchestrator.views.results.summary import Summary, summarize_result
from codeconvoy.orchestrator.views.results.user_branch import jobs_in_view, meant_clone

ENDED_SHOWN = 5
_LAST_ROWS_WIDTH = 80
"""The most cells in each of the rows for the board and the fleet, which follow the results."""


def results_json(*, has_workers: bool) -> dict[str, object]:
    views, inboxes = read_fleet(partial(_read_results, has_workers=has_workers), may_linger=False)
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
    """Print the results. Return the page of the board that shows the current branch's."""

    async def read(fleet: Fleet) -> Sequence[BranchInbox]:
        views, inboxes = await _read_results(fleet, has_workers=has_workers)
        await _print_results(fleet, views, inboxes)
        return inboxes

    inboxes = read_fleet(read, may_linger=False)
    if current := next((inbox for inbox in inboxes if inbox.is_current and inbox.is_pending), None):
        return short_result_url(current.result_job.job_id)
    return "/"


async def _read_summary(fleet: Fleet, inbox: BranchInbox) -> Summary:
    summary = summarize_result(inbox, now_ms())
    if not inbox.to_apply or inbox.part_with(inbox.result_job) is not inbox:  # no one diff has all goals
        return summary
    from codeconvoy.orchestrator.views.results.diff_size import with_diff_size  # slow to import

    return await with_diff_size(fleet, summary, inbox)


async def _print_results(fleet: Fleet, views: Sequence[JobView], inboxes: Sequence[BranchInbox]) -> None:
    console = stdout()
    jobs = own_jobs([view.job for view in views if not view.job.ended], current_owner())
    if (clone := meant_clone(Path.cwd())) is not None:
        jobs = clone.select_jobs(jobs)
    setups = [job for job in jobs if job.spec and job.spec.setup and not job.waits_for_group]
    for job in setups:
        print_row("setup", f"a job looks for settings: convoy watch {job.job_id[:SHORT_ID]}")
    if (main := main_inbox(inboxes, clone)) is None:
        no_jobs = "none of yours is recent; `convoy jobs` lists others" if inboxes else "none"
        if inboxes and clone is not None:
            no_jobs = f"{NO_JOB_IN_CLONE}. {NAME_OTHER_JOB}"
        if not setups:
            print_row("jobs", no_jobs)
        return
    others = list(other_lines(select_results(inboxes, clone), main, now_ms(), console.width))
    reserved = len(others) + 2 * math.ceil(_LAST_ROWS_WIDTH / console.width) + 1  # one is the shell's prompt
    height = max(1, console.height - reserved) if console.is_terminal else None
    summary = await _read_summary(fleet, main)
    if not main.is_current and main.is_local:
        console.print(f"You have no job for this branch. The latest result is in {plain(main.repository)}:")
    lines = inbox_lines(main, summary, now_ms(), console.width, height, can_review=has_live_view())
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
