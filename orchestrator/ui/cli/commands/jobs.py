"""`convoy watch`, `convoy jobs` and `convoy cancel`."""

import time
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Annotated

import typer

from codeconvoy.orchestrator.fleet.fleet import Fleet, now_ms
from codeconvoy.orchestrator.fleet.garbage_collector import collect_rarely
from codeconvoy.orchestrator.fleet.wording import clock
from codeconvoy.orchestrator.ui.cli.arguments import JobId, JobOrTaskId, VerboseOption
from codeconvoy.orchestrator.ui.cli.common import (
    Output,
    OutputOption,
    print_json,
    print_note,
    print_table,
    stderr,
    stdout,
)
from codeconvoy.orchestrator.ui.cli.connecting import read_fleet, terminal_control, with_fleet
from codeconvoy.orchestrator.ui.cli.groups.names import named_group
from codeconvoy.orchestrator.ui.cli.terminal.cells import fitted, one_line
from codeconvoy.orchestrator.ui.cli.terminal.tasks import unique_length
from codeconvoy.orchestrator.views.jobs.as_json import goal_json, job_json
from codeconvoy.orchestrator.views.jobs.cost import total_seconds, total_usd
from codeconvoy.orchestrator.views.jobs.goals import progress
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.titles import short_goal, title_goals
from codeconvoy.schemas.budget import dollars
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import parse_label
from codeconvoy.schemas.text.titles import title_of
from codeconvoy.workers.job_projection.job_search import with_families
from codeconvoy.workers.job_projection.protocol import RECENT_JOBS
from codeconvoy.workers.runtime.projection.job_index import JobSummary
lazy from codeconvoy.orchestrator.client.steering import Stopped
lazy from codeconvoy.orchestrator.ui.cli.watching import print_watched_job, show_to_end, watch_job
lazy from codeconvoy.orchestrator.views.results.inbox import (
    BranchInbox,
    goals_now,
    read_with_results,
    status_now,
)

_MAX_COUNT_WIDTH = 34


def watch(job: JobId = None, output: OutputOption = Output.TEXT, is_verbose: VerboseOption = False) -> None:
    """Watch a job to its end.

    The exit code is 0 if the job succeeded, else 1. If CI is its last check, the command waits for that,
    and the pull request must be green or merged. A group is followed until no target can work.

    ```sh
    convoy watch
    convoy watch 5f0c -o json | jq .status
    ```
    """
    has_workers = terminal_control().is_working  # the search for a group may start a fleet
    with named_group(job, output) as group:
        if group is not None:
            group.observe(has_workers=has_workers)
            return
    watch_job(job, output, is_verbose=is_verbose)


def jobs(
    output: OutputOption = Output.TEXT,
    owner: Annotated[str | None, typer.Option(metavar="NAME", help="Only the jobs of this owner.")] = None,
    label: Annotated[
        list[str] | None,
        typer.Option(
            metavar="NAME=VALUE", help="Only the jobs with this label. Repeat it to require several."
        ),
    ] = None,
) -> None:
    """List jobs, the latest first, with how many of their goals are ready or applied.

    The table has the open jobs and the last 100, and their total, in which time that jobs share counts
    once. JSON has all jobs.

    ```sh
    convoy jobs
    convoy jobs --owner ann --label team=payments
    convoy jobs -o json | jq '.[0].reason'
    ```
    """
    labels = {parse_label(text) for text in label or ()}
    has_workers = terminal_control().is_working  # reading the jobs may start a fleet

    async def work(fleet: Fleet) -> None:
        summaries = await fleet.jobs().summaries()
        matching = [
            job_id
            for job_id, summary in summaries.items()
            if owner in (None, summary.owner) and labels <= set(summary.labels.items())
        ]
        shown = matching if output is Output.JSON else await _open_and_latest(fleet, matching)
        if len(shown) > RECENT_JOBS:
            collect_rarely()
        states = await fleet.jobs().load(shown)
        is_all = len(shown) == len(summaries)
        families = states if is_all else await with_families(fleet.jobs(), states)
        listed = await read_with_results(fleet, states, families)
        if output is Output.JSON:
            print_json(
                [
                    job_json(view, now_ms(), inbox) | {"goals": [*map(goal_json, goals_now(view, inbox))]}
                    for view, inbox in listed
                ]
            )
            return
        if not has_workers:
            listed = [
                (view, replace(inbox, has_workers=False) if inbox and not view.job.ended else inbox)
                for view, inbox in listed
            ]
        _print_jobs(listed, summaries)
        if len(shown) < len(matching):
            print_note(f"These are {len(shown):,} of {len(matching):,} jobs. `-o json` lists all")

    read_fleet(work)


def _print_jobs(
    listed: Sequence[tuple[JobView, BranchInbox | None]], summaries: Mapping[str, JobSummary]
) -> None:
    length = unique_length(list(summaries))
    names: tuple[str, ...] = ("job", "started", "status", "goals", "time", "spent", "about")
    # One user's own jobs need no more columns.
    owners = {summary.owner for summary in summaries.values()} - {""}
    is_shared = len(owners) > 1 or any(summary.labels for summary in summaries.values())
    if is_shared:
        names += ("owner", "labels")
    rows = []
    for view, inbox in listed:
        row = _row(view, inbox, length)
        if is_shared:
            row += _owner_cells(summaries[view.job.job_id])
        if not view.job.is_queued and (reason := view.job.pause_reason(now_ms())):
            row += (f"paused: {one_line(reason)}",)
        rows.append(row)
    if len(views := [view for view, _ in listed]) > 1:
        total = ("total", "", "", "", *_time_and_cost(views))
        rows.append(total + ("",) * (len(names) - len(total)))
    print_table(names, rows, cut="about")


async def _open_and_latest(fleet: Fleet, job_ids: list[str]) -> list[str]:
    """Leave out the old jobs, each of which would be read from Kafka."""
    open_ids = {job.job_id for job in await fleet.jobs().recent(ended=0)}
    return job_ids[:RECENT_JOBS] + [job_id for job_id in job_ids[RECENT_JOBS:] if job_id in open_ids]


def _owner_cells(summary: JobSummary) -> tuple[str, str]:
    labels = ",".join(f"{name}={value}" for name, value in summary.labels.items())
    return one_line(summary.owner) or "–", one_line(labels) or "–"


def _time_and_cost(views: Sequence[JobView]) -> tuple[str, str]:
    return clock(total_seconds(views, now_ms())), dollars(total_usd(views))


def _row(view: JobView, inbox: BranchInbox | None, id_length: int) -> tuple[str, ...]:
    job = view.job
    return (
        job.job_id[:id_length],
        time.strftime("%b %d %H:%M", time.localtime(job.submitted_at / 1000)),
        str(status_now(view, inbox)),
        fitted(progress(goals_now(view, inbox)) or "–", _MAX_COUNT_WIDTH).rstrip(),
        *_time_and_cost([view]),
        one_line(short_goal(title_of(title_goals(job.spec)[0]))) if job.spec else "",
    )


def cancel_job(
    job: JobOrTaskId = None,
    reason: Annotated[str, typer.Option(help="The reason, which is stored with the job or task.")] = "",
    no_wait: Annotated[bool, typer.Option("--no-wait", help="Don't wait until it has ended.")] = False,
    output: OutputOption = Output.TEXT,
    is_verbose: VerboseOption = False,
) -> None:
    """Cancel a job, or stop one task.

    With a group's name, all its jobs are cancelled. The fleet stops looking after their pull requests.
    Changes that are ready stay in the result. A stopped task keeps its edits for `convoy retry`, and its
    job continues. The exit code is 1 if the job or task has ended in another way.

    ```sh
    convoy cancel 5f0c --reason "wrong branch"
    convoy cancel 8680e1d2
    ```
    """
    with named_group(job, output, may_be_task=True) as group:
        if group is not None:
            group.cancel(reason, waits=not no_wait)
            return

    async def work(fleet: Fleet) -> tuple[JobState | Stopped, bool]:
        steering = terminal_control().steering(fleet)
        cancelled, had_upkeep = await steering.cancel_with_upkeep(job, reason, waits=not no_wait)
        if not isinstance(cancelled, JobState):
            return cancelled, had_upkeep
        if cancelled.ended or no_wait:
            if output is Output.JSON:
                await print_watched_job(fleet, cancelled)
            return cancelled, had_upkeep
        return await show_to_end(fleet, cancelled.job_id, output, is_verbose=is_verbose), had_upkeep

    ended, had_upkeep = with_fleet(work, writes=True)
    if not isinstance(ended, JobState):
        _show_stopped(ended, output)
    elif ended.ended and ended.status is not JobStatus.CANCELLED and not had_upkeep:
        when = "has ended with another status" if ended.is_cancel_requested else "had ended already"
        stderr().print(f"The job {when}: {ended.status}")
        raise typer.Exit(1)


def _show_stopped(stopped: Stopped, output: Output) -> None:
    task = stopped.state.task
    if output is Output.JSON:
        values = {"job_id": task.job_id, "task_id": task.task_id, "status": stopped.state.status}
        print_json({**values, "is_stopped": stopped.is_stopped})
    else:
        console = stdout() if stopped.is_stopped else stderr()
        console.print(stopped.summary, soft_wrap=True)
    if not stopped.is_stopped:
        raise typer.Exit(1)
