"""A fleet on demand: it starts the components that commands ask for, and stops after their last lease.

A lease may ask it to linger, so that the next command need not wait for a start. While it lingers, it works
on no job: if one is open, only the broker and Redis stay. `leases.py` has the protocol.
"""

import asyncio
import os
import signal
import socket
import time
from collections.abc import Callable, Coroutine, Mapping
from contextlib import AsyncExitStack, suppress
from functools import partial

import msgspec
from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.connection import connect
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.hosting.local.leased_processes import LeasedProcesses
from codeconvoy.orchestrator.hosting.local.leases import LeaseGrant, LeaseRequest, socket_address
from codeconvoy.orchestrator.hosting.local.local_fleet import (
    LaunchedServices,
    create_topics,
    is_projected,
    service_paths,
    settings_at,
)
from codeconvoy.orchestrator.hosting.local.supervisor import State, Supervisor, stop_or_hurry
from codeconvoy.orchestrator.hosting.processes.stop_signals import on_signals
from codeconvoy.schemas import decoding
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.backoff import sleep_unless
from codeconvoy.workers.runtime.projection.job_projector import JOBS

_POLL_SECONDS = 0.05
_IDLE_POLL_SECONDS = 0.5
_LIST_SECONDS = 10.0
_RECOVER_SECONDS = 60.0
"""How long an unhealthy process may take to recover, before a waiting command fails with its problems."""
_MAX_REQUEST_BYTES = 16 * 2**20

FollowJob = Callable[[Fleet, str, Mapping[str, str], asyncio.Event], Coroutine[None, None, None]]
"""Takes a job's id and its submitter's environment. Returns when the job has ended, or the event is set."""


class OnDemandFleet:
    """Serves leases. The processes of the first one load while the broker starts."""

    def __init__(self, settings: Settings, services: LaunchedServices, follow_job: FollowJob) -> None:
        self._settings, self._services, self._follow_job = settings, services, follow_job
        self._supervisor = Supervisor((), {})
        self._processes = LeasedProcesses(settings, services.connection, self._supervisor)
        self._changing = asyncio.Lock()
        """Held while processes are added or removed."""
        self._leases: dict[asyncio.StreamWriter, LeaseRequest | None] = {}
        """The leases of commands, each with its request once that has been taken on."""
        self._silent: set[asyncio.StreamWriter] = set()
        """The commands that have joined, and not sent their request yet. They don't keep an old fleet."""
        self._detached: set[asyncio.Task[None]] = set()
        """The leases of jobs."""
        self._fingerprint: str | None = None
        """The fingerprint of the command that has started this fleet."""
        self._lingers_until = 0.0
        self._all_ended_at: list[int] | None = None
        """The offsets of the projection of jobs at which no job was found open."""
        self._stop, self._hurry = asyncio.Event(), asyncio.Event()
        self._has_broker = False
        self._fleet: Fleet | None = None
        """The clients of this process, once the topics exist."""

    async def run(self, first: socket.socket) -> None:
        """Run until the fleet is no longer needed, or a signal arrives. `first` is the starter's lease.

        Raises:
            BadInput: a topic has another partition count than the settings say.
            Unavailable: the broker can't be reached.
        """
        end = partial(stop_or_hurry, self._stop, self._hurry)
        with on_signals(end, signal.SIGTERM, signal.SIGINT), socket_address(self._settings.data) as address:
            streams = await asyncio.open_unix_connection(sock=first, limit=_MAX_REQUEST_BYTES)
            starter = asyncio.create_task(self._serve(*streams, is_starter=True))
            server = await asyncio.start_unix_server(
                self._serve, address, limit=_MAX_REQUEST_BYTES, start_serving=False
            )
            try:
                os.chmod(address, 0o600)  # a request runs programs as this user
                await server.start_serving()
                async with AsyncExitStack() as clients:
                    await self._supervise(clients, address)
                    await asyncio.gather(*self._detached)
            finally:
                starter.cancel()
                server.close()
                with suppress(FileNotFoundError):
                    os.unlink(address)

    async def _supervise(self, clients: AsyncExitStack, address: str) -> None:
        supervising = asyncio.create_task(self._supervisor.run(self._stop, self._hurry))
        try:
            await asyncio.to_thread(self._services.wait_until_ready, self._stop.is_set)
            if not self._stop.is_set():
                self._has_broker = True
                settings = settings_at(self._settings, self._services.connection)
                fleet = await clients.enter_async_context(connect(settings, os.environ))
                await create_topics(fleet)
                self._fleet = fleet
            while not (self._stop.is_set() or supervising.done()):
                if self._is_unused and not self._is_in_place(address):
                    # Its directory was moved, or removed by `git clean`. The next fleet may start at once.
                    self._hurry.set()
                    self._stop.set()
                await self._rest_if_unused()
                await sleep_unless(self._stop, _IDLE_POLL_SECONDS)
        except BaseException:
            self._hurry.set()
            self._stop.set()
            raise
        finally:
            await supervising

    def _is_in_place(self, address: str) -> bool:
        """Return whether the path that the broker writes to still leads to this fleet's socket."""
        try:
            return os.path.samefile(address, self._settings.data / os.path.basename(address))
        except OSError:
            return False

    async def _serve(
        self,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        is_starter: bool = False,
    ) -> None:
        """Serve one lease. A command that gets no grant starts the next fleet, after this one has ended."""
        self._leases[writer] = None
        if not is_starter:
            self._silent.add(writer)
        try:
            with suppress(ConnectionError, asyncio.IncompleteReadError):
                request = decoding.from_json(await reader.readuntil(), type=LeaseRequest)
                self._silent.discard(writer)
                if is_starter:
                    self._fingerprint = request.fleet
                if (grant := await self._grant(request, reader, writer)) is not None:
                    if request.job_id:
                        self._detach(request)
                    try:
                        writer.write(msgspec.json.encode(grant) + b"\n")
                        await reader.read()
                    finally:
                        self._linger(grant.linger_seconds)
        finally:
            del self._leases[writer]
            self._silent.discard(writer)
            await self._rest_if_unused()
            if self._stop.is_set() and self._is_unused:
                with suppress(OSError):
                    # This copy is closed by the end of the process, which the last command waits for.
                    os.dup(writer.get_extra_info("socket").fileno())
            writer.close()

    async def _grant(
        self, request: LeaseRequest, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> LeaseGrant | None:
        """Answer a request once its components run. None if the fleet or the command ends first."""
        is_idle = len(self._leases) - len(self._silent) == 1 and not self._detached
        began = time.monotonic()
        if is_idle and request.fleet not in (None, self._fingerprint):
            self._stop.set()
        async with self._changing:
            await self._provide(request)
            self._leases[writer] = request
        while not (self._stop.is_set() or reader.at_eof()):
            if self._has_broker:
                # Those of other leases may have been replaced.
                self._processes.release([name for one in self._requests for name in one.components])
            failure = self._find_failure(request, began)
            if failure or await self._is_ready(request):
                return LeaseGrant(
                    self._processes.components,
                    failure,
                    self._processes.changed_parts(request),
                    0 if failure else self._allowed_linger(request),
                    max(0, self._lingers_until - began) if is_idle else None,
                )
            await asyncio.sleep(_POLL_SECONDS)
        return None

    async def _provide(self, request: LeaseRequest) -> None:
        """Start the missing components. Outdated processes are replaced, unless another job may need them."""
        others = self._requests
        # A command that has ended may have left a process held, because its role can't run.
        awaited = {name for other in others for name in other.all_components}
        await self._processes.remove(
            lambda one: one.child.is_held and not one.components <= awaited, self._hurry
        )
        if not (self._stop.is_set() or self._detached or any(other.has_roles for other in others)):
            await self._processes.remove(lambda one: one.is_outdated_for(request), self._hurry)
        if not self._stop.is_set():
            needed = [name for one in (request, *others) for name in one.components]
            self._processes.start_missing(needed, request)
            self._processes.start_missing(request.upcoming, request)

    def _find_failure(self, request: LeaseRequest, began: float) -> tuple[str, str] | None:
        for child in self._processes.children_of(request.components):
            if child.state is State.CRASH_LOOP:
                return f"{child.service.name} {child.said}", f"See {child.service.log}"
            if child.status and child.status.problems and time.monotonic() - began > _RECOVER_SECONDS:
                return "; ".join(child.status.problems), f"See {child.service.log}"
        return None

    async def _is_ready(self, request: LeaseRequest) -> bool:
        children = self._processes.children_of(request.components)
        return (
            self._fleet is not None
            and self._processes.components.issuperset(request.components)
            and all(child.status is not None for child in children)
            and (not children or await is_projected(self._fleet))
        )

    def _allowed_linger(self, request: LeaseRequest) -> float:
        if self._services.connection.embedded:
            # The next command should try for a real broker. But only this one has a detached job's result.
            return request.linger_seconds if request.job_id else 0
        # Idle workers on a broker that others use, too, would take their tasks.
        is_ours_alone = not self._settings.kafka and service_paths(self._settings).has_local_logs
        return request.linger_seconds if is_ours_alone else 0

    def _linger(self, seconds: float) -> None:
        self._lingers_until = max(self._lingers_until, time.monotonic() + seconds)

    def _detach(self, request: LeaseRequest) -> None:
        def release(following: "asyncio.Task[None]") -> None:
            self._detached.remove(following)
            self._linger(self._allowed_linger(request))

        assert self._fleet is not None, "the job was submitted under an earlier lease"
        following = asyncio.create_task(
            self._follow_job(self._fleet, request.job_id, request.variables, self._stop)
        )
        self._detached.add(following)
        following.add_done_callback(release)

    @property
    def _requests(self) -> list[LeaseRequest]:
        return [request for request in self._leases.values() if request is not None]

    @property
    def _is_unused(self) -> bool:
        return not (self._leases or self._detached)

    async def _rest_if_unused(self) -> None:
        """Without leases, stop or linger. In both cases, nothing works on a job afterwards."""
        async with self._changing:
            if self._stop.is_set() or not self._is_unused:
                return
            running = self._processes.running
            is_broken = any(one.child.state is State.CRASH_LOOP for one in running)
            if is_broken or time.monotonic() >= self._lingers_until:
                self._stop.set()
            elif any(one.advances_jobs for one in running) and await self._may_have_open_job():
                await self._processes.remove(lambda one: one.advances_jobs, self._hurry)

    async def _may_have_open_job(self) -> bool:
        if (fleet := self._fleet) is None:
            return True
        no_fields = dict.fromkeys(range(fleet.topics.partitions), ())
        try:
            async with asyncio.timeout(_LIST_SECONDS):
                offsets = [one.offset for one in (await fleet.store(JOBS).load_all(no_fields)).values()]
                if offsets == self._all_ended_at:  # a long history takes long to list
                    return False
                if not all(job.ended for job in await fleet.jobs().jobs()):
                    return True
        except (Unavailable, RedisError, TimeoutError):
            return True
        self._all_ended_at = offsets
        return False
