"""Provides a fleet for a job, and submits the job to it: the standing fleet, or one on demand with its roles.

The client calls this module, and passes a function `say` that shows notes to its user.
"""

import asyncio
import os
from collections.abc import AsyncIterator, Collection, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from enum import Enum, auto

from redis.exceptions import RedisError

from codeconvoy.orchestrator.actions.submit import Preview, preview, submit
from codeconvoy.orchestrator.fleet.connection import (
    check_partitions,
    connect,
    credentials_of,
    find_connection,
    roles_of,
)
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.presence import outdated_shares, presence_of, running_workers
from codeconvoy.orchestrator.fleet.redis_client import redis_unavailable
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.hosting.local.fingerprints import PATH, ROLE, SHARED, SIZE, VERSION
from codeconvoy.orchestrator.hosting.local.leases import (
    Say,
    has_history,
    has_standing_fleet,
    is_on_demand,
    lease,
)
from codeconvoy.orchestrator.hosting.local.outages import read_patiently
from codeconvoy.orchestrator.hosting.processes.access import SUBMITTER, prepare_topics
from codeconvoy.orchestrator.hosting.processes.component_kinds import FOLDS
from codeconvoy.orchestrator.job_file.accept_checks import accept_warnings
from codeconvoy.orchestrator.job_file.loading import roles_asked
from codeconvoy.schemas.budget import limits_money
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job.state import RUNNER_ROLE, SERVICE_ROLES, JobState
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.roles import CODING_AGENT
from codeconvoy.workers.agents.coding.subscriptions import NOTICE, warn_of_login

MOCK_WARNING = (
    "Warning: this job runs on a mock broker, which forgets everything when it stops. "
    "Only the branch will remain: `convoy why` and `convoy retry` will not work afterwards."
)


class FleetKind(Enum):
    """The kinds of fleet that a job may get."""

    STANDING = auto()
    ON_DEMAND = auto()
    MOCK = auto()
    """On demand, with a broker that forgets everything."""


def preview_here(settings: Settings, job: JobSpec, say: Say, *, runs_here: bool = False) -> Preview:
    """Preview a job, and report warnings. If it `runs_here`, this machine must be able to run its roles."""
    from codeconvoy.workers.roles.factory import check_declared  # imports all agents

    known = roles_of(settings)
    looked = preview(job, known, settings.cache)
    for warning in accept_warnings(looked.spec):
        say(f"Warning: {warning}")
    credentials = credentials_of(settings, known, os.environ)
    for name in roles_asked(looked.spec):
        warn_of_login(known[name])
        try:
            check_declared(known[name], credentials)
        except BadInput as bad:
            if runs_here:
                raise
            say(f"Note: role {name} can't run on this machine, so its tasks wait for another worker: {bad}")
    return looked


@contextmanager
def fleet_for_job(
    settings: Settings, roles: Sequence[str], parallel: int, say: Say, *, lingers: bool = False
) -> Iterator[FleetKind]:
    """Use the standing fleet, or else start or join a fleet on demand, and keep it running.

    Workers that are started for the job have room for `parallel` agents.

    Raises:
        BadInput: a role can't run on this machine.
        Unavailable: the fleet does not start, or is busy with outdated workers.
    """
    if has_standing_fleet(settings):
        _report_capacity(settings, roles, parallel, say)
        yield FleetKind.STANDING
        return
    sized = settings.model_copy(update={"parallel": max(settings.parallel, parallel)})
    workers, had_fleet = (*SERVICE_ROLES, *roles), is_on_demand(settings)
    if not had_fleet:
        _check_roles(settings, roles)
    with ExitStack() as leases:
        if has_history(settings) or settings.kafka:
            grant = leases.enter_context(lease(sized, tuple(FOLDS), say, lingers=lingers, upcoming=workers))
            if grant is not None:
                check_outdated(grant.outdated, say, is_strict=lingers)
                if starting := [role for role in roles if role not in grant.running]:
                    if had_fleet:  # a running worker has checked its role, which may take seconds
                        _check_roles(settings, starting)
                    _report_resumed(settings, starting, say)  # before a worker could spend money on them
                leases.enter_context(lease(sized, (*FOLDS, *workers), say, is_prepared=True))
        elif grant := leases.enter_context(lease(sized, (*FOLDS, *workers), say, lingers=lingers)):
            check_outdated(grant.outdated, say, is_strict=lingers)
        if grant is None:
            yield FleetKind.STANDING
            return
        _report_capacity(settings, [role for role in roles if SIZE + role in grant.outdated], parallel, say)
        if is_mock := find_connection(settings).embedded:
            say(MOCK_WARNING)
        yield FleetKind.MOCK if is_mock else FleetKind.ON_DEMAND


def check_outdated(outdated: Collection[str], say: Say, *, is_strict: bool) -> None:
    """Report how the workers that another job keeps running differ from those that this one would get.

    Raises:
        Unavailable: `is_strict` is set, and they have another version, key or role.
    """
    grave = sorted(part for part in outdated if part == VERSION or part.startswith(ROLE))
    if grave and is_strict:
        reason = f"another job or board is using its workers, which have an earlier {', '.join(grave)}"
        raise Unavailable("fleet", reason, "Wait for that one's end, or stop it: convoy down")
    # Tools such as fnm give each terminal a PATH of its own, and both must be able to run jobs.
    if shown := grave + [part for part in (PATH, SHARED) if part in outdated]:
        say(f"Warning: another job is using the fleet's workers, so they keep their {', '.join(shown)}")


async def submit_job(
    fleet: Fleet, looked: Preview, say: Say, *, is_starting: bool = False, key: str = ""
) -> str:
    """Name the model servers of a job, submit it, and return its id. Raises as `actions.submit.submit`."""
    await prepare_topics(fleet, [SUBMITTER])
    await check_partitions(fleet.bus, fleet.topics)
    async for line in server_lines(fleet, looked.spec, is_own_fleet=is_starting):
        say(line)
    if not is_starting:  # a fleet on demand has compared its fingerprints
        await report_outdated_shares(fleet, looked.spec, say)
    return await submit(fleet, looked.submitted, is_starting=is_starting, key=key)


async def report_outdated_shares(fleet: Fleet, spec: JobSpec, say: Say) -> None:
    """Warn if the running workers of a job have other shared files or variables than this shell."""
    agents = [name for name in roles_asked(spec) if name in fleet.roles]
    roles = [RUNNER_ROLE, *(name for name in agents if fleet.roles[name].provider == CODING_AGENT)]
    running = await read_patiently(lambda: running_workers(fleet, roles))
    if names := outdated_shares(running.values(), fleet.settings.sandbox):
        say(
            f"Warning: this job does not get your current {', '.join(map(repr, names))}, since workers read "
            "shared files and variables when they start.\n"
            "To use the current ones, cancel the job, restart the fleet, and submit the job again"
        )


async def server_lines(fleet: Fleet, spec: JobSpec, *, is_own_fleet: bool = False) -> AsyncIterator[str]:
    """Yield a line for each role of a job that calls a model, and for each price that has to be assumed.

    On a fleet on demand, a worker that is still starting has this command's environment. One that is running
    may have that of another terminal.
    """
    roles = [name for name in roles_asked(spec) if name in fleet.roles]
    running = await read_patiently(lambda: running_workers(fleet, roles))
    for name in roles:
        presence = running.get(name) or presence_of(fleet.roles[name])
        if presence.servers:
            source = "" if is_own_fleet or name in running else " (by the settings here; no worker runs yet)"
            yield f"Role {name} calls {', then '.join(presence.servers)}{source}"
        if presence.is_subscription:
            yield f"Note on role {name}: {NOTICE}"
        for assumption in presence.assumptions if limits_money(spec.budget) else ():
            yield f"Note: {assumption}. Set the options price_in and price_out of role {name}"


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


def _report_resumed(settings: Settings, starting: Collection[str], say: Say) -> None:
    async def read() -> Sequence[JobState]:
        async with connect(settings, os.environ) as fleet:
            return await fleet.jobs().jobs()

    with _redis_errors():
        jobs = asyncio.run(read())
    for line in resumed_jobs(jobs, starting):
        say(line)


@contextmanager
def _redis_errors() -> Iterator[None]:
    try:
        yield
    except RedisError as error:
        raise redis_unavailable(error) from error


def _report_capacity(settings: Settings, running: Collection[str], parallel: int, say: Say) -> None:
    """Print a note if the workers of these roles, which run already, may be too small for a job."""
    slots = sum(role.concurrency for name, role in roles_of(settings).items() if name in running)
    if 0 < slots < parallel:
        say(
            f"Note: running workers keep their size, so they may run only {slots} agents at once. "
            f"For {parallel}, start them with CONVOY_PARALLEL={parallel}"
        )


def _check_roles(settings: Settings, roles: Sequence[str]) -> None:
    from codeconvoy.orchestrator.hosting.local.role_choice import choose_roles  # imports all agents

    if roles:
        known = roles_of(settings)
        asyncio.run(choose_roles(known, credentials_of(settings, known, os.environ), ",".join(roles)))
