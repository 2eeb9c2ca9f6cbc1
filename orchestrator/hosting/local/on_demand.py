"""A fleet on demand: it starts the components that commands ask for, and stops after their last lease.

Each component is started once. A second worker of a role would take partitions from the first, and so
interrupt the agents that are at work. `leases.py` has the protocol.
"""

import asyncio
import os
import signal
import socket
import time
from collections.abc import Callable, Coroutine, Mapping, Sequence
from contextlib import suppress
from functools import partial

import msgspec

from codeconvoy.orchestrator.fleet.connection import Connection, connect
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.hosting.local.leases import LeaseGrant, LeaseRequest, socket_address
from codeconvoy.orchestrator.hosting.local.local_fleet import (
    child_environment,
    create_topics,
    is_projected,
    local_service,
    settings_at,
)
from codeconvoy.orchestrator.hosting.local.supervisor import Child, State, Supervisor, stop_or_hurry
from codeconvoy.orchestrator.hosting.processes.component_kinds import FOLDS
from codeconvoy.orchestrator.hosting.processes.stop_signals import on_signals

_POLL_SECONDS = 0.1
_RECOVER_SECONDS = 60.0
"""How long an unhealthy process may take to recover, before a waiting command fails with its problems."""
_MAX_REQUEST_BYTES = 16 * 2**20

FollowJob = Callable[[Fleet, str, Mapping[str, str], asyncio.Event], Coroutine[None, None, None]]
"""Takes a job's id and its submitter's environment. Returns when the job has ended, or the event is set."""


class OnDemandFleet:
    """Serves leases, on a broker and a Redis that run."""

    def __init__(self, settings: Settings, connection: Connection, follow_job: FollowJob) -> None:
        self._settings, self._connection, self._follow_job = settings, connection, follow_job
        self._supervisor = Supervisor((), {})
        self._children: dict[str, Child] = {}
        """The process of each component."""
        self._leases: set[asyncio.StreamWriter] = set()
        self._detached: set[asyncio.Task[None]] = set()
        """The leases of jobs."""
        self._stop, self._hurry, self._has_topics = asyncio.Event(), asyncio.Event(), asyncio.Event()

    async def run(self, first: socket.socket) -> None:
        """Run until the last lease has ended, or a signal arrives. `first` is the starter's lease.

        Raises:
            BadInput: a topic has another partition count than the settings say.
            Unavailable: the broker can't be reached.
        """
        end = partial(stop_or_hurry, self._stop, self._hurry)
        with on_signals(end, signal.SIGTERM, signal.SIGINT), socket_address(self._settings.data) as address:
            async with connect(settings_at(self._settings, self._connection), os.environ) as fleet:
                serve = partial(self._serve, fleet)
                streams = await asyncio.open_unix_connection(sock=first, limit=_MAX_REQUEST_BYTES)
                starter = asyncio.create_task(serve(*streams))
                server = await asyncio.start_unix_server(
                    serve, address, limit=_MAX_REQUEST_BYTES, start_serving=False
                )
                try:
                    os.chmod(address, 0o600)  # a request runs programs as this user
                    await server.start_serving()
                    await self._supervise(fleet)
                    await asyncio.gather(*self._detached)
                finally:
                    starter.cancel()
                    server.close()
                    with suppress(FileNotFoundError):
                        os.unlink(address)

    async def _supervise(self, fleet: Fleet) -> None:
        supervising = asyncio.create_task(self._supervisor.run(self._stop, self._hurry))
        try:
            await create_topics(fleet)
            self._has_topics.set()
        except BaseException:
            self._hurry.set()
            self._stop.set()
            raise
        finally:
            await supervising

    async def _serve(self, fleet: Fleet, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one lease. A command that comes too late gets no grant, and starts the next fleet."""
        self._leases.add(writer)
        try:
            with suppress(ConnectionError, asyncio.IncompleteReadError):
                request = msgspec.json.decode(await reader.readuntil(), type=LeaseRequest)
                began = time.monotonic()
                while not (self._stop.is_set() or reader.at_eof()):
                    if (
                        grant := await self._try_grant(fleet, self._start_missing(request), began)
                    ) is not None:
                        if request.job_id:
                            self._detach(fleet, request)
                        writer.write(msgspec.json.encode(grant) + b"\n")
                        await reader.read()
                        break
                    await asyncio.sleep(_POLL_SECONDS)
        finally:
            self._leases.remove(writer)
            if self._stop_if_unused():
                with suppress(OSError):
                    # This copy is closed by the end of the process, which the last command waits for.
                    os.dup(writer.get_extra_info("socket").fileno())
            writer.close()

    def _detach(self, fleet: Fleet, request: LeaseRequest) -> None:
        def release(following: "asyncio.Task[None]") -> None:
            self._detached.remove(following)
            self._stop_if_unused()

        following = asyncio.create_task(
            self._follow_job(fleet, request.job_id, _decoded(request), self._stop)
        )
        self._detached.add(following)
        following.add_done_callback(release)

    def _stop_if_unused(self) -> bool:
        if is_unused := not (self._leases or self._detached):
            self._stop.set()
        return is_unused

    def _start_missing(self, request: LeaseRequest) -> list[Child]:
        """Return the processes of the requested components. Workers never share one with the folds."""
        missing = [name for name in dict.fromkeys(request.components) if name not in self._children]
        self._start("core", 1, [name for name in missing if name in FOLDS], request)
        self._start("workers", 0, [name for name in missing if name not in FOLDS], request)
        return [self._children[name] for name in request.components]

    def _start(self, name: str, stage: int, components: Sequence[str], request: LeaseRequest) -> None:
        if components:
            number = sum(child.service.stage == stage for child in self._supervisor.children)
            service = local_service(self._settings.data.resolve(), name, ("host", *components), stage, number)
            environment = child_environment(self._settings, self._connection, _decoded(request))
            child = self._supervisor.add(service, environment)
            self._children |= dict.fromkeys(components, child)

    async def _try_grant(self, fleet: Fleet, children: Sequence[Child], began: float) -> LeaseGrant | None:
        """Return the answer to a request for these processes; None while they start."""
        running = frozenset(self._children)
        for child in children:
            if child.state is State.CRASH_LOOP:
                return LeaseGrant(running, (f"{child.service.name} {child.said}", f"See {child.service.log}"))
            if child.status and child.status.problems and time.monotonic() - began > _RECOVER_SECONDS:
                return LeaseGrant(running, ("; ".join(child.status.problems), f"See {child.service.log}"))
        is_up = self._has_topics.is_set() and all(child.status is not None for child in children)
        return LeaseGrant(running) if is_up and (not children or await is_projected(fleet)) else None


def _decoded(request: LeaseRequest) -> dict[str, str]:
    return {os.fsdecode(key): os.fsdecode(value) for key, value in request.environment.items()}
