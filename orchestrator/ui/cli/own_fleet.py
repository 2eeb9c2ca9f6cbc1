"""Provides a fleet for a job: the standing one, or one on demand with the job's roles."""

import asyncio
import os
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from enum import StrEnum

from codeconvoy.orchestrator.fleet.connection import credentials_of, find_connection, roles_of
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.hosting.local.leases import has_history, has_standing_fleet, lease
from codeconvoy.orchestrator.hosting.processes.component_kinds import FOLDS
from codeconvoy.orchestrator.job_file.loading import roles_asked
from codeconvoy.orchestrator.ui.cli.common import print_note, with_fleet
from codeconvoy.schemas.job.state import SERVICE_ROLES, JobState

MOCK_WARNING = (
    "Warning: this job runs on a mock broker, which forgets everything when it stops. "
    "Only the branch will remain: `convoy why` and `convoy retry` will not work afterwards."
)


class Interrupted(StrEnum):
    """What becomes of a job if the command that watches it is interrupted, as a message."""

    GOES_ON = "Job {job} is still running. Watch it: convoy watch {job}\nCancel it: convoy cancel {job}"
    IS_KEPT = "Interrupted. Drafts are kept, and nothing more is spent until you run: convoy retry {job}"
    UNFINISHED = (
        "Job {job} may not have published its work. Publish it: convoy cancel {job}\n"
        "Or continue it: convoy retry {job}"
    )
    NO_FLEET = (
        "The fleet has stopped or can't be reached. Watch job {job} again when it runs: convoy watch {job}"
    )
    IS_LOST = "Job {job} ends with its fleet, and can't be continued, since a mock broker keeps nothing"


@contextmanager
def running_fleet(settings: Settings, roles: Sequence[str], parallel: int = 0) -> Iterator[Interrupted]:
    """Use the standing fleet, or else start or join a fleet on demand. Yields the fate of an interrupted job.

    Workers that are started for the job have room for `parallel` agents.

    Raises:
        BadInput: a role can't run on this machine.
        Unavailable: the fleet does not start.
    """
    if has_standing_fleet(settings):
        _report_capacity(settings, roles, parallel)
        yield Interrupted.GOES_ON
        return
    _check_roles(settings, roles)
    with ExitStack() as leases:
        # Unfinished jobs are reported before a worker could spend money on them.
        may_have_jobs = has_history(settings) or settings.kafka
        if may_have_jobs and (grant := leases.enter_context(lease(settings, tuple(FOLDS), print_note))):
            jobs = with_fleet(lambda fleet: fleet.jobs().jobs())
            for line in resumed_jobs(jobs, set(roles) - grant.running):
                print_note(line)
            _report_capacity(settings, set(roles) & grant.running, parallel)
        sized = settings.model_copy(update={"parallel": max(settings.parallel, parallel)})
        if leases.enter_context(lease(sized, (*FOLDS, *SERVICE_ROLES, *roles), print_note)) is None:
            yield Interrupted.GOES_ON
        elif find_connection(settings).embedded:
            print_note(MOCK_WARNING)
            yield Interrupted.IS_LOST
        else:
            yield Interrupted.IS_KEPT


def _report_capacity(settings: Settings, running: Collection[str], parallel: int) -> None:
    """Print a note if the workers of these roles, which run already, may be too small for a job."""
    slots = sum(role.concurrency for name, role in roles_of(settings).items() if name in running)
    if 0 < slots < parallel:
        print_note(
            f"Note: running workers keep their size, so they may run only {slots} agents at once. "
            f"For {parallel}, start them with CONVOY_PARALLEL={parallel}"
        )


def jobs_of_roles(jobs: Iterable[JobState], roles: Collection[str]) -> Iterator[JobState]:
    """Yield the open jobs that need a worker of one of these roles."""
    for job in jobs:
        if not job.ended and job.spec is not None and any(role in roles for role in roles_asked(job.spec)):
            yield job


def resumed_jobs(jobs: Iterable[JobState], starting: Collection[str]) -> Iterator[str]:
    """Yield a message for each unfinished job that workers of the `starting` roles will resume."""
    for job in jobs_of_roles(jobs, starting):
        if job.ends_as is None:
            yield (
                f"Job {job.job_id} was interrupted. It resumes while this fleet runs, and may cost money.\n"
                f"Cancel it: convoy cancel {job.job_id}"
            )


def open_job_lines(jobs: Iterable[JobState]) -> list[str]:
    """Return a message for each job that a stopping fleet leaves open."""
    return [Interrupted.UNFINISHED.format(job=job.job_id) for job in jobs if not job.ended]


def detach(settings: Settings, job_id: str) -> None:
    """Keep a fleet on demand running until a job has ended. The caller holds a lease meanwhile."""
    with lease(settings, (), print_note, job_id) as grant:
        if grant is None and settings.notify:
            print_note("Note: only a watch, or a `convoy up` that was started with it, runs CONVOY_NOTIFY")


def _check_roles(settings: Settings, roles: Sequence[str]) -> None:
    from codeconvoy.orchestrator.hosting.local.local_fleet import choose_roles  # imports all agents

    if roles:
        known = roles_of(settings)
        asyncio.run(choose_roles(known, credentials_of(settings, known, os.environ), ",".join(roles)))
