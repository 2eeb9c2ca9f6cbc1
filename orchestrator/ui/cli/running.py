"""Submits a job from a terminal, on a fleet that is started for it if none is running."""

from collections.abc import Awaitable, Callable

import typer
from msgspec.structs import replace
from rich.console import Console

from codeconvoy.orchestrator.actions.submit import Preview, workspace_of
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, counted, plain
from codeconvoy.orchestrator.hosting.local.job_fleet import FleetKind, preview_here, start_job, submit_job
from codeconvoy.orchestrator.hosting.local.reservations import has_standing_fleet
from codeconvoy.orchestrator.job_file.loading import roles_asked
from codeconvoy.orchestrator.ui.cli.boards import board_of_run
from codeconvoy.orchestrator.ui.cli.common import (
    Output,
    is_attended,
    is_interactive,
    print_json,
    print_note,
    stderr,
    stdout,
    with_fleet,
)
from codeconvoy.orchestrator.ui.cli.interrupts import attend
from codeconvoy.orchestrator.ui.cli.own_fleet import running_fleet
from codeconvoy.orchestrator.ui.cli.watching import exit_with, show_to_end
from codeconvoy.schemas.job.preflight import needs_confirmation
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import JobSpec

_START_UNCHECKED = "Start the agents anyway, and land their changes unchecked until the check passes?"


def run_spec(spec: JobSpec, output: Output, *, is_verbose: bool = False) -> JobState:
    """Submit a job and watch it, on a fleet of its own if none is running. Exit with 1 unless it succeeds."""
    is_starting = not has_standing_fleet(load_settings())
    looked = checked_preview(spec, runs_here=is_starting)

    async def begin(fleet: Fleet) -> str:
        job_id = await submit_job(fleet, looked, print_note, is_starting=is_starting)
        if output is Output.TEXT:
            _show_submitted(stderr(), looked, job_id, await workspace_of(fleet, looked, job_id))
        return job_id

    ended = _run_to_end(looked.spec, begin, output, is_verbose)
    if (
        needs_confirmation(ended)
        and not ended.is_cancel_requested
        and typer.confirm(_START_UNCHECKED, err=True)
    ):
        human = replace(spec.human, confirms_unchecked=False)
        return run_spec(replace(spec, human=human, preflight=False), output, is_verbose=is_verbose)
    exit_with(ended)
    return ended


def resume(job_id: str, spec: JobSpec, output: Output, *, is_verbose: bool = False) -> None:
    """Watch a job that has not ended, on a fleet that has its roles. Exit with 1 unless it succeeds."""

    async def begin(fleet: Fleet) -> str:
        return job_id

    exit_with(_run_to_end(spec, begin, output, is_verbose))


def _run_to_end(
    spec: JobSpec, begin: Callable[[Fleet], Awaitable[str]], output: Output, is_verbose: bool
) -> JobState:
    async def work(fleet: Fleet) -> JobState:
        return await attend(
            fleet,
            show_link(begin(fleet)),
            lambda job_id: show_to_end(fleet, job_id, output, is_new=True, is_verbose=is_verbose),
            then,
        )

    with (
        running_fleet(load_settings(), roles_asked(spec), spec.parallel) as then,
        board_of_run() as show_link,
    ):
        return with_fleet(work, prepares=True)


def submit_detached(spec: JobSpec, output: Output) -> None:
    """Submit a job to a fleet that runs until its end, and print its id."""
    settings = load_settings()
    looked = checked_preview(spec, runs_here=not has_standing_fleet(settings))
    started = start_job(settings, looked, print_note, lingers=is_attended())
    job_id, workspace = started.job_id, started.workspace
    if output is Output.JSON:
        name = workspace or looked.spec.workspace
        if not workspace:
            stderr().print(f"Note: the fleet may still choose a later workspace than {name}")
        print_json(
            {
                "job_id": job_id,
                "workspace": name,
                "workspace_is_final": bool(workspace),
                "tasks": len(looked.tasks),
            }
        )
    else:
        _show_submitted(stderr(), looked, job_id, workspace)
        if started.fleet is not FleetKind.STANDING:
            stderr().print(f"Watch it: convoy watch {job_id[:SHORT_ID]}. Stop the fleet: convoy down")
        stdout().print(job_id)


def checked_preview(job: JobSpec, *, runs_here: bool = False) -> Preview:
    """Call `preview_here` for a job that is started from this terminal, and print its warnings."""
    job = replace(job, human=replace(job.human, at_terminal=is_interactive()))
    return preview_here(load_settings(), job, print_note, runs_here=runs_here)


def _show_submitted(console: Console, looked: Preview, job_id: str, workspace: str) -> None:
    planned = counted(len(looked.tasks), "task") if looked.tasks else f"planned by {looked.spec.planner}"
    if looked.spec.until:
        planned = plain(f"until `{looked.spec.until}` lists nothing")
    files = f"{counted(len(looked.files), 'file')}, " if looked.files else ""
    console.print(f"Job {job_id}: {files}{planned}, workspace {workspace or 'not chosen yet'}")
    if looked.spec.directory:
        console.print(f"  agents, prepare and the check start in {plain(looked.spec.directory)}/")
    for skip in looked.skipped:
        console.print(f"  skipped {plain(skip.path)}: {plain(skip.reason)}")
