"""How a command finds or starts the local fleet, and keeps it running.

A reservation is a connection to the fleet's Unix socket, so it ends with its command, however that ends.

    command → fleet    a `FleetRequest`, as a line of JSON
    fleet → command    a `FleetGrant`, once the components run
    command → fleet    end of file, when the command is done
    fleet → command    end of file: at once, or after the last reservation when the fleet has ended

A request may name a job, which then keeps the fleet running until it ends. It may also ask the fleet to
linger for the next command.
"""

import os
import select
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext, suppress
from pathlib import Path
from typing import IO

import msgspec

from codeconvoy.orchestrator.fleet.addresses import (
    ON_DEMAND_LOCK,
    has_fleet,
    has_standing_fleet,
    is_on_demand,
)
from codeconvoy.orchestrator.fleet.connection import find_redactor
from codeconvoy.orchestrator.fleet.file_locks import is_locked, lock
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.fleet.wording import Routine, duration
from codeconvoy.orchestrator.hosting.local.data_directory import has_history, is_up, open_lock
from codeconvoy.orchestrator.hosting.local.fingerprints import Fingerprint, fleet_identity, take_fingerprint
from codeconvoy.orchestrator.hosting.local.outages import OutageNotes
from codeconvoy.orchestrator.hosting.local.spares import PROGRAM
from codeconvoy.orchestrator.hosting.processes.component_kinds import FOLDS, READERS
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job.state import SERVICE_ROLES
from codeconvoy.schemas.text import decoding
from codeconvoy.workers.machine.disk_space import find_full_disk
from codeconvoy.workers.machine.operating_system import require_linux
lazy from codeconvoy.orchestrator.hosting.local.jars import has_jars
lazy from codeconvoy.orchestrator.hosting.local.local_fleet import service_paths
lazy from codeconvoy.orchestrator.hosting.local.service_choice import fetch_local_kafka

START_SECONDS = 600.0
"""How long the broker and the processes may take to start, and to fold the logs."""
STOP_SECONDS = 120.0
SOCKET = "fleet.sock"
_POLL_SECONDS = 0.1
_QUIET_SECONDS = 30.0

type OnNote = Callable[[str], None]


class FleetRequest(msgspec.Struct, frozen=True):
    """The components that a command needs. The fleet may be of another release, so keep the JSON keys."""

    components: tuple[str, ...]
    environment: dict[bytes, bytes]
    """The environment for components that don't run yet. A second terminal may have other keys and another
    PATH."""
    job_id: str = ""
    """A job that keeps the fleet running after the command has ended."""
    linger_seconds: float = 0
    """How long the fleet shall stay after this reservation, and after that job."""
    directory: bytes = b""
    """The working directory for components that don't run yet."""
    identity: str | None = msgspec.field(default="", name="fleet")
    """An idle fleet with another `fleet_identity` stops instead of answering. None matches every fleet."""
    fingerprint: Fingerprint = msgspec.field(default_factory=dict, name="fingerprints")
    """If the fleet's differs, its workers are restarted, unless a job needs them. Empty: any workers do."""
    attends: tuple[str, ...] = ()
    """Jobs, by id, key or group, for which the fleet starts the authors of earlier goals if necessary."""

    @property
    def variables(self) -> dict[str, str]:
        return {os.fsdecode(key): os.fsdecode(value) for key, value in self.environment.items()}

    @property
    def has_roles(self) -> bool:
        return not set(self.components) <= {*FOLDS, *SERVICE_ROLES}


class FleetGrant(msgspec.Struct, frozen=True):
    """The fleet's answer to a request."""

    running: frozenset[str]
    """All components that the fleet has now."""
    failure: tuple[str, str] | None = None
    """Reason and remedy, if a requested component did not start."""
    outdated: frozenset[str] = frozenset()
    """The parts of the fingerprint that differ, if the workers could not be restarted."""
    linger_seconds: float = 0
    """How long the fleet will stay after this reservation."""
    stops_in_seconds: float | None = None
    """The time that the fleet had left, if it was lingering."""


@contextmanager
def socket_address(data: Path) -> Iterator[str]:
    """Return the address of the fleet's socket. Its real path may exceed the 107 bytes that an address can
    have."""
    directory = os.open(data, os.O_RDONLY)
    try:
        short = Path(f"/proc/self/fd/{directory}")
        yield str((short if short.exists() else data) / SOCKET)
    finally:
        os.close(directory)


@contextmanager
def reserve(
    settings: Settings,
    components: Sequence[str],
    on_note: OnNote,
    job_id: str = "",
    *,
    lingers: bool = False,
    fingerprint: Fingerprint | None = None,
    attends: Sequence[str] = (),
) -> Iterator[FleetGrant | None]:
    """Keep a fleet with these components running, after starting it if necessary.

    Yields None if there is a standing fleet, which needs no reservation. With a `job_id`, the fleet also
    runs until that job has ended. If it `lingers`, it stays for CONVOY_LINGER_SECONDS after that.
    If workers are asked for, the `fingerprint` defaults to that of this process.

    Raises:
        Unavailable: the fleet or one of the components does not start.
        BadInput: the fleet refuses a setting or its stored data.
    """
    wait = _Wait(settings.data, on_note)
    request = None
    while not has_standing_fleet(settings):
        if not settings.unsandboxed or sys.platform == "win32":
            require_linux("A local fleet")
        connection, process = _connect_or_start(settings, on_note)
        if request is None:  # made while the fleet starts
            if fingerprint is None:
                fingerprint = {} if set(components) <= set(READERS) else take_fingerprint(settings)
            linger_seconds = settings.linger_seconds if lingers else 0
            request = FleetRequest(
                tuple(components),
                _environment(settings),
                job_id,
                linger_seconds,
                os.getcwdb(),
                fleet_identity(settings),
                fingerprint,
                tuple(attends),
            )
        if connection is not None:
            with connection:
                if (grant := _ask(connection, request, wait)) is not None:
                    try:
                        if grant.failure:
                            raise Unavailable("fleet", *grant.failure)
                        if process is not None and grant.linger_seconds:
                            stays = duration(grant.linger_seconds)
                            on_note(
                                Routine(f"It stays for {stays} after the last command. Stop it: convoy down")
                            )
                        yield grant
                        return
                    finally:
                        _release(connection, settings.data, on_note)
        if process is not None:
            while process.poll() is None:
                wait.pause()
            kind = BadInput if process.returncode == 2 else Unavailable
            raise kind("fleet", *_why_it_ended(settings.data))
        wait.pause()  # another fleet is starting or stopping
    yield None


@contextmanager
def reserve_stored(
    settings: Settings, on_note: OnNote, *, writes: bool, lingers: bool
) -> Iterator[FleetGrant | None]:
    """Keep the local fleet running for the `with` block, if this directory has the data of one.

    A stopped fleet is started without agents, so at no cost. If the caller `writes`, the orchestrator and the
    git worker run too, so jobs advance and branches are published.
    """
    components = (*FOLDS, *SERVICE_ROLES) if writes else READERS
    with (
        reserve(settings, components, on_note, lingers=lingers)
        if has_history(settings)
        else nullcontext() as grant
    ):
        yield grant


@contextmanager
def join(settings: Settings, on_note: OnNote) -> Iterator[FleetGrant | None]:
    """Reserve the fleet on demand that runs here, and start nothing. Yields None if none runs."""
    wait = _Wait(settings.data, on_note)
    while is_on_demand(settings):
        if (connection := _connect(settings.data)) is not None:
            with connection:
                if (grant := _ask(connection, FleetRequest((), {}, identity=None), wait)) is not None:
                    yield grant
                    return
        wait.pause()  # it is starting or stopping
    yield None


def compare_with_foreground(settings: Settings, on_note: OnNote) -> frozenset[str]:
    """Return the settings and variables in which this shell differs from the `convoy up` in this directory.

    They are named as the parts of a fingerprint. Return none if no `convoy up` answers.
    """
    if (connection := _connect(settings.data)) is None:  # none runs, or it is of an earlier release
        return frozenset()
    with connection:
        request = FleetRequest((), {}, identity=None, fingerprint=take_fingerprint(settings))
        grant = _ask(connection, request, _Wait(settings.data, on_note))
    if grant:
        return grant.outdated
    return frozenset()


def linger_left(settings: Settings, on_note: OnNote) -> float | None:
    """Return the seconds until an idle fleet on demand stops; None if none runs here, or if it is in use."""
    with join(settings, on_note) as grant:
        if grant is None:
            return None
        return grant.stops_in_seconds


def has_working_fleet(settings: Settings, on_note: OnNote) -> bool:
    """Whether a fleet runs that may work on open jobs. One that only awaits the next command does not."""
    return has_fleet(settings) and linger_left(settings, on_note) is None


def stop_lingering(settings: Settings, on_note: OnNote) -> None:
    """Stop the fleet on demand in this directory if it is idle, and wait for its end."""
    wait = _Wait(settings.data, on_note)
    while is_locked(settings.data / ON_DEMAND_LOCK):
        if (connection := _connect(settings.data)) is not None:
            with connection:
                if _ask(connection, FleetRequest((), {}, identity=""), wait) is not None:
                    return  # it is in use
        wait.pause()


class _Wait:
    """Bounds the wait for a fleet, and reports it if it is long."""

    def __init__(self, data: Path, on_note: OnNote) -> None:
        self._logs = data / "logs"
        self._on_note = on_note
        self._pauses = 0
        self._outages = OutageNotes(data, (data.absolute(),), on_note)

    def pause(self, connection: socket.socket | None = None) -> None:
        waiting = select.poll()
        if connection is not None:
            waiting.register(connection, select.POLLIN)
        if waiting.poll(_POLL_SECONDS * 1000):
            return
        self._outages.update()
        self._pauses += 1
        if self._pauses * _POLL_SECONDS > START_SECONDS:
            raise Unavailable("fleet", f"it is not ready after {START_SECONDS:.0f} s", f"See {self._logs}")
        if self._pauses % round(_QUIET_SECONDS / _POLL_SECONDS) == 0:
            self._on_note(Routine(f"Still waiting for the fleet to start. Its logs are in {self._logs}"))


def _environment(settings: Settings) -> dict[bytes, bytes]:
    # The fleet may have another working directory.
    paths = {b"CONVOY_ROLES": settings.roles, b"CONVOY_CACHE": settings.cache}
    absolute = {name: bytes(path.absolute()) for name, path in paths.items() if path is not None}
    return {**os.environb, **absolute, b"CONVOY_PARALLEL": b"%d" % settings.parallel}


def _connect(data: Path) -> socket.socket | None:
    with socket.socket(socket.AF_UNIX) as joining, suppress(OSError), socket_address(data) as address:
        joining.connect(address)
        return joining.dup()
    return None


def _connect_or_start(
    settings: Settings, on_note: OnNote
) -> tuple[socket.socket | None, subprocess.Popen[bytes] | None]:
    """Return a connection to the fleet, if one can be had now, and its process, if this call started it."""
    if is_on_demand(settings) and (connection := _connect(settings.data)) is not None:
        return connection, None
    with open_lock(settings.data, ON_DEMAND_LOCK) as own:
        if is_up(settings.data) or not lock(own):
            return None, None
        return _start(settings, own, on_note)


def _start(
    settings: Settings, own: IO[bytes], on_note: OnNote
) -> tuple[socket.socket, subprocess.Popen[bytes]]:
    """Start a fleet that can outlive this command. Its standard input is the first reservation."""
    on_note(Routine("No fleet is running here. Starting one…"))
    paths = service_paths(settings)
    # The download happens here, where the terminal is.
    is_chosen = settings.kafka or (paths.has_local_logs and has_jars(paths.cache)) or paths.has_docker_logs
    if not is_chosen:
        fetch_local_kafka(paths)
    argv = (*PROGRAM, "up", "--on-demand")
    log = _log(settings.data)
    log.write_bytes(b"")
    _failure_file(settings.data).unlink(missing_ok=True)
    ours, theirs = socket.socketpair()
    with theirs, log.open("ab") as output:
        return ours, subprocess.Popen(
            (*argv, "--data", settings.data.absolute()),
            env=_environment(settings),
            stdin=theirs.fileno(),
            stdout=output,
            stderr=output,
            start_new_session=True,
            pass_fds=(own.fileno(),),
        )


def _ask(connection: socket.socket, request: FleetRequest, wait: _Wait) -> FleetGrant | None:
    """Send a request, and wait for its answer. None if the fleet ends instead."""
    line = b""
    with suppress(ConnectionError):
        connection.sendall(msgspec.json.encode(request) + b"\n")
        while not line.endswith(b"\n"):
            try:
                if not (received := connection.recv(65_536, socket.MSG_DONTWAIT)):
                    return None
                line += received
            except BlockingIOError:
                wait.pause(connection)
        return decoding.from_json(line, type=FleetGrant)
    return None


def _release(connection: socket.socket, data: Path, on_note: OnNote) -> None:
    """End a reservation. After the last, wait until the fleet has ended or lingers, so no work goes on."""
    connection.settimeout(STOP_SECONDS)
    try:
        connection.shutdown(socket.SHUT_WR)
        connection.recv(1)
    except TimeoutError:
        on_note(f"The fleet is still stopping. See {_log(data)}")
    except OSError:
        pass  # it has ended already


def _log(data: Path) -> Path:
    return data / "logs" / "own-fleet.log"


def _failure_file(data: Path) -> Path:
    return _log(data).with_suffix(".failure")


@contextmanager
def noting_failure(data: Path) -> Iterator[None]:
    """Store the error that ends a fleet in the background, for the command that has started it."""
    try:
        yield
    except (BadInput, Unavailable) as error:
        subject = error.field if isinstance(error, BadInput) else error.service
        texts = map(find_redactor(os.environ), (f"{subject}: {error.reason}", error.remedy))
        with suppress(OSError):  # the disk may be full, which `_why_it_ended` finds out
            _failure_file(data).write_bytes(msgspec.json.encode(list(texts)))
        raise


def _why_it_ended(data: Path) -> tuple[str, str]:
    """Return the reason and the remedy that the fleet has stored, or else the last line of its log."""
    with suppress(OSError, msgspec.DecodeError):
        return decoding.from_json(_failure_file(data).read_bytes(), type=tuple[str, str])
    log = _log(data)
    output = log.read_text(errors="replace")
    if full := find_full_disk([data.absolute()]):  # then its log may be empty
        return full.reason, "Make room, or set CONVOY_DATA"
    return (output.strip().splitlines() or ["it ended at once"])[-1], f"See {log}, or run `convoy up`"
