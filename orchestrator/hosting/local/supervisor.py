"""Keeps the processes of a fleet running.

A process that exits is restarted, after a pause that doubles with each early exit. It is never given up,
since the cause may pass. A process that hangs is aborted, which writes its stacks to its log. At the end, the
processes drain stage by stage.
"""

import asyncio
import os
import signal
import subprocess
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path

from codeconvoy.orchestrator.hosting.local.daemons import describe_exit
from codeconvoy.orchestrator.hosting.local.ports import ReservedPort
from codeconvoy.orchestrator.hosting.local.spares import Spare
from codeconvoy.orchestrator.hosting.processes.probe import Probe, probe
from codeconvoy.workers.waiting.backoff import pause_after, sleep_unless

PROBE_EVERY_SECONDS = 1.0
PROBE_QUIET_EVERY_SECONDS = 5.0
"""The interval between probes while all processes are healthy, and their reports don't change."""
PROBE_STARTING_EVERY_SECONDS = 0.05
"""The interval between probes of a process that starts."""
_LOG_TAIL_BYTES = 4_000
_BAD_INPUT_STATUS = 2
_ERROR_LINES = 2
"""An error is printed as its reason and its remedy."""


@dataclass(frozen=True, slots=True)
class Service:
    """The description of one process that the `Supervisor` keeps running: its command and its log file."""

    name: str
    command: Callable[[int], Sequence[str]]
    """The argument vector, given the port at which it shall serve its status."""
    log: Path
    """The file to which the output of the process is appended."""
    stage: int = 0
    """Lower stages drain first."""
    directory: Path | None = None
    """The working directory of the process. If it is None, or was removed, the supervisor's is used."""


@dataclass(frozen=True, slots=True)
class SupervisorTimes:
    """The `Supervisor`'s pauses between restarts, and its limits for draining and hanging, in seconds."""

    shortest: float = 0.5
    longest: float = 30.0
    """The longest pause before a restart. The first pause is `shortest`."""
    stable: float = 60.0
    """After a process has run for this long, the next pause is the shortest again."""
    drain: float = 20.0
    """How long one stage may take to end after SIGTERM, before SIGKILL."""
    loop: int = 3
    """This many early exits in a row count as a crash loop."""
    hangs: float = 30.0
    """A process that hangs, or does not answer, for so long is ended."""


class State(StrEnum):
    STARTING = "starting"
    """The process runs, and its status endpoint has not answered yet."""
    RUNNING = "running"
    UNHEALTHY = "unhealthy"
    WAITING = "waiting"
    """The process has ended, and is started again after a pause."""
    CRASH_LOOP = "crash loop"
    DRAINING = "draining"
    STOPPED = "stopped"


@dataclass(slots=True, eq=False)
class Child:
    """The `Supervisor`'s state for one `Service`: its present process, its health and its restarts."""

    service: Service
    state: State = State.WAITING
    pid: int | None = None
    port: int = 0
    restarts: int = 0
    ends_in_a_row: int = 0
    status: Probe | None = None
    probed_at: float = 0.0
    last_exit: str = ""
    """How the process last exited by itself, with the last line of its log."""
    hangs_since: float | None = None
    """When it was first seen to hang, on the monotonic clock."""
    draining: asyncio.Event = field(default_factory=asyncio.Event)
    refusal: str = ""
    """The error with which the process has refused its settings; empty once it has started."""
    spare: Spare | None = None
    """Becomes the service's first process if it can, and is dismissed otherwise."""

    def needs_probe(self, now: float) -> bool:
        """Return whether to request this process's health now.

        A healthy process is asked at most every `PROBE_EVERY_SECONDS`, even while one that starts is asked
        more often.
        """
        if self.pid is None:
            return False
        return self.state is not State.RUNNING or now - self.probed_at >= PROBE_EVERY_SECONDS


class Supervisor:
    """Keeps services running until it is asked to stop."""

    def __init__(
        self,
        services: Sequence[Service],
        environment: Mapping[str, str],
        *,
        times: SupervisorTimes | None = None,
        changed: Callable[[Child], None] = lambda child: None,
    ) -> None:
        """`changed` is called after each change of a child's state."""
        self.children = tuple(Child(service) for service in services)
        self._environment = dict(environment)
        self._times = times or SupervisorTimes()
        self._changed = changed
        self._keepers: dict[str, asyncio.Task[None]] = {}
        self._keeper_failed = asyncio.Event()
        self._state_changed = asyncio.Event()
        self._stop = asyncio.Event()

    def add(self, service: Service, environment: Mapping[str, str], spare: Spare | None = None) -> Child:
        """Start one more service, with an environment of its own. Call it before the drain."""
        child = Child(service, spare=spare)
        self.children += (child,)
        self._start_keeper(child, environment)
        return child

    async def remove(self, children: Collection[Child], skip_grace: asyncio.Event) -> None:
        """Drain some services, while the others go on."""
        await self._drain_by_stage(children, skip_grace)
        for child in children:
            self.children = tuple(other for other in self.children if other is not child)
            del self._keepers[child.service.name]

    def _start_keeper(self, child: Child, environment: Mapping[str, str]) -> None:
        if child.service.name not in self._keepers:
            keeper = asyncio.create_task(self._keep(child, environment))
            self._keepers[child.service.name] = keeper
            keeper.add_done_callback(lambda _: self._note_keeper_end(child))

    def _note_keeper_end(self, child: Child) -> None:
        # A keeper that ends before the drain has failed itself, not its process.
        if not child.draining.is_set():
            self._keeper_failed.set()

    async def run(self, stop: asyncio.Event, skip_grace: asyncio.Event) -> None:
        """Start everything, keep it running until `stop`, then drain; `skip_grace` cuts the drain short."""
        self._stop = stop
        for child in self.children:
            self._start_keeper(child, self._environment)
        keepers = self._keepers
        failing = asyncio.create_task(self._keeper_failed.wait())
        prober = asyncio.create_task(self._probe_all())
        stopping = asyncio.create_task(stop.wait())
        try:
            await asyncio.wait([stopping, prober, failing], return_when=asyncio.FIRST_COMPLETED)
            await self._drain_by_stage(self.children, skip_grace)
        finally:
            for task in (stopping, failing, prober, *keepers.values()):
                task.cancel()
            for child in self.children:
                self._signal(child, signal.SIGKILL)
        for task in (prober, *keepers.values()):
            with suppress(asyncio.CancelledError):
                await task

    async def _keep(self, child: Child, environment: Mapping[str, str]) -> None:
        while not child.draining.is_set():
            began = time.monotonic()
            with closing(ReservedPort()) as port:
                child.port = port.number
                status = await self._run_once(child, environment)
            # At a shutdown, a process gets its signal before its stage drains.
            if child.draining.is_set() or self._stop.is_set():
                break
            was_stable = time.monotonic() - began >= self._times.stable
            child.ends_in_a_row = 1 if was_stable else child.ends_in_a_row + 1
            if status == -signal.SIGABRT and child.hangs_since is not None:
                child.last_exit = describe_exit(status, lambda: "it hung; its log has the stacks")
            else:
                child.last_exit = describe_exit(status, lambda: _last_lines(child.service.log, 1))
            if status == _BAD_INPUT_STATUS:
                child.refusal = _last_lines(child.service.log, _ERROR_LINES)
            next_state = State.CRASH_LOOP if child.ends_in_a_row >= self._times.loop else State.WAITING
            self._set_state(child, next_state)
            await self._pause(child)
            child.restarts += 1
        self._set_state(child, State.STOPPED)

    async def _run_once(self, child: Child, environment: Mapping[str, str]) -> int:
        process = await _start_process(child, environment)
        child.pid = process.pid
        child.hangs_since = None
        if child.draining.is_set():
            self._signal(child, signal.SIGTERM)
        else:
            self._set_state(child, State.STARTING)
        try:
            return await process.wait()
        finally:
            child.pid = None
            child.status = None

    async def _pause(self, child: Child) -> None:
        """Wait before a restart, twice as long each time; a drain ends the wait."""
        pauses = self._times.shortest, self._times.longest
        await sleep_unless(child.draining, pause_after(child.ends_in_a_row, pauses))

    async def _drain_by_stage(self, children: Collection[Child], skip_grace: asyncio.Event) -> None:
        for stage in sorted({child.service.stage for child in children}):
            await self._drain([child for child in children if child.service.stage == stage], skip_grace)

    async def _drain(self, children: Collection[Child], skip_grace: asyncio.Event) -> None:
        for child in children:
            if child.state is not State.STOPPED:
                self._set_state(child, State.DRAINING)
            child.draining.set()
            self._signal(child, signal.SIGTERM)
        ends = {self._keepers[c.service.name] for c in children if c.service.name in self._keepers}
        deadline = time.monotonic() + self._times.drain
        skipping = asyncio.create_task(skip_grace.wait())
        while not skip_grace.is_set() and ends and time.monotonic() < deadline:
            await asyncio.wait(
                {skipping, *ends}, timeout=deadline - time.monotonic(), return_when=asyncio.FIRST_COMPLETED
            )
            ends = {end for end in ends if not end.done()}
        skipping.cancel()
        for child in children:
            self._signal(child, signal.SIGKILL)
        if ends:
            await asyncio.wait(ends)

    async def _probe_all(self) -> None:
        while True:
            self._state_changed.clear()
            now = time.monotonic()
            due = [child for child in self.children if child.needs_probe(now)]
            statuses = await asyncio.gather(*(probe(child.port) for child in due))
            is_same = statuses == [child.status for child in self.children]
            for child, status in zip(due, statuses, strict=True):
                if child.pid is None or child.draining.is_set():
                    continue
                child.status = status
                child.probed_at = now
                if status is not None:
                    child.refusal = ""
                    self._set_state(child, State.UNHEALTHY if status.problems else State.RUNNING)
                elif child.state is not State.STARTING:
                    self._set_state(child, State.UNHEALTHY)
                if child.state is not State.STARTING:
                    self._end_if_hanging(child, status is None or bool(status.hanging))
            await sleep_unless(self._state_changed, self._probe_pause(is_same))

    def _probe_pause(self, is_same: bool) -> float:
        states = {child.state for child in self.children}
        if State.STARTING in states:
            return PROBE_STARTING_EVERY_SECONDS
        if is_same and states <= {State.RUNNING}:
            return PROBE_QUIET_EVERY_SECONDS
        return PROBE_EVERY_SECONDS

    def _end_if_hanging(self, child: Child, hangs: bool) -> None:
        """End a process that has hung for long enough; SIGABRT has it write its stacks first."""
        if not hangs:
            child.hangs_since = None
        elif child.hangs_since is None:
            child.hangs_since = time.monotonic()
        elif time.monotonic() - child.hangs_since >= self._times.hangs:
            # It may be stopped, and would not see any other signal.
            self._signal(child, signal.SIGABRT)
            self._signal(child, signal.SIGCONT)

    def _set_state(self, child: Child, state: State) -> None:
        if child.state is not state:
            child.state = state
            self._state_changed.set()
            self._changed(child)

    def _signal(self, child: Child, number: int) -> None:
        if child.pid is not None:
            with suppress(ProcessLookupError):
                os.killpg(child.pid, number)


async def _start_process(child: Child, environment: Mapping[str, str]) -> Spare | asyncio.subprocess.Process:
    service = child.service
    argv = service.command(child.port)
    directory = service.directory if service.directory and service.directory.is_dir() else None
    service.log.parent.mkdir(parents=True, exist_ok=True)
    with service.log.open("ab") as log:
        if (spare := child.spare) is not None:
            child.spare = None
            if spare.can_run(argv, environment, directory):
                spare.launch(argv, environment, service.log)
                return spare
            spare.dismiss()
        # A session of its own: Ctrl-C is for the supervisor, which then drains in order. Its standard
        # input stays open as long as the supervisor lives, whatever ends that.
        return await asyncio.create_subprocess_exec(
            *argv,
            stdin=subprocess.PIPE,
            stdout=log,
            stderr=subprocess.STDOUT,
            start_new_session=True,
            env=environment,
            cwd=directory,
        )


def _last_lines(log: Path, number: int) -> str:
    with log.open("rb") as file:
        file.seek(max(0, log.stat().st_size - _LOG_TAIL_BYTES))
        lines = file.read().decode(errors="replace").split("\n")
    filled = [line.strip() for line in lines if line.strip()]
    return ". ".join(filled[-number:]) or "its log is empty"
