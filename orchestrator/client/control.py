"""Finds or starts a fleet for a job. Every front end starts and continues its jobs through `JobControl`.

A detached job keeps a local fleet running until the job ends. An attended job has its fleet only while its
caller watches it.
"""

import asyncio
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import (
    AbstractAsyncContextManager,
    AbstractContextManager,
    AsyncExitStack,
    ExitStack,
    asynccontextmanager,
    contextmanager,
)
from dataclasses import dataclass, replace
from pathlib import Path

import msgspec

from codeconvoy.orchestrator.actions.continuing.continuation import Continuation
from codeconvoy.orchestrator.actions.submit import (
    Preview,
    explain_queueing,
    submission_key,
    with_project_settings,
    workspace_of,
)
from codeconvoy.orchestrator.client.git_outage import GitHostWait
from codeconvoy.orchestrator.client.placement import place_job
from codeconvoy.orchestrator.client.recorded_settings import describe_differences, read_recorded
from codeconvoy.orchestrator.client.steering import Steering
from codeconvoy.orchestrator.client.threads import in_thread
from codeconvoy.orchestrator.fleet.addresses import has_fleet, has_standing_fleet
from codeconvoy.orchestrator.fleet.client_records import current_owner, write_fact
from codeconvoy.orchestrator.fleet.connection import check_partitions, connect, roles_of
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.redis_client import reporting_redis_errors
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.hosting.local.data_directory import has_history
from codeconvoy.orchestrator.hosting.local.job_fleet import (
    FleetKind,
    fleet_for_job,
    further_worker,
    preview_here,
    report_costs,
    submit_job,
)
from codeconvoy.orchestrator.hosting.local.outages import is_disturbed, printing_outages, read_through_outage
from codeconvoy.orchestrator.hosting.local.reservations import (
    FleetGrant,
    OnNote,
    has_working_fleet,
    reserve,
    reserve_stored,
)
from codeconvoy.orchestrator.job_file.loading import roles_asked
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job.state import SERVICE_ROLES, JobState
from codeconvoy.schemas.job_facts import RoleUnavailable
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.workers.forge.user_directory import working_in
from codeconvoy.workers.git.remote.partial_clones import open_with_files

type Steer = Callable[[Steering], Awaitable[Continuation]]


@dataclass(frozen=True, slots=True)
class FleetVisit:
    """A connection to a fleet."""

    fleet: Fleet
    grant: FleetGrant | None
    """None on a standing fleet."""


@dataclass(frozen=True, slots=True)
class AttendedJob:
    """A job whose workers run during the block of `JobControl.attend`. `begin` submits it if it is new."""

    fleet_kind: FleetKind
    preview: Preview | None
    """None if the fleet has the job already."""
    begin: Callable[[Fleet], Awaitable[str]]
    """Submits a new job, and returns the job's id."""


@dataclass(frozen=True, slots=True)
class JobControl:
    """Starts and continues jobs, on the fleet that the settings name, or on a local fleet that it starts.

    The methods that are not async block.
    """

    settings: Settings
    on_note: OnNote
    """Gets notes and warnings, also from other threads."""
    lingers: bool = True
    """A local fleet stays for the next command."""
    is_watched: bool | None = None
    """Whether a person is there to answer the questions of new jobs. None keeps each job's own setting."""
    waits_for_git: bool = True
    """A git host that is down is waited for. A front end that has to answer a request can't do that."""
    directory: Path = Path()
    """Where the user works. In a clone, its remote's jobs count as the clone's."""

    @property
    def starts_workers(self) -> bool:
        """Whether a new job's workers would be started on this machine, since there is no standing fleet."""
        return not has_standing_fleet(self.settings)

    @property
    def may_have_jobs(self) -> bool:
        return has_fleet(self.settings) or has_history(self.settings)

    @property
    def is_working(self) -> bool:
        """Whether a fleet may be working on open jobs. Ask before connecting, which may start one."""
        return has_working_fleet(self.settings, self.on_note)

    @property
    def is_disturbed(self) -> bool:
        """Whether the fleet is a local one whose Kafka or Redis is down, or whose disk is full."""
        return is_disturbed(self.settings)

    async def read_through_outage[T](self, read: Callable[[], Awaitable[T]]) -> T:
        """Read from Redis, and wait for it if a local fleet is restarting it."""
        return await read_through_outage(read, self.settings)

    def steering(self, fleet: Fleet) -> Steering:
        return Steering(fleet, self.settings, self.on_note, self.waits_for_git)

    def git_wait(self) -> GitHostWait:
        return GitHostWait(self.settings.cache, self.on_note, is_enabled=self.waits_for_git)

    def preview(self, spec: JobSpec, *, is_dry_run: bool = False) -> Preview:
        """Validate a job without submitting it, and return the files and tasks that it would have.

        If its workers would run on this machine, also check that its agents and the sandbox can run here.
        """
        if not (spec.owner or spec.purpose.is_continuation):  # those inherit even an empty owner
            owner = self.settings.owner or current_owner()
            spec = msgspec.structs.replace(spec, owner=owner, has_default_owner=True)
        if self.is_watched is not None:
            human = msgspec.structs.replace(spec.human, at_terminal=self.is_watched)
            spec = msgspec.structs.replace(spec, human=human)
        runs_here = not is_dry_run and self.starts_workers
        with working_in(self.directory):
            spec = place_job(spec, self.settings, self.on_note)
            return preview_here(self.settings, spec, self.on_note, runs_here=runs_here)

    def reserved(self, *, writes: bool) -> AbstractAsyncContextManager[FleetGrant | None]:
        """Return a context that keeps the local fleet running, and starts it without agents if it is stopped.

        If the caller `writes`, the orchestrator and the git worker run too, so that jobs advance.
        """
        return in_thread(reserve_stored(self.settings, self.on_note, writes=writes, lingers=self.lingers))

    @asynccontextmanager
    async def visit(self, *, writes: bool = False) -> AsyncIterator[FleetVisit]:
        """Connect to the fleet for the `with` block. A local fleet is started if needed, as by `reserved`."""
        async with self.reserved(writes=writes) as grant, self._connect() as fleet:
            yield FleetVisit(fleet, grant)

    # Attended jobs

    @contextmanager
    def attend(self, spec: JobSpec, job_id: str = "", key: str = "") -> Iterator[AttendedJob]:
        """Provide the workers of a new job, or of the open job `job_id`, until the block ends.

        They get the environment and the working directory of this process.
        """
        preview = None if job_id else self.preview(spec)
        expected = spec
        if preview is not None:
            expected = preview.spec
            key = submission_key(preview.submitted, key)
        short = preview.submitted if preview else spec
        own = expected
        if spec.given and spec.given.is_from_command and expected.repository != spec.repository:
            clone = open_with_files(spec.repository, spec.ref, self.settings.cache)  # it may be behind
            own = with_project_settings(spec, roles_of(self.settings), clone)
        attends = [job_id or key]

        async def begin(fleet: Fleet) -> str:
            begun = job_id
            is_starting = kind is not FleetKind.STANDING
            if preview is not None:
                begun = await submit_job(fleet, preview, self.on_note, is_starting=is_starting, key=key)
            if (
                short.awaits_settings
                and not short.group
                and (recorded := await read_recorded(fleet, begun, short))
            ):
                if note := describe_differences(own, recorded):
                    self.on_note(note)
                new_roles = sorted({*roles_asked(recorded)} - {*roles_asked(expected)})
                if new_roles or recorded.budget != expected.budget:
                    await report_costs(fleet, recorded, self.on_note, is_own_fleet=is_starting)
                for role in new_roles:
                    await self._add_worker(fleet, begun, role, recorded.parallel, added)
            return begun

        with self._provide(roles_asked(expected), expected.parallel, attends) as kind, ExitStack() as added:
            yield AttendedJob(kind, preview, begin)

    async def _add_worker(self, fleet: Fleet, job_id: str, role: str, agents: int, held: ExitStack) -> None:
        """Provide a role that only a job's recorded settings name. If it can't run, its tasks fail."""
        worker = further_worker(self.settings, role, agents, self.on_note, lingers=self.lingers)
        try:
            await asyncio.to_thread(held.enter_context, worker)
        except (BadInput, Unavailable) as error:
            self.on_note(f"Warning: role {role} can't run: {error}")
            await write_fact(fleet, job_id, RoleUnavailable(role=role, reason=str(error)), role)

    def attend_group(self, specs: Sequence[JobSpec]) -> AbstractContextManager[FleetKind]:
        """Provide the workers of a group's jobs until the block ends."""
        roles = sorted({role for spec in specs for role in roles_asked(spec)})
        agents = max((max(spec.parallel, spec.group.max_targets) for spec in specs if spec.group), default=0)
        return self._provide(roles, agents, sorted({spec.group.name for spec in specs if spec.group}))

    def _provide(
        self, roles: Sequence[str], agents: int, attends: Sequence[str]
    ) -> AbstractContextManager[FleetKind]:
        return fleet_for_job(
            self.settings, roles, agents, self.on_note, lingers=self.lingers, attends=attends
        )

    @contextmanager
    def steer_attended(self, steer: Steer) -> Iterator[tuple[Continuation, bool]]:
        """Call `steer`, a retry, message or update, and keep a local fleet running for the `with` block.

        Yield the `Continuation` that `steer` returns, and whether the caller has to provide workers in this
        block.
        """

        async def run() -> Continuation:
            async with self._connect() as fleet:
                return await steer(self.steering(fleet))

        was_working = self.is_working
        with reserve_stored(self.settings, self.on_note, writes=True, lingers=self.lingers) as grant:
            continuation = asyncio.run(run())
            yield continuation, _needs_workers(continuation, grant, was_working)

    # Detached jobs

    def keep_fleet(self, job_id: str) -> None:
        """Keep a local fleet, with the workers that it has now, running until a job has ended."""
        with reserve(self.settings, (), self.on_note, job_id, lingers=self.lingers) as grant:
            if grant is None and self.settings.notify:
                self.on_note(
                    "Note: CONVOY_NOTIFY runs only while you watch the job, or if `convoy up` has it set"
                )

    def detach(self, job: AttendedJob) -> tuple[str, str]:
        """Submit an attended job if it is new, and keep a local fleet running until that job ends.

        Return the job's id, and the workspace of a new job if that is known.
        """

        async def run() -> tuple[str, str]:
            async with self._connect(has_topics=False) as fleet:
                job_id = await job.begin(fleet)
                await asyncio.to_thread(self.keep_fleet, job_id)
                workspace = await workspace_of(fleet, job.preview, job_id) if job.preview else ""
                if reason := await explain_queueing(fleet, job_id):
                    self.on_note(f"Note: the job is {reason}. It starts when there is room")
                return job_id, workspace

        return asyncio.run(run())

    async def start(self, spec: JobSpec, job_id: str = "", key: str = "") -> str:
        """Start a detached job, and return its id.

        A thread can't be cancelled. So `attend` and `detach` run in separate ones, and Ctrl-C during the
        first prevents the second.
        """
        async with AsyncExitStack() as stack:

            async def enter() -> AttendedJob:
                return await stack.enter_async_context(in_thread(self.attend(spec, job_id, key)))

            job = await self.git_wait().repeat_async(enter, spec)
            return (await asyncio.to_thread(self.detach, job))[0]

    async def steer(self, steer: Steer) -> Continuation:
        """Call `steer`, a retry, message or update, on the fleet, and make sure that the work goes on.

        If it plans a new job, submit that job. If the work is in an open job without workers, start its
        workers.
        """
        was_working = await asyncio.to_thread(lambda: self.is_working)
        async with self.visit(writes=True) as visit:
            continuation = await steer(self.steering(visit.fleet))
            if _needs_workers(continuation, visit.grant, was_working):
                return replace(continuation, taken_by=await self.start(*continuation.next_job))
            return continuation

    async def resume(self, job: JobState) -> None:
        """Start the workers of a job that a person has just answered, if `convoy down` has stopped them.

        `job` is the state from before the answer, after which the job may already be ending.
        """
        async with self.reserved(writes=True) as grant:
            if is_idle(job, grant):
                await self.start(*Continuation(job).next_job)

    @asynccontextmanager
    async def _connect(self, *, has_topics: bool = True) -> AsyncIterator[Fleet]:
        with (
            reporting_redis_errors(),
            working_in(self.directory),
            printing_outages(self.settings, self.on_note),
        ):
            async with connect(self.settings, os.environ) as fleet:
                if has_topics:
                    await check_partitions(fleet.bus, fleet.topics)
                yield fleet


def is_idle(job: JobState, grant: FleetGrant | None) -> bool:
    """Return whether a job is open, but the fleet on demand has no workers for it, as after a reboot."""
    if grant is None or job.spec is None or job.ended:
        return False
    return not grant.running >= {*SERVICE_ROLES, *(() if job.ends_as else roles_asked(job.spec))}


def _needs_workers(continuation: Continuation, grant: FleetGrant | None, was_working: bool) -> bool:
    job = continuation.job
    return continuation.is_in_new_job or is_idle(job, grant) or not (was_working or job.ended)
