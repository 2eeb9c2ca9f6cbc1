"""The life cycle of a local fleet: start the broker and Redis, supervise the processes, drain them, and stop.

`convoy up` and the demo run it in the foreground, with fixed processes and without an idle limit. In the
background, it starts the components that commands ask for, and stops when it is idle. `reservations.py` has
the protocol. An idle fleet works on no job: if one is open, its workers are stopped. A fleet whose git
worker runs also starts the workers for the fixes of pull requests, and stays until it has caught up.
It starts the author of an earlier goal when a job waits for it.
"""

import asyncio
import os
import signal
import socket
import time
from collections import deque
from collections.abc import AsyncIterator, Callable, Collection, Coroutine, Iterator, Mapping, Sequence
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress
from dataclasses import replace
from itertools import count
from pathlib import Path

import msgspec
from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.addresses import Connection
from codeconvoy.orchestrator.fleet.connection import connect
from codeconvoy.orchestrator.fleet.fleet import Fleet, now_ms
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.hosting.local.author_needs import settle_authors
from codeconvoy.orchestrator.hosting.local.disk_use import housekeeping
from codeconvoy.orchestrator.hosting.local.fingerprints import (
    ROLES,
    Fingerprint,
    differences,
    merge_fingerprints,
    without_other_roles,
)
from codeconvoy.orchestrator.hosting.local.interrupted_jobs import RENEW_SECONDS, pause_interrupted_jobs
from codeconvoy.orchestrator.hosting.local.left_copy import CopyWriter
from codeconvoy.orchestrator.hosting.local.local_fleet import (
    bring_up,
    child_environment,
    create_topics,
    is_projected,
    local_service,
    only_here,
    service_paths,
    settings_at,
)
from codeconvoy.orchestrator.hosting.local.reservations import (
    SOCKET,
    FleetGrant,
    FleetRequest,
    OnNote,
    socket_address,
)
from codeconvoy.orchestrator.hosting.local.service_choice import Force
from codeconvoy.orchestrator.hosting.local.spares import Spare
from codeconvoy.orchestrator.hosting.local.supervisor import Child, Service, State, Supervisor
from codeconvoy.orchestrator.hosting.local.upkeep_needs import UpkeepNeeds
from codeconvoy.orchestrator.hosting.processes.component_kinds import FOLDS, READERS
from codeconvoy.orchestrator.hosting.processes.stop_signals import handling_signals, terminating
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.job.state import GIT_ROLE
from codeconvoy.schemas.text import decoding
from codeconvoy.workers.consumers.job_projector import JOBS
from codeconvoy.workers.waiting.backoff import sleep_unless

_POLL_SECONDS = 0.05
_IDLE_POLL_SECONDS = 0.5
_NEEDS_SECONDS = 10.0
"""The needs of jobs are read this often even if nothing has changed, since the last look may have failed."""
_LIST_SECONDS = 10.0
_RECOVER_SECONDS = 60.0
"""How long an unhealthy process may take to recover, before a waiting command fails with its problems."""
_MAX_REQUEST_BYTES = 16 * 2**20
_MAX_ATTENDING = 1_000

type FollowJob = Callable[[Fleet, str, Mapping[str, str], asyncio.Event], Coroutine[None, None, None]]
"""Takes a job's id and its submitter's environment. Returns when the job has ended, or the event is set."""


@contextmanager
def running_services(settings: Settings, force: Force, on_note: OnNote) -> Iterator[Connection]:
    """Lock the fleet's directory, and keep its broker and Redis running. Raises as `bring_up` does."""
    with (
        terminating(),
        only_here(settings.data),
        housekeeping(settings.data, settings.cache),
        ExitStack() as stack,
    ):
        yield bring_up(settings, force, on_note, stack)


class LocalFleet:
    """The processes of a fleet whose broker and Redis run."""

    def __init__(
        self,
        settings: Settings,
        connection: Connection,
        services: Sequence[Service] = (),
        fingerprint: Fingerprint | None = None,
        changed: Callable[[Child], None] = lambda child: None,
        spares: Sequence[Spare] = (),
    ) -> None:
        """A fleet in the foreground has `services`, and the `fingerprint` of this process's environment."""
        self._settings = settings
        self._connection = connection
        self._spares = list(spares)
        self._is_foreground = bool(services)
        self.supervisor = Supervisor(services, child_environment(settings, connection), changed=changed)
        self.stopping = asyncio.Event()
        self.drained = asyncio.Event()
        self._was_stopped = False
        self._skip_grace = asyncio.Event()
        self._fingerprint = fingerprint or {}
        self._identity: str | None = None
        """The `fleet_identity` of the command that has started this fleet."""
        self._children: dict[str, Child] = {}
        """The process of each component that a command has asked for. A second worker of a role would take
        partitions from the first, and so interrupt its agents."""
        self._changing = asyncio.Lock()
        """Held while processes are added or removed."""
        self._commands: dict[asyncio.StreamWriter, FleetRequest | None] = {}
        """The connected commands, each with its request once its components have been started."""
        self._detached_jobs: dict[asyncio.Task[None], str] = {}
        """The tasks that follow detached jobs, each with its job's id."""
        self._follow_job: FollowJob | None = None
        self._upkeep: UpkeepNeeds | None = None
        """None while no git worker runs."""
        self._git_request: FleetRequest | None = None
        """The latest request for the git worker. The workers of fixes get its environment."""
        self._attending: deque[FleetRequest] = deque(maxlen=_MAX_ATTENDING)
        """The requests for jobs since the git worker has started. A detached job outlives its command."""
        self._authors: set[Child] = set()
        """The workers that were started for fixes and for earlier goals."""
        self._lingers_until = 0.0
        self._renews_pauses_at = 0.0
        self._needs_version: object = None
        self._all_ended_at: list[int] | None = None
        """The offsets of the projection of jobs at which no job was open."""
        self._fleet: Fleet | None = None
        """The clients of this process, once the topics exist."""
        self._copy: CopyWriter | None = None

    def stop(self) -> None:
        """Begin to drain the processes. A second call kills them."""
        if self._was_stopped:
            self._skip_grace.set()
        self._was_stopped = True
        self.stopping.set()

    def stay_for_visitor(self) -> None:
        """Keep the fleet running for CONVOY_LINGER_SECONDS from now, because somebody uses the board."""
        self._linger(self._settings.linger_seconds)

    @asynccontextmanager
    async def running(self) -> AsyncIterator[Fleet]:
        """Run the processes until the block ends or a signal arrives. Yields once the topics exist.

        Raises:
            BadInput: a topic's partition count differs from the settings.
            Unavailable: the broker can't be reached.
        """
        # systemd sends SIGHUP together with SIGTERM, so that is no second request.
        stops = {signal.SIGTERM: self.stop, signal.SIGINT: self.stop, signal.SIGHUP: self.stopping.set}
        with handling_signals(stops):
            supervising = asyncio.create_task(self.supervisor.run(self.stopping, self._skip_grace))
            supervising.add_done_callback(lambda _: self.stopping.set())  # it may have failed
            supervising.add_done_callback(lambda _: self.drained.set())
            try:
                settings = settings_at(self._settings, self._connection)
                async with self._listening(), connect(settings, os.environ, upgrades=True) as fleet:
                    await create_topics(fleet)  # meanwhile, the processes load their modules
                    self._fleet = fleet
                    if self._has_own_logs:
                        self._copy = CopyWriter(self._settings, fleet)
                    yield fleet
                    self.stopping.set()
                    await asyncio.gather(supervising, *self._detached_jobs)
                    if self._copy is not None and not self._skip_grace.is_set():
                        await self._copy.write()
            except BaseException:
                self._skip_grace.set()
                raise
            finally:
                self.stopping.set()
                await supervising

    async def run_until_idle(self, starter: socket.socket, follow_job: FollowJob) -> None:
        """Run a fleet on demand: start the workers that commands ask for, and stop when it is idle.

        `starter` is the socket to the command that has started this process.
        """
        self._follow_job = follow_job
        reader, writer = await asyncio.open_unix_connection(sock=starter, limit=_MAX_REQUEST_BYTES)
        serving = asyncio.create_task(self._serve(reader, writer, is_starter=True))
        try:
            # If the directory is moved, this address follows it, while the broker writes to the old path.
            with socket_address(self._settings.data) as address:
                async with self.running():
                    while not self.stopping.is_set():
                        if self._is_idle and not _is_same_file(address, self._settings.data / SOCKET):
                            self._skip_grace.set()  # the next fleet may start at once
                            break
                        await self._provide_for_jobs()
                        await self._renew_pauses()
                        await self._stop_if_idle()
                        await sleep_unless(self.stopping, _IDLE_POLL_SECONDS)
        finally:
            serving.cancel()

    @asynccontextmanager
    async def _listening(self) -> AsyncIterator[None]:
        with socket_address(self._settings.data) as address:
            server = await asyncio.start_unix_server(
                self._serve, address, limit=_MAX_REQUEST_BYTES, start_serving=False
            )
            try:
                os.chmod(address, 0o600)  # a request runs programs as this user
                await server.start_serving()
                yield
            finally:
                server.close()
                with suppress(FileNotFoundError):
                    os.unlink(address)

    async def _serve(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, is_starter: bool = False
    ) -> None:
        """Serve one command. If it gets no grant, it starts the next fleet after this one has ended."""
        self._commands[writer] = None
        try:
            with suppress(ConnectionError, asyncio.IncompleteReadError):
                request = decoding.from_json(await reader.readuntil(), type=FleetRequest)
                if is_starter:
                    self._identity = request.identity
                if (grant := await self._grant(request, reader, writer)) is not None:
                    if request.job_id:
                        self._detach(request)
                    try:
                        writer.write(msgspec.json.encode(grant) + b"\n")
                        await reader.read()
                    finally:
                        self._linger(grant.linger_seconds)
        finally:
            del self._commands[writer]
            await self._stop_if_idle()
            if self.stopping.is_set() and self._is_idle:
                with suppress(OSError):
                    # This copy is closed by the end of the process, which the last command waits for.
                    os.dup(writer.get_extra_info("socket").fileno())
            writer.close()

    async def _grant(
        self, request: FleetRequest, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> FleetGrant | None:
        """Answer a request once its components run. Return None if the fleet or the command ends first."""
        if self._is_foreground:
            # The submitter's shell need not have the keys and variables that the workers were given.
            shared = self._fingerprint.keys() & request.fingerprint.keys()
            return FleetGrant(frozenset(), None, differences(self._fingerprint, request.fingerprint) & shared)
        began = time.monotonic()
        async with self._changing:
            was_idle = not (self._requests or self._has_own_work)
            if was_idle and self._identity is not None and request.identity not in (None, self._identity):
                self.stopping.set()
            outdated = await self._provide(request)
            self._commands[writer] = request
            if request.attends:
                self._attending.append(request)
        while not (self.stopping.is_set() or reader.at_eof()):
            children = [self._children.get(name) for name in request.components]
            failure = _find_failure([child for child in children if child], time.monotonic() - began)
            if failure or await self._is_ready(children):
                linger_seconds = 0 if failure else self._allowed_linger(request)
                remaining_seconds = max(0, self._lingers_until - began) if was_idle else None
                return FleetGrant(
                    frozenset(self._children),
                    failure,
                    outdated,
                    linger_seconds,
                    remaining_seconds,
                )
            await asyncio.sleep(_POLL_SECONDS)
        return None

    async def _provide(self, request: FleetRequest) -> frozenset[str]:
        """Start the missing components, after stopping outdated workers that no job needs.

        Returns the parts of the fingerprint in which the remaining workers differ from the request.
        """
        others = self._requests
        is_busy = self._has_own_work or any(other.has_roles or other.attends for other in others)
        if request.fingerprint and request.fingerprint != self._fingerprint and not is_busy:
            await self._stop_processes(self._workers)
            self._fingerprint = request.fingerprint
        outdated = differences(self._fingerprint, request.fingerprint) if request.fingerprint else frozenset()
        outdated = without_other_roles(outdated, self._children.keys() & request.components)
        if ROLES in outdated and request.has_roles and (core := self._children.get("orchestrator")):
            # It would refuse a job with a role that it does not know. Its restart interrupts no agent.
            await self._stop_processes({core})
        needed = dict.fromkeys(name for pending in (request, *others) for name in pending.components)
        missing = [name for name in needed if name not in self._children]
        if not set(missing) <= set(READERS):
            self._fingerprint = merge_fingerprints(self._fingerprint, request.fingerprint, missing)
        self._start("core", 1, [name for name in missing if name in FOLDS], request)
        self._start("workers", 0, [name for name in missing if name not in FOLDS], request)
        while self._spares:  # the code may be upgraded before the next request
            self._spares.pop().dismiss()
        if GIT_ROLE in missing:
            self._upkeep = UpkeepNeeds(now_ms())
        if GIT_ROLE in request.components:
            self._git_request = request
        return outdated

    async def _provide_for_jobs(self) -> None:
        """Start the workers that no command asks for: those of fixes, and the authors of earlier goals."""
        async with self._changing:
            if self._fleet is None or self._upkeep is None or (request := self._git_request) is None:
                return
            if self._upkeep.keeps_fleet(now_ms()) or await self._may_have_new_needs(self._fleet):
                await self._upkeep.refresh(self._fleet)
                await self._provide_authors(self._fleet, self._upkeep, request)

    async def _renew_pauses(self) -> None:
        if self._fleet is None or self._upkeep is None or time.monotonic() < self._renews_pauses_at:
            return
        self._renews_pauses_at = time.monotonic() + RENEW_SECONDS
        # These jobs keep the fleet running, so a pause of theirs would never end.
        keeping = FleetRequest((), {}, attends=(*self._detached_jobs.values(), *self._upkeep.roles_by_fix))
        await pause_interrupted_jobs(self._fleet, [keeping, *self._attending], self._children)

    async def _may_have_new_needs(self, fleet: Fleet) -> bool:
        """Return whether a job, a command or a worker has changed since the last call, or a look is due."""
        try:
            offsets = await _projected_offsets(fleet)
        except Unavailable:
            return True
        refusals = {role: child.refusal for role, child in self._children.items()}
        before = self._needs_version
        self._needs_version = offsets, refusals, self._requests, time.monotonic() // _NEEDS_SECONDS
        return self._needs_version != before

    async def _provide_authors(self, fleet: Fleet, upkeep: UpkeepNeeds, git_request: FleetRequest) -> None:
        refusals = {role: child.refusal for role, child in self._children.items() if child.refusal}
        for_fixes = msgspec.structs.replace(git_request, attends=tuple(upkeep.roles_by_fix))
        needed = await settle_authors(fleet, [for_fixes, *self._attending], refusals, upkeep.roles_by_fix)
        needed |= dict.fromkeys(upkeep.roles, git_request)
        # The next job may bring a repaired role. A command or fix that waits for a worker needs its failure.
        asked = upkeep.roles.union(*(request.components for request in self._requests))
        await self._stop_processes(self._authors & {self._children[role] for role in refusals.keys() - asked})
        # Each role gets a process of its own, so that one which can't run here stops no other.
        for role in sorted(needed.keys() - self._children.keys()):
            await self._provide(msgspec.structs.replace(needed[role], components=(*FOLDS, role)))
            if child := self._children.get(role):
                self._authors.add(child)

    @property
    def _has_own_work(self) -> bool:
        return bool(self._detached_jobs) or (self._upkeep is not None and self._upkeep.has_fixes)

    async def _is_catching_up(self) -> bool:
        if self._fleet is None or self._upkeep is None:
            return False
        if not self._upkeep.keeps_fleet(now_ms()):
            await self._upkeep.refresh(self._fleet, is_exact=True)
        return self._upkeep.keeps_fleet(now_ms())

    def _start(self, name: str, stage: int, components: Sequence[str], request: FleetRequest) -> None:
        """Start one process for these components, in the environment of a request."""
        if not components or self.stopping.is_set():
            return
        names = {child.service.name for child in self.supervisor.children}
        number = next(number for number in count() if f"{name}-{number}" not in names)
        service = local_service(self._settings.data.resolve(), name, ("host", *components), stage, number)
        directory = Path(os.fsdecode(request.directory)) if request.directory else None
        environment = child_environment(self._settings, self._connection, request.variables)
        spare = self._spares.pop() if self._spares else None
        child = self.supervisor.add(replace(service, directory=directory), environment, spare)
        self._children |= dict.fromkeys(components, child)

    @property
    def _workers(self) -> set[Child]:
        """The processes that advance jobs.

        The others only fold the logs, so their environment does not matter.
        """
        return {child for name, child in self._children.items() if name not in READERS}

    async def _stop_processes(self, children: Collection[Child]) -> None:
        if not self.stopping.is_set():  # otherwise the supervisor drains them
            self._children = {name: child for name, child in self._children.items() if child not in children}
            self._authors.difference_update(children)
            if GIT_ROLE not in self._children:
                self._upkeep = None
                self._attending.clear()
            await self.supervisor.remove(children, self._skip_grace)

    async def _is_ready(self, children: Collection[Child | None]) -> bool:
        """Return whether these processes have reported their status, and the logs are folded.

        A child is None while its process is being replaced.
        """
        if self._fleet is None or not all(child and child.status for child in children):
            return False
        return not children or await is_projected(self._fleet)

    @property
    def _has_own_logs(self) -> bool:
        """Whether the broker is this fleet's alone, and keeps its logs in the fleet's directory."""
        is_other = self._settings.kafka or self._connection.embedded
        return not is_other and service_paths(self._settings).has_local_logs

    def _allowed_linger(self, request: FleetRequest) -> float:
        if self._connection.embedded:
            # The next command should try for a real broker. But only this one has a detached job's result.
            if request.job_id:
                return request.linger_seconds
            return 0
        # Idle workers on a broker that others use, too, would take their tasks.
        if self._has_own_logs:
            return request.linger_seconds
        return 0

    def _linger(self, seconds: float) -> None:
        self._lingers_until = max(self._lingers_until, time.monotonic() + seconds)

    def _detach(self, request: FleetRequest) -> None:
        def release(following: asyncio.Task[None]) -> None:
            del self._detached_jobs[following]
            self._linger(self._allowed_linger(request))

        assert self._fleet is not None, "only the background detaches jobs"
        assert self._follow_job is not None, "only the background detaches jobs"
        following = asyncio.create_task(
            self._follow_job(self._fleet, request.job_id, request.variables, self.stopping)
        )
        self._detached_jobs[following] = request.job_id
        following.add_done_callback(release)

    @property
    def _requests(self) -> list[FleetRequest]:
        return [request for request in self._commands.values() if request is not None]

    @property
    def _is_idle(self) -> bool:
        return not (self._is_foreground or self._commands or self._detached_jobs)

    async def _stop_if_idle(self) -> None:
        """Stop an idle fleet whose time is up. Until then, stop only workers that could spend money."""
        async with self._changing:
            if self.stopping.is_set() or not self._is_idle:
                return
            is_broken = any(child.state is State.CRASH_LOOP for child in self.supervisor.children)
            if is_broken or time.monotonic() >= self._lingers_until:
                if not is_broken and await self._is_catching_up():
                    return
                if self._copy is not None and "projector" in self._children:
                    await self._copy.let_projector_catch_up()
                if self._is_idle:  # a command may have come meanwhile
                    self.stopping.set()
            elif self._workers and await self._may_get_tasks() and not await self._is_catching_up():
                await self._stop_processes(self._workers)

    async def _may_get_tasks(self) -> bool:
        has_own_broker = self._has_own_logs or self._connection.embedded
        return not has_own_broker or await self._may_have_open_job()

    async def _may_have_open_job(self) -> bool:
        if (fleet := self._fleet) is None:
            return True
        try:
            async with asyncio.timeout(_LIST_SECONDS):
                offsets = await _projected_offsets(fleet)
                if offsets == self._all_ended_at:  # a long history takes long to list
                    return False
                if not all(job.ended for job in await fleet.jobs().recent(ended=0)):
                    return True
        except Unavailable, RedisError, TimeoutError:
            return True
        self._all_ended_at = offsets
        return False


def _find_failure(children: Sequence[Child], waited_seconds: float) -> tuple[str, str] | None:
    """Return the reason and the remedy if one of these processes does not start."""
    for child in children:
        if child.state is State.CRASH_LOOP:
            return f"{child.service.name} {child.last_exit}", f"See {child.service.log}"
        if child.status and child.status.problems and waited_seconds > _RECOVER_SECONDS:
            return "; ".join(child.status.problems), f"See {child.service.log}"
    return None


async def _projected_offsets(fleet: Fleet) -> list[int]:
    no_fields = dict.fromkeys(range(fleet.topics.partitions), ())
    return [state.offset for state in (await fleet.projection(JOBS).store.load_all(no_fields)).values()]


def _is_same_file(first: str, second: Path) -> bool:
    try:
        return os.path.samefile(first, second)
    except OSError:
        return False
