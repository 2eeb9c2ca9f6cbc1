"""Provides a fleet for a job, and submits the job to it: the standing fleet, or one on demand with its roles.

The client calls this module, and passes a function `on_note` that shows notes to its user.
"""

import asyncio
import os
from collections.abc import AsyncIterator, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from enum import Enum, auto
from functools import partial

from codeconvoy.orchestrator.actions.applying.keep_memory import keep_merged_memory
from codeconvoy.orchestrator.actions.applying.record_applied import record_pushed
from codeconvoy.orchestrator.actions.submit import Preview, preview, submit
from codeconvoy.orchestrator.fleet.addresses import has_standing_fleet, is_on_demand
from codeconvoy.orchestrator.fleet.announcing import assumed_prices, presence_of
from codeconvoy.orchestrator.fleet.ceilings import FleetCeilings
from codeconvoy.orchestrator.fleet.connection import check_partitions, connect, credentials_of, roles_of
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.pools import current_pool
from codeconvoy.orchestrator.fleet.presence import (
    deployed_roles,
    missing_worker_warnings,
    outdated_shares,
    workers_for,
)
from codeconvoy.orchestrator.fleet.redis_client import reporting_redis_errors
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.fleet.wording import Routine
from codeconvoy.orchestrator.hosting.local.data_directory import has_history
from codeconvoy.orchestrator.hosting.local.fingerprints import (
    DIRECTORY,
    SIZE,
    TOKENS,
    TOOLS,
    VERSION,
    role_parts,
    take_fingerprint,
    without_other_roles,
)
from codeconvoy.orchestrator.hosting.local.outages import read_through_outage
from codeconvoy.orchestrator.hosting.local.reservations import OnNote, compare_with_foreground, reserve
from codeconvoy.orchestrator.hosting.processes.access import SUBMITTER, prepare_topics
from codeconvoy.orchestrator.hosting.processes.component_kinds import FOLDS
from codeconvoy.orchestrator.job_file.accept_checks import accept_warnings
from codeconvoy.orchestrator.job_file.attachment_checks import attachment_warning, unseen_work_warnings
from codeconvoy.orchestrator.job_file.loading import paid_roles, roles_asked, roles_called
from codeconvoy.orchestrator.job_file.model_checks import efforts_of_shell, require_model
from codeconvoy.schemas.budget import limits_money
from codeconvoy.schemas.default_budget import default_budget_notes, with_default_budget
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.group.command import ci_of
from codeconvoy.schemas.job.state import RUNNER_ROLE, SERVICE_ROLES, JobState
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.roles import CODING_AGENT, Role
from codeconvoy.workers.coding.programs.subscriptions import NOTICE
from codeconvoy.workers.forge.clones import find_clone
from codeconvoy.workers.git.source import open_fetched
lazy from codeconvoy.orchestrator.hosting.local.role_choice import choose_roles
lazy from codeconvoy.orchestrator.hosting.local.setup_notes import setup_notes
lazy from codeconvoy.workers.coding.programs.managed_settings import copy_managed
lazy from codeconvoy.workers.coding.programs.program import program_of
lazy from codeconvoy.workers.roles.factory import check_declared
lazy from codeconvoy.workers.sandbox.sandbox import bubblewrap

_NAMED_DIFFERENCES = 8
UNSEEN_APPROVALS = "Approvals are seen only while a fleet runs. To keep one after this command: convoy up"


class FleetKind(Enum):
    STANDING = auto()
    ON_DEMAND = auto()


def preview_here(settings: Settings, job: JobSpec, on_note: OnNote, *, runs_here: bool = False) -> Preview:
    """Validate a job without submitting it, pass warnings to `on_note`, and return its files and tasks.

    If the job `runs_here`, raise unless this machine can run its agents and the sandbox.
    """
    known = roles_of(settings)
    job_preview = preview(job, known, settings.cache)
    asked = map(known.__getitem__, roles_asked(job_preview.spec))
    job_preview = job_preview.with_efforts(efforts_of_shell(job_preview.spec, asked, os.environ))
    source = open_fetched(job_preview.spec.repository, [job_preview.commit], settings.cache)
    for warning in (*accept_warnings(job_preview.spec), *unseen_work_warnings(job_preview.spec, source)):
        on_note(f"Warning: {warning}")
    credentials = credentials_of(settings, known, os.environ)
    if settings.names_fleet and find_clone(job.repository):
        return job_preview  # the agents and their keys are on the fleet's hosts
    for name in roles_asked(job_preview.spec):
        try:
            check_declared(known[name], credentials)
            has_models = all(choice.model for choice in job_preview.spec.choices_for(name))
            require_model(known[name], [name] if has_models else [])
            if known[name].provider == CODING_AGENT:
                for warning in copy_managed(program_of(known[name])).warnings:
                    on_note(f"Warning: {warning}")
        except BadInput as error:
            if runs_here:
                raise
            _report_unable_role(settings, name, error, on_note)
    for line in setup_notes(
        settings, job_preview.spec, map(known.__getitem__, roles_asked(job_preview.spec))
    ):
        on_note(line)
    if runs_here:
        _check_sandbox(settings, job_preview.spec, known)
    return job_preview


def _report_unable_role(settings: Settings, name: str, error: BadInput, on_note: OnNote) -> None:
    if not asyncio.run(deployed_roles(settings, [name])):
        on_note(f"Note: role {name} can't run on this machine, so its tasks wait for another worker: {error}")


def _check_sandbox(settings: Settings, spec: JobSpec, known: Mapping[str, Role]) -> None:
    """Raise `Unavailable` if a job needs a sandbox, and this machine can't make one."""
    has_agents = any(known[name].provider == CODING_AGENT for name in roles_asked(spec))
    has_commands = spec.check or spec.until or (spec.prepare and spec.preflight)
    if (has_agents or has_commands) and not settings.unsandboxed:
        bubblewrap()


@contextmanager
def fleet_for_job(
    settings: Settings,
    roles: Sequence[str],
    parallel: int,
    on_note: OnNote,
    *,
    lingers: bool = False,
    attends: Sequence[str] = (),
) -> Iterator[FleetKind]:
    """Use the standing fleet, or else start or join a fleet on demand, and keep it running.

    Workers that are started for the job have room for `parallel` agents. For `attends`, see `FleetRequest`.

    Raises:
        BadInput: a role can't run on this machine.
        Unavailable: the fleet does not start, or its busy workers have another version, model or account.
    """
    if has_standing_fleet(settings):
        if not (settings.kafka and settings.redis):  # otherwise they may name another fleet
            # `report_outdated_shares` names each shared file and variable.
            outdated = compare_with_foreground(settings, on_note) - {TOOLS, *settings.sandbox.variables}
            outdated = without_other_roles(outdated, roles)
            warn_of_outdated(outdated, on_note, "`convoy up` has started the workers", "restart `convoy up`")
        _report_capacity(settings, roles, parallel, on_note)
        yield FleetKind.STANDING
        return
    sized = settings.model_copy(update={"parallel": max(settings.parallel, parallel)})
    hold = partial(reserve, sized, on_note=on_note, lingers=lingers, fingerprint=take_fingerprint(sized))
    may_have_jobs = has_history(settings) or settings.kafka
    with ExitStack() as stack:
        # Checking a role may take seconds, and a worker that stays has done it.
        grant = stack.enter_context(hold(())) if is_on_demand(settings) else None
        starting = [role for role in roles if grant is None or role not in grant.running]
        check_roles(settings, starting)
        if (grant := stack.enter_context(hold((*FOLDS, *SERVICE_ROLES, *roles), attends=attends))) is None:
            yield FleetKind.STANDING
            return
        if lingers and (changed := grant.outdated & {VERSION, *role_parts(roles)}):
            reason = f"another job or a board uses its workers, which have another {min(changed)}"
            raise Unavailable("fleet", reason, "Wait for its end, or stop it: convoy down")
        if may_have_jobs:
            _report_resumed(settings, starting, grant.running, attends, on_note)
        warn_of_outdated(
            grant.outdated, on_note, "another job or a board uses the workers", "let that one end"
        )
        if SIZE in grant.outdated:
            _report_capacity(settings, set(roles) - set(starting), parallel, on_note)
        yield FleetKind.ON_DEMAND


@contextmanager
def further_worker(
    settings: Settings, role: str, parallel: int, on_note: OnNote, *, lingers: bool
) -> Iterator[None]:
    """Keep a worker for one more role running, inside the block of `fleet_for_job`. Raises as that does."""
    if has_standing_fleet(settings):
        _report_capacity(settings, [role], parallel, on_note)
        yield
        return
    check_roles(settings, [role])
    sized = settings.model_copy(update={"parallel": max(settings.parallel, parallel)})
    with reserve(sized, (*FOLDS, role), on_note, lingers=lingers, fingerprint=take_fingerprint(sized)):
        yield


def warn_of_outdated(outdated: Collection[str], on_note: OnNote, cause: str, remedy: str) -> None:
    """Warn that a job will run with the running workers' settings and variables, and not with this shell's.

    `outdated` names the parts of the fingerprint that differ. Environment variables are listed last.
    """
    names = sorted(set(outdated) - {SIZE, TOKENS, DIRECTORY}, key=lambda name: (" " not in name, name))
    if len(names) > _NAMED_DIFFERENCES:
        names[_NAMED_DIFFERENCES:] = [f"and {len(names) - _NAMED_DIFFERENCES} more"]
    if names:
        on_note(
            f"Warning: {cause}, so this job runs with their values of: {', '.join(names)}.\n"
            f"To use those of this shell, cancel the job, {remedy}, and submit the job again"
        )


async def submit_job(
    fleet: Fleet, job_preview: Preview, on_note: OnNote, *, is_starting: bool = False, key: str = ""
) -> str:
    """Show the user a job's model servers and warnings, submit the job, and return its id.

    Raises as `actions.submit.submit`.
    """
    await prepare_topics(fleet, [SUBMITTER])
    await check_partitions(fleet.bus, fleet.topics)
    await record_pushed(fleet, job_preview.spec)
    for note in await read_through_outage(lambda: keep_merged_memory(fleet, job_preview.spec)):
        on_note(note)
    await report_costs(fleet, job_preview.spec, on_note, is_own_fleet=is_starting)
    report_merging(job_preview.spec, on_note, is_own_fleet=is_starting)
    await read_through_outage(lambda: report_pool(fleet, job_preview.spec, on_note))
    if not is_starting:  # a fleet on demand has compared its fingerprint
        await report_outdated_shares(fleet, job_preview.spec, on_note)
    return await submit(fleet, job_preview.submitted, is_starting=is_starting, key=key)


async def report_costs(fleet: Fleet, spec: JobSpec, on_note: OnNote, *, is_own_fleet: bool) -> None:
    """Show the user a job's model servers, its default budget, and any ceiling below its budget."""
    ceilings = await FleetCeilings(fleet).ceilings(are_needed=False)
    if not spec.awaits_settings:
        spec = with_default_budget(spec, paid_roles(spec, fleet.roles), ceilings)
    for note in default_budget_notes(spec.budget):
        on_note(f"Note: {note}")
    async for line in server_lines(fleet, spec, is_own_fleet=is_own_fleet):
        on_note(line)
    for warning in ceilings.warnings_for(spec.budget):
        on_note(f"Warning: {warning}")


def report_merging(spec: JobSpec, on_note: OnNote, *, is_own_fleet: bool) -> None:
    """If a job has `--merge`, show a note that the fleet merges its pull request once that is approved."""
    if (ci := ci_of(spec)) is None or not ci.merge:
        return
    on_note(
        "Once a person approves a pull request, or comments `/convoy merge`, the fleet tests and merges it."
    )
    if is_own_fleet:
        on_note(UNSEEN_APPROVALS)


async def report_pool(fleet: Fleet, spec: JobSpec, on_note: OnNote) -> None:
    """Warn of each role of a job that has no running worker in the pool of the job's repository.

    The user may see the same roles at work in other pools.
    """
    if pool := await current_pool(fleet, spec.repository):
        for warning in await missing_worker_warnings(fleet, roles_called(spec), pool):
            on_note(f"Warning: {warning}")


async def report_outdated_shares(fleet: Fleet, spec: JobSpec, on_note: OnNote) -> None:
    """Warn if the running workers of a job have other shared files or variables than this shell."""
    agents = [name for name in roles_asked(spec) if name in fleet.roles]
    roles = [RUNNER_ROLE, *(name for name in agents if fleet.roles[name].provider == CODING_AGENT)]
    running = await read_through_outage(lambda: workers_for(fleet, roles, spec.repository))
    if names := outdated_shares(running.values(), fleet.settings.sandbox):
        on_note(
            f"Warning: this job does not get your current {', '.join(map(repr, names))}, since workers read "
            "shared files and variables when they start.\n"
            "To use the current ones, cancel the job, restart the fleet, and submit the job again"
        )


async def server_lines(fleet: Fleet, spec: JobSpec, *, is_own_fleet: bool = False) -> AsyncIterator[str]:
    """Yield the lines that show the user which model server each role of a job calls.

    Further lines warn of roles that can't open the attachments, and name the prices that the budget assumes.

    On a fleet on demand, a worker that is still starting has this command's environment. One that is running
    may have that of another terminal.
    """
    roles = [name for name in roles_asked(spec) if name in fleet.roles]
    running = await read_through_outage(lambda: workers_for(fleet, roles, spec.repository))
    for name in roles:
        if warning := attachment_warning(fleet.roles[name], spec.all_attachments):
            yield warning
    has_budget = limits_money(spec.budget) or bool(spec.group and spec.group.usd)
    for name in roles:
        presence = running.get(name) or presence_of(fleet.roles[name])
        if presence.servers:
            source = "" if is_own_fleet or name in running else " (by the settings here; no worker runs yet)"
            yield Routine(f"Role {name} calls {', then '.join(presence.servers)}{source}")
        if presence.is_subscription:
            yield f"Note on role {name}: {NOTICE}"
        assumptions = list(presence.assumptions)
        for model in dict.fromkeys(choice.model for choice in spec.choices_for(name)):
            assumptions += assumed_prices(fleet.roles[name], model)
        for assumption in assumptions if has_budget else ():
            yield f"Note: {assumption}. Set the options price_in and price_out of role {name}"


def jobs_of_roles(jobs: Iterable[JobState], roles: Collection[str]) -> Iterator[JobState]:
    for job in jobs:
        if not job.ended and job.spec is not None and any(role in roles for role in roles_asked(job.spec)):
            yield job


def resumed_jobs(
    jobs: Iterable[JobState], starting: Collection[str], on_demand: Collection[str] = ()
) -> Iterator[str]:
    """Yield a notice for each earlier open job that resumes now, since a worker takes the tasks of all jobs.

    The workers of the roles in `starting` start now. The fleet may start those in `on_demand` by itself.
    """
    for job in jobs_of_roles(jobs, {*starting, *on_demand}):
        assert job.spec is not None, "it has roles"
        roles = roles_asked(job.spec)
        when = "while this fleet runs"
        if set(roles).isdisjoint(starting):
            absent = " or ".join(role for role in roles if role in on_demand)
            when = f"if an earlier goal or a pull request needs role {absent}"
        if group := job.membership.group:  # `convoy cancel` would drop the job's target
            yield f"Group {group.name} goes on {when}: convoy status {group.name}"
        elif job.ends_as is None and not job.purpose.is_upkeep:
            yield (
                f"Job {job.job_id} was interrupted. It resumes {when}, and may cost money.\n"
                f"Cancel it: convoy cancel {job.job_id}"
            )


def _report_resumed(
    settings: Settings,
    starting: Collection[str],
    running: Collection[str],
    own: Collection[str],
    on_note: OnNote,
) -> None:
    async def read() -> Sequence[JobState]:
        async with connect(settings, os.environ) as fleet:
            return await fleet.jobs().recent(ended=0)

    with reporting_redis_errors():
        jobs = [job for job in asyncio.run(read()) if job.job_id not in own]
    for line in dict.fromkeys(resumed_jobs(jobs, starting, roles_of(settings).keys() - running)):
        on_note(line)


def _report_capacity(settings: Settings, running: Collection[str], parallel: int, on_note: OnNote) -> None:
    """Print a note if the workers of these roles, which run already, may be too small for a job."""
    slots = sum(role.concurrency for name, role in roles_of(settings).items() if name in running)
    if 0 < slots < parallel:
        on_note(
            f"Note: the workers have started already, and may run only {slots} agents at once. "
            f"For {parallel}, start them with CONVOY_PARALLEL={parallel}"
        )


def check_roles(settings: Settings, roles: Sequence[str]) -> None:
    if roles:
        known = roles_of(settings)
        asyncio.run(choose_roles(known, credentials_of(settings, known, os.environ), ",".join(roles)))
