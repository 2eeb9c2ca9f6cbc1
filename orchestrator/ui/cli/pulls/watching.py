"""Shows what a pull request waits for after its job's end, and the jobs that the fleet starts for it."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack, aclosing

from codeconvoy.orchestrator.client.pull_watch import CiState, follow_ci
from codeconvoy.orchestrator.client.threads import in_thread
from codeconvoy.orchestrator.fleet.client_records import current_audience
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.hosting.local.job_fleet import UNSEEN_APPROVALS
from codeconvoy.orchestrator.ui.cli.common import print_note
from codeconvoy.orchestrator.ui.cli.connecting import terminal_control
from codeconvoy.orchestrator.views.pull_requests.pull_status import status_of
from codeconvoy.schemas.job_updates import PullOutcome
from codeconvoy.schemas.pull_request.record import PullJob, PullRecord

type ShowJob = Callable[[str], Awaitable[object]]
"""Shows the job with this id until it has ended."""
_ENDINGS: dict[PullOutcome | None, str] = {
    PullOutcome.GREEN: "has passed CI",
    PullOutcome.MERGED: "is merged",
    PullOutcome.CLOSED: "is closed",
    PullOutcome.NEEDS_PERSON: "needs a person",
}


class PullProgress:
    """Prints each new status of one pull request, and shows each job that is started for it, once."""

    def __init__(self, record: PullRecord) -> None:
        self._shown = {job.job_id for job in record.jobs if job.status.ended}
        self._line = ""

    def note_wait(self, record: PullRecord) -> None:
        report = record.report
        if report.stage.has_ended or not (record.is_reported or record.running):
            return
        line = f"{record.link.url}: {status_of(record).phrase}"
        if line != self._line:
            self._line = line
            print_note(line)

    async def show_jobs(self, fleet: Fleet, record: PullRecord, show: ShowJob) -> None:
        for job in record.jobs:
            if job.job_id not in self._shown:
                self._shown.add(job.job_id)
                await _show_job(fleet, job, show)


async def _show_job(fleet: Fleet, job: PullJob, show: ShowJob) -> None:
    if job.serves and not job.cause:
        for sent in job.feedback:
            print_note(f"The {sent.title} goes to the agent of task {sent.task_id[:SHORT_ID]}")
    print_note(f"Waiting for job {job.job_id}")
    control = terminal_control()
    async with AsyncExitStack() as stack:
        # This raises at once if a role can't run here, and resumes a user's job that was interrupted.
        if control.starts_workers and not job.status.ended and (spec := await fleet.jobs().spec(job.job_id)):
            await stack.enter_async_context(in_thread(control.attend(spec, job.job_id)))
        await show(job.job_id)


async def wait_for_ci(fleet: Fleet, job_id: str, first: CiState, show: ShowJob) -> CiState:
    """Print a pull request's progress until it no longer waits for CI, and return its last state.

    `show` is called for each job that the fleet starts for it meanwhile, such as a fix. The errors of
    `follow_ci` are passed on.
    """
    progress = PullProgress(first.record)
    if first.is_waiting:
        print_note(f"Waiting until {first.record.link.url} has passed CI")
    try:
        async with aclosing(follow_ci(terminal_control(), fleet, first)) as states:
            async for state in states:
                if state.is_waiting and not state.is_stale:
                    progress.note_wait(state.record)
                    await progress.show_jobs(fleet, state.record, show)
    except asyncio.CancelledError:
        short = job_id[:SHORT_ID]
        print_note(
            f"Whenever the fleet runs, it looks after the pull request. Watch that: convoy watch {short}\n"
            f"End it: convoy cancel {short}"
        )
        raise
    for line in status_of(state.record).further_lines:
        print_note(line)
    if state.record.merges and state.outcome is PullOutcome.GREEN and terminal_control().starts_workers:
        print_note(UNSEEN_APPROVALS)
    return state


def ending_line(state: CiState) -> str:
    link = state.record.link
    if not link.number:
        return "No pull request was opened, so CI has given no verdict"
    if state.outcome is PullOutcome.GREEN and state.record.report.is_without_ci:
        return f"{link.url}: {status_of(state.record).phrase}"
    if state.outcome in _ENDINGS:
        detail = state.record.report.explain(current_audience())
        return ": ".join(filter(None, (f"{link.url} {_ENDINGS[state.outcome]}", detail)))
    return f"The wait for CI was cancelled. Continue it: convoy pr fix {link.url} --watch"
