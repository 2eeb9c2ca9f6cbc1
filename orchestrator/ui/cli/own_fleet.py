"""The messages on what happens to a job when its watch is interrupted, or its fleet stops."""

from collections.abc import Iterable
from enum import StrEnum

from codeconvoy.orchestrator.fleet.client_records import current_audience
from codeconvoy.orchestrator.hosting.local.job_fleet import FleetKind
from codeconvoy.orchestrator.views.needs_person.person_requests import awaits_person
from codeconvoy.schemas.job.state import JobState


class Interrupted(StrEnum):
    """The message to print when a watch is interrupted: whether the job goes on, and what to run."""

    GOES_ON = "Job {job} is still running. Watch it: {convoy} watch {job}\nCancel it: {convoy} cancel {job}"
    IS_KEPT = "Interrupted. Edits are kept, and nothing more is spent until you run: {convoy} retry {job}"
    UNFINISHED = (
        "Job {job} may not have published its work. Publish it: {convoy} cancel {job}\n"
        "Or continue it: {convoy} retry {job}"
    )
    WAITS = (
        "Job {job} is paused, and still waits for you. It goes on when you answer.\n"
        "Answer on the board, or here: {convoy} watch {job}"
    )
    STOPPED = "The fleet was stopped. See how to go on with job {job}: {convoy} status"
    NO_FLEET = (
        "The fleet has stopped or can't be reached. Watch job {job} again when it runs: {convoy} watch {job}"
    )

    def describe(self, job_id: str) -> str:
        return self.format(job=job_id, convoy=current_audience().program)


FATES = {
    FleetKind.STANDING: Interrupted.GOES_ON,
    FleetKind.ON_DEMAND: Interrupted.IS_KEPT,
}


def open_job_lines(jobs: Iterable[JobState]) -> list[str]:
    """Return a message on how to continue each job that a stopped fleet has left open.

    The jobs of one group share one message.
    """
    return list(dict.fromkeys(_describe_open(job) for job in jobs if not job.ended))


def _describe_open(job: JobState) -> str:
    if group := job.membership.group:  # `convoy cancel` would drop the job's target
        status = f"{current_audience().program} status {group.name}"
        return f"Group {group.name} is paused, and goes on when its workers run again. See: {status}"
    notice = Interrupted.WAITS if awaits_person(job) else Interrupted.UNFINISHED
    return notice.describe(job.job_id)
