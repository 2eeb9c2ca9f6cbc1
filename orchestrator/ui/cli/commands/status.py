"""`convoy status | down`: shows the fleet of this directory, and stops it."""

import asyncio
import time
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from functools import partial

import psutil

from codeconvoy.orchestrator.fleet.fleet import Fleet, now_ms
from codeconvoy.orchestrator.fleet.settings import Settings, load_settings
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, duration, plain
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
    print_json,
    print_note,
    stdout,
    with_fleet,
)
from codeconvoy.orchestrator.ui.cli.interrupts import cancel_and_wait
from codeconvoy.orchestrator.ui.cli.notifications import notifications_of
from codeconvoy.orchestrator.ui.cli.own_fleet import Interrupted, open_job_lines
from codeconvoy.orchestrator.ui.cli.terminal.open_requests import requests_of
from codeconvoy.orchestrator.ui.cli.terminal.screen import headline
from codeconvoy.orchestrator.views.as_json import job_json
from codeconvoy.orchestrator.views.goals import GoalState, goals_of
from codeconvoy.orchestrator.views.job_view import JobView, read_job_views
from codeconvoy.orchestrator.views.lookup import continuations
from codeconvoy.orchestrator.views.titles import goal_of, short_goal
from codeconvoy.orchestrator.views.undone import UNDONE
from codeconvoy.schemas.errors import ConvoyError, Unavailable
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobStatus

ENDED_SHOWN = 5
_POLL_SECONDS = 0.1
_KINDS = {
    "on_demand": "on demand; it stops after its last job and command",
    "standing": "standing; `convoy down` stops it",
    "external": "set by CONVOY_KAFKA and CONVOY_REDIS; `convoy doctor` checks it",
    "stopped": "not running",
}
_LINGERING = "on demand, and idle; it stops in {left}, or on `convoy down`"


def status(output: OutputOption = Output.TEXT) -> None:
    """Show the fleet, its open and latest jobs, and anything that waits for you.

    ```sh
    convoy status
    convoy status -o json | jq -r .fleet
    ```
    """
    settings = load_settings()
    left, kind = linger_left(settings, print_note), _kind_of(settings)
    process = fleet_process(settings.data) if kind in ("on_demand", "standing") else None
    link = announced_link(settings.data)
    if output is Output.TEXT:  # before the jobs, which an unhealthy fleet can't list
        _print_row("fleet", _KINDS[kind] if left is None else _LINGERING.format(left=duration(left)))
        if process is not None:
            _print_row("process", f"{process.pid}, up for {duration(time.time() - process.create_time())}")
            _print_row("logs", str(settings.data / LOGS))
        if link is not None:
            _print_row("board", link.to())
    has_jobs = has_fleet(settings) or has_history(settings)
    jobs, shown = with_fleet(_read_shown_jobs, may_linger=False) if has_jobs else ((), ())
    if output is Output.JSON:
        print_json(
            {
                "fleet": kind,
                "stops_in_seconds": left,
                "pid": process and process.pid,
                "board": link and link.to(),
                "jobs": [job_json(view, now_ms()) for view in shown],
            }
        )
        return
    continued = continuations(jobs)
    for view in shown:
        for number, line in enumerate(
            job_lines(view, continued, is_served=kind != "stopped" and left is None)
        ):
            _print_row("" if number else view.job.job_id[:SHORT_ID], line)
    if not shown:
        _print_row("jobs", "none")


def job_lines(view: JobView, continued: Collection[str], *, is_served: bool) -> Iterator[str]:
    job = view.job
    goals = goals_of(view)
    yield short_goal(goal_of(job.spec)) if job.spec else "refused"
    progress = headline(view, goals, now_ms(), width=0).plain
    yield f"{job.status} · {progress}" if job.status is JobStatus.RUNNING else progress
    if job.published is not None and job.published.commits:
        yield f"branch {job.published.branch}"
    unfinished = {goal.task_id for goal in goals if goal.state in (GoalState.FAILED, GoalState.STOPPED)}
    if job.job_id in continued or (job.ended and unfinished and unfinished.issubset(continued)):
        yield "continued by a later job"
        return
    if view.status == UNDONE:
        return
    for request in requests_of(view):
        yield from str(request).splitlines()
    for notification in notifications_of(job) if job.ended else ():
        if job.status is not JobStatus.SUCCEEDED:
            yield short_goal(notification.message)
        yield from notification.commands
    if not job.ended:
        short = job.job_id[:SHORT_ID]
        yield f"convoy watch {short}" if is_served else f"no fleet works on it: convoy retry {short}"


def down() -> None:
    """Stop the fleet of this directory, as Ctrl-C would.

    A fleet on demand first cancels its jobs, which publish what has landed. The jobs of `convoy up` stay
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
                lines = open_job_lines(with_fleet(_read_jobs, prepares=True))
        except ConvoyError as error:
            print_note(f"Warning: jobs may stay open, and `convoy status` lists them: {error}")
        print_note("Stopping the fleet…")
        with suppress(psutil.NoSuchProcess):
            process.terminate()
    for line in lines:
        print_note(line)
    _wait_for_end(settings, process)
    print_note("The fleet has stopped.")


async def _read_jobs(fleet: Fleet) -> Sequence[JobState]:
    return await fleet.jobs().jobs()


async def _read_shown_jobs(fleet: Fleet) -> tuple[Sequence[JobState], Sequence[JobView]]:
    """Return all jobs, and views of the open and the latest ones."""
    jobs = await _read_jobs(fleet)
    shown = [job for job in jobs if not job.ended] + [job for job in jobs if job.ended][:ENDED_SHOWN]
    return jobs, await read_job_views(fleet, shown)


async def _cancel_jobs(fleet: Fleet, roles: Collection[str]) -> list[str]:
    """Cancel the jobs that workers of these roles work on. Return how each can be continued."""
    ids = [job.job_id for job in jobs_of_roles(await _read_jobs(fleet), roles)]
    if ids:
        print_note("Stopping the agents, and publishing what has landed…")
    ends = await asyncio.gather(*(cancel_and_wait(fleet, job_id) for job_id in ids))
    return [
        (Interrupted.IS_KEPT if has_ended else Interrupted.UNFINISHED).format(job=job_id)
        for job_id, has_ended in zip(ids, ends, strict=True)
    ]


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
    return "external" if has_fleet(settings) else "stopped"


def _print_row(name: str, value: str) -> None:
    stdout().print(f"{name:<10}{plain(value)}", soft_wrap=True)
