"""Submits a job from a terminal, on a fleet that is started for it if none is running."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial

import typer
from msgspec.structs import replace
from rich.console import Console

from codeconvoy.orchestrator.actions.continuing.continuation import Continuation
from codeconvoy.orchestrator.actions.submit import Preview, workspace_of
from codeconvoy.orchestrator.client.control import AttendedJob, JobControl
from codeconvoy.orchestrator.client.pull_watch import CiState
from codeconvoy.orchestrator.fleet.client_records import current_audience
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, Routine, counted, plain
from codeconvoy.orchestrator.ui.cli.boards import show_link
from codeconvoy.orchestrator.ui.cli.common import (
    Output,
    has_live_view,
    print_json,
    print_note,
    stderr,
    stdout,
)
from codeconvoy.orchestrator.ui.cli.connecting import terminal_control, with_fleet
from codeconvoy.orchestrator.ui.cli.interrupts import attend
from codeconvoy.orchestrator.ui.cli.own_fleet import FATES, Interrupted
from codeconvoy.orchestrator.ui.cli.preamble import Preamble, one_row
from codeconvoy.orchestrator.ui.cli.watching import exit_with, offer_review, show_ci, show_to_end
from codeconvoy.schemas.budget import dollars
from codeconvoy.schemas.job.life_cycle.preflight import needs_confirmation
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import JobSpec

_START_UNCHECKED = "Let the agents work anyway, and accept their changes unchecked until the check passes?"


def run_spec(
    spec: JobSpec,
    output: Output,
    *,
    is_verbose: bool = False,
    job_id: str = "",
    offers_review: bool = False,
    waits_for_ci: bool = False,
    has_own_summary: bool = False,
) -> JobState:
    """Submit the job `spec`, watch it to its end, and return it. Exit with 1 unless it succeeds.

    If `job_id` is given, nothing is submitted: that open job is watched instead.
    """

    async def begin(fleet: Fleet) -> str:
        begun = await job.begin(fleet)
        if job.preview is not None and output is Output.TEXT:
            workspace = await workspace_of(fleet, job.preview, begun)
            if spec.setup:
                preamble.note(f"Job {begun[:SHORT_ID]} looks for settings that pass their trial")
            elif preamble.is_brief:
                imported = await fleet.jobs().imported(begun) if workspace else None
                start = imported.start if imported else ""
                _show_briefly(preamble, job.preview, begun, start, carries=await _carries(fleet, begun))
                if imported and imported.behind:
                    preamble.note(imported.behind)
            else:
                _show_submitted(stderr(), job.preview, begun, workspace)
        preamble.erase()
        return begun

    async def work(fleet: Fleet) -> tuple[JobState, CiState | None]:
        show = partial(
            show_to_end,
            fleet,
            output=output,
            is_new=True,
            is_joined=bool(job_id),
            is_verbose=is_verbose,
            has_own_summary=has_own_summary,
        )
        watch = partial(show, shows_branch=offers_review)
        show_end = partial(show, shows_events=False)
        ended = await attend(fleet, show_link(begin(fleet)), watch, FATES[job.fleet_kind], show_end)
        return ended, await show_ci(fleet, ended, output, is_verbose=is_verbose) if waits_for_ci else None

    with (
        Preamble(is_brief=has_live_view(output, is_verbose=is_verbose)) as preamble,
        _attending(terminal_control(preamble.note), spec, job_id) as job,
    ):
        ended, ci = with_fleet(work, prepares=True)
        if offers_review:
            offer_review(ended, output, is_verbose=is_verbose)
    if (
        not job_id
        and needs_confirmation(ended)
        and not ended.is_cancel_requested
        and typer.confirm(_START_UNCHECKED, err=True)
    ):
        human = replace(spec.human, confirms_unchecked=False)
        with terminal_control().steer_attended(lambda steering: steering.retry(ended.job_id)) as (retried, _):
            # Agents that work beside the preflight lose no time by it, and their edits need its findings.
            unchecked = replace(retried.next_job[0], human=human, preflight=bool(ended.units))
            return run_spec(unchecked, output, is_verbose=is_verbose, offers_review=True, waits_for_ci=True)
    exit_with(ended, ci)
    return ended


def run_continuation(continuation: Continuation, output: Output, *, is_verbose: bool) -> None:
    spec, job_id = continuation.next_job
    if not job_id:
        budget = f", with a budget of {dollars(spec.budget.usd)}" if spec.budget.usd else ""
        if budget and spec.ticket:
            budget = ", with what is left of its ticket's budget"
        if (state := continuation.state) is None:
            subject = "its work"
        else:
            subject = f"goal {state.task.goal_id[:SHORT_ID]}"
        if not has_live_view(output, is_verbose=is_verbose):
            print_note(
                f"Job {continuation.job.job_id} takes no more work. A new job continues {subject}{budget}"
            )
    run_spec(spec, output, is_verbose=is_verbose, job_id=job_id, offers_review=True, waits_for_ci=True)


def submit_detached(spec: JobSpec, output: Output) -> None:
    control = terminal_control()
    with _attending(control, spec) as job:
        job_id, workspace = control.detach(job)
    job_preview = job.preview
    assert job_preview is not None, "the job is new"
    if output is Output.JSON:
        name = workspace or job_preview.spec.workspace
        if not workspace:
            stderr().print(f"Note: the fleet may still choose a later workspace than {name}")
        print_json(
            {
                "job_id": job_id,
                "workspace": name,
                "workspace_is_final": bool(workspace),
                "tasks": len(job_preview.tasks),
            }
        )
    else:
        _show_submitted(stderr(), job_preview, job_id, workspace)
        if FATES[job.fleet_kind] is not Interrupted.GOES_ON:
            convoy = current_audience().program
            stderr().print(f"Watch it: {convoy} watch {job_id[:SHORT_ID]}. Stop the fleet: {convoy} down")
        stdout().print(job_id)


@contextmanager
def _attending(control: JobControl, spec: JobSpec, job_id: str = "") -> Iterator[AttendedJob]:
    with ExitStack() as stack:

        def enter() -> AttendedJob:
            return stack.enter_context(control.attend(spec, job_id))

        yield control.git_wait().repeat(enter, spec)


async def _carries(fleet: Fleet, job_id: str) -> bool:
    job = await fleet.jobs().job(job_id)
    return job is not None and bool(job.following.pending or job.following.wave)


def _show_briefly(
    preamble: Preamble, job_preview: Preview, job_id: str, start: str, *, carries: bool
) -> None:
    """Print one line on a new job. `start` names its branch, and why it is that one.

    If the job `carries` earlier goals to that branch, the reason is never cut off.
    """
    line = f"Job {job_id[:SHORT_ID]} {start or 'has started'}"
    shown = plain(line) if carries else one_row(line)
    if shown != line:
        preamble.note(Routine(line))
    if directory := job_preview.spec.directory:
        preamble.note(Routine(f"Agents, prepare and the check start in {directory}/"))
    preamble.note(shown)
    if skipped := job_preview.skipped:
        preamble.note(
            f"Skipped {counted(len(skipped), 'file')}, such as {skipped[0].path}: {skipped[0].reason}"
        )


def _show_submitted(console: Console, job_preview: Preview, job_id: str, workspace: str) -> None:
    if job_preview.tasks:
        planned = counted(len(job_preview.tasks), "task" if job_preview.files else "goal")
    else:
        planned = f"planned by {job_preview.spec.planner}"
    if job_preview.spec.purpose.is_update:
        planned = "an update"
    if job_preview.spec.until:
        planned = plain(f"until `{job_preview.spec.until}` lists nothing")
    files = f"{counted(len(job_preview.files), 'file')}, " if job_preview.files else ""
    console.print(f"Job {job_id}: {files}{planned}, result {workspace or 'not chosen yet'}")
    if job_preview.spec.plan_waits:
        console.print(f"  its plan will wait for you: convoy watch {job_id[:SHORT_ID]}")
    if job_preview.spec.directory:
        console.print(f"  agents, prepare and the check start in {plain(job_preview.spec.directory)}/")
    for skip in job_preview.skipped:
        console.print(f"  skipped {plain(skip.path)}: {plain(skip.reason)}")
