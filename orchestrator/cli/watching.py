"""Shows a job while it runs, and its summary at its end."""

import asyncio
import os
import time
from collections import deque
from collections.abc import Callable

import typer
from rich.console import Console
from rich.live import Live

from codeconvoy.orchestrator.cli import job_view
from codeconvoy.orchestrator.cli.common import Output, plain, print_json, stderr, stdout, with_fleet
from codeconvoy.orchestrator.cli.interrupts import interruptible
from codeconvoy.orchestrator.cli.job_view import Look, standstill
from codeconvoy.orchestrator.cli.notifications import Notifier
from codeconvoy.orchestrator.cli.outages import read_patiently
from codeconvoy.orchestrator.fleet.fleet import Fleet, now_ms
from codeconvoy.orchestrator.fleet.presence import running_workers
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.local.leases import has_fleet
from codeconvoy.orchestrator.local.outages import is_disturbed
from codeconvoy.orchestrator.views.gate import gate_json, read_gate
from codeconvoy.orchestrator.views.left_work import draft_commands
from codeconvoy.orchestrator.views.lookup import ID_LENGTH, POLL_SECONDS, SETTLE_SECONDS, find_job
from codeconvoy.orchestrator.views.results import agents_at_work, label_of
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.workers.agents.coding.progress import RedisActivities
from codeconvoy.workers.disk_space import ignoring_full_disk

UNHEARD_SECONDS = 30.0
"""How long a job that was just submitted may take to reach the projection."""
QUIET_SECONDS = 60.0
"""Without progress, until a hint is printed."""
LAST_EVENTS = 8


def exit_with(job: JobState) -> None:
    """Exit with 1 unless a job has succeeded."""
    if job.status is not JobStatus.SUCCEEDED:
        raise typer.Exit(1)


async def show_to_end(fleet: Fleet, job_id: str, output: Output, *, is_new: bool = False) -> JobState:
    """Show a job until it has ended, and return it. The end of an `is_new` job is always notified of."""
    notifier = Notifier(fleet, os.environ)

    async def follow_job(show: Callable[[Look | None, Look], None], *, every_look: bool = False) -> JobState:
        def show_and_notify(before: Look | None, look: Look) -> None:
            notifier.update(look.job, is_new=is_new)
            show(before, look)

        ended = await follow(fleet, job_id, show_and_notify, every_look=every_look)
        await notifier.finish()
        return ended

    console = stdout()
    if output is Output.JSON:
        return await follow_job(lambda _, look: _print_json(look))
    if not console.is_terminal:
        ended = await follow_job(lambda before, look: _print_changes(console, before, look))
        console.print()
    else:
        lines: deque[str] = deque(maxlen=LAST_EVENTS)
        with Live(console=console, auto_refresh=False, transient=True) as live:

            def show(before: Look | None, look: Look) -> None:
                start = look.job.imported.start if look.job.imported else ""
                for line in job_view.changes(before.job if before else None, look.job):
                    # These stay on the screen, above the view.
                    if line == plain(start) or "\n" in line or line.startswith("Warning: "):
                        console.print(line, soft_wrap=True)
                    else:
                        lines.append(line)
                lines.extend(job_view.gate_events(before, look))
                live.update(job_view.progress(look, now_ms(), tuple(lines)), refresh=True)

            ended = await follow_job(show, every_look=True)
    gate = await read_patiently(lambda: read_gate(fleet.workspaces(), ended))
    for name, value in job_view.summary(ended, now_ms(), os.getcwd(), gate):
        console.print(f"{name:<10}{value}", soft_wrap=True)
    for state, command in await draft_commands(fleet, ended):
        console.print(f"{'draft':<10}{plain(label_of(state))}: {command}", soft_wrap=True)
    return ended


def _print_json(look: Look) -> None:
    print_json(job_view.as_json(look.job, now_ms()) | {"gate": gate_json(look.gate)})


def _print_changes(console: Console, before: Look | None, look: Look) -> None:
    for line in (
        *job_view.changes(before.job if before else None, look.job),
        *job_view.edits(before, look),
        *job_view.gate_events(before, look),
    ):
        console.print(f"{time.strftime('%H:%M:%S')} {line}", soft_wrap=True)


async def follow(
    fleet: Fleet, job_id: str, show: Callable[[Look | None, Look], None], *, every_look: bool = False
) -> JobState:
    """Look at a job until it has ended, and show it when something has changed (or at every look).

    Raises:
        Unavailable: the job does not reach the projection.
    """
    projection, activities = fleet.jobs(), RedisActivities(fleet.redis, fleet.redis_prefix)
    workspaces, settings = fleet.workspaces(), load_settings()
    before: Look | None = None
    clock = asyncio.get_running_loop().time
    changed_at, told = clock(), False

    async def read() -> Look | None:
        if (job := await projection.job(job_id)) is None:
            return None
        return Look(job, await activities.read(agents_at_work(job)), await read_gate(workspaces, job))

    while True:
        look = await read_patiently(read)
        if not told and clock() - changed_at > SETTLE_SECONDS and is_disturbed(settings):
            changed_at = clock()  # the cause is printed already
        if look is None and before is None and clock() - changed_at > UNHEARD_SECONDS:
            reason = f"job {job_id} has not reached it after {UNHEARD_SECONDS:.0f} s"
            raise Unavailable(
                "projection", reason, "Is `convoy projector` running? `convoy watch` takes the job up again"
            )
        if look is not None:
            job = look.job
            known = (before.job.facts, before.activities, before.gate) if before is not None else None
            has_changed = (job.facts, look.activities, look.gate) != known
            if every_look or has_changed:
                with ignoring_full_disk():
                    show(before, look)
            if has_changed:
                before, changed_at, told = look, clock(), False
            if job.ended:
                return job
            told = told or bool(job.pause_reason(now_ms()))
        if not told and clock() - changed_at > QUIET_SECONDS:
            told = True
            standstill = await explain_standstill(fleet, before)
            with ignoring_full_disk():
                stderr().print(f"No progress for {QUIET_SECONDS:.0f} s. {standstill}")
        await asyncio.sleep(POLL_SECONDS)


def watch_job(job: str | None, output: Output) -> None:
    """Show a job until it has ended. Exit with 1 unless it succeeds."""
    was_down = not has_fleet(load_settings())

    async def work(fleet: Fleet) -> JobState:
        projection = fleet.jobs()
        if was_down and not (found := await find_job(projection, job)).ended:
            reason = f"none is working on job {found.job_id}"
            raise Unavailable("fleet", reason, f"Continue it: convoy retry {found.job_id}")
        # One that was submitted a moment ago may not have reached the projection.
        whole = job if job is not None and len(job) == ID_LENGTH else ""
        job_id = whole or (await find_job(projection, job)).job_id
        with interruptible(job_id):
            return await show_to_end(fleet, job_id, output)

    exit_with(with_fleet(work))


async def explain_standstill(fleet: Fleet, look: Look | None) -> str:
    """Return what keeps a job from going on."""
    return standstill(look, await read_patiently(lambda: running_workers(fleet, fleet.all_roles())))
