"""Shows a job while it runs, and its summary at its end."""

import asyncio
import os
import time
from collections import deque
from collections.abc import Callable

import typer
from rich.console import Console
from rich.live import Live

from codeconvoy.orchestrator.fleet.fleet import Fleet, now_ms
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.hosting.local.leases import has_working_fleet
from codeconvoy.orchestrator.hosting.local.outages import is_disturbed, read_patiently
from codeconvoy.orchestrator.ui.cli.common import Output, print_json, print_note, stderr, stdout, with_fleet
from codeconvoy.orchestrator.ui.cli.interrupts import interruptible
from codeconvoy.orchestrator.ui.cli.notifications import Notifier
from codeconvoy.orchestrator.ui.cli.terminal.events import changes, edits, gate_events
from codeconvoy.orchestrator.ui.cli.terminal.progress import progress
from codeconvoy.orchestrator.ui.cli.terminal.summary import summary
from codeconvoy.orchestrator.views.as_json import gate_json, job_json
from codeconvoy.orchestrator.views.job_view import JobView, read_job_view, with_absent_roles
from codeconvoy.orchestrator.views.left_work import draft_commands
from codeconvoy.orchestrator.views.lookup import ID_LENGTH, POLL_SECONDS, SETTLE_SECONDS, find_job
from codeconvoy.orchestrator.views.titles import label_of
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.workers.disk_space import ignoring_full_disk

PROJECTION_SECONDS = 30.0
"""How long a job that was just submitted may take to reach the projection."""
QUIET_SECONDS = 60.0
"""After this time without progress, the reason is printed."""
LAST_EVENTS = 8


def exit_with(job: JobState) -> None:
    """Exit with 1 unless a job has succeeded."""
    if job.status is not JobStatus.SUCCEEDED:
        raise typer.Exit(1)


async def show_to_end(fleet: Fleet, job_id: str, output: Output, *, is_new: bool = False) -> JobState:
    """Show a job until it has ended, and return it. The end of an `is_new` job is always notified of."""
    notifier = Notifier(fleet, os.environ)

    async def follow_job(
        show: Callable[[JobView | None, JobView], None], *, every_poll: bool = False
    ) -> JobState:
        def show_and_notify(before: JobView | None, view: JobView) -> None:
            notifier.update(view.job, is_new=is_new)
            show(before, view)

        ended = await follow(fleet, job_id, show_and_notify, every_poll=every_poll)
        await notifier.finish()
        return ended

    console = stdout()
    if output is Output.JSON:
        return await follow_job(lambda _, view: _print_json(view))
    if not console.is_terminal:
        ended = await follow_job(lambda before, view: _print_changes(console, before, view))
        console.print()
    else:
        lines: deque[str] = deque(maxlen=LAST_EVENTS)
        with Live(console=console, auto_refresh=False, transient=True) as live:

            def show(before: JobView | None, view: JobView) -> None:
                start = view.job.imported.start if view.job.imported else ""
                for line in changes(before, view):
                    # These stay on the screen, above the view.
                    if line == plain(start) or "\n" in line or line.startswith("Warning: "):
                        console.print(line, soft_wrap=True)
                    else:
                        lines.append(line)
                lines.extend(gate_events(before, view))
                live.update(progress(view, now_ms(), tuple(lines)), refresh=True)

            ended = await follow_job(show, every_poll=True)
    last = await read_patiently(lambda: read_job_view(fleet, ended))
    for name, value in summary(last, now_ms(), os.getcwd()):
        console.print(f"{name:<10}{value}", soft_wrap=True)
    for state, command in await draft_commands(fleet, ended):
        console.print(f"{'draft':<10}{plain(label_of(state))}: {command}", soft_wrap=True)
    return ended


def _print_json(view: JobView) -> None:
    print_json(job_json(view, now_ms()) | {"gate": gate_json(view.observed.gate)})


def _print_changes(console: Console, before: JobView | None, view: JobView) -> None:
    for line in (
        *changes(before, view),
        *edits(before, view),
        *gate_events(before, view),
    ):
        console.print(f"{time.strftime('%H:%M:%S')} {line}", soft_wrap=True)


async def follow(
    fleet: Fleet, job_id: str, show: Callable[[JobView | None, JobView], None], *, every_poll: bool = False
) -> JobState:
    """Poll a job until it has ended, and show it when something has changed, or after every poll.

    Raises:
        Unavailable: the job does not reach the projection.
    """
    projection, settings = fleet.jobs(), load_settings()
    before: JobView | None = None
    clock = asyncio.get_running_loop().time
    changed_at, is_explained = clock(), False

    async def read() -> JobView | None:
        job = await projection.job(job_id)
        return None if job is None else await read_job_view(fleet, job)

    while True:
        view = await read_patiently(read)
        if not is_explained and clock() - changed_at > SETTLE_SECONDS and is_disturbed(settings):
            changed_at = clock()  # the cause is printed already
        if view is None and before is None and clock() - changed_at > PROJECTION_SECONDS:
            reason = f"job {job_id} has not reached it after {PROJECTION_SECONDS:.0f} s"
            raise Unavailable(
                "projection", reason, "Is `convoy projector` running? `convoy watch` takes the job up again"
            )
        if view is not None:
            job = view.job
            has_changed = before is None or (before.job.facts, before.observed) != (job.facts, view.observed)
            if every_poll or has_changed:
                with ignoring_full_disk():
                    show(before, view)
            if has_changed:
                before, changed_at, is_explained = view, clock(), False
            if job.ended:
                return job
            is_explained = is_explained or bool(job.pause_reason(now_ms()))
        if not is_explained and clock() - changed_at > QUIET_SECONDS:
            is_explained = True
            standstill = await _explain_standstill(fleet, before)
            with ignoring_full_disk():
                stderr().print(f"No progress for {QUIET_SECONDS:.0f} s. {standstill}")
        await asyncio.sleep(POLL_SECONDS)


def watch_job(job: str | None, output: Output) -> None:
    """Show a job until it has ended. Exit with 1 unless it succeeds."""
    was_down = not has_working_fleet(load_settings(), print_note)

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


async def _explain_standstill(fleet: Fleet, view: JobView | None) -> str:
    if view is None:
        return "See `convoy doctor`"
    return (await read_patiently(lambda: with_absent_roles(fleet, view))).standstill
