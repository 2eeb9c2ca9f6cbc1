"""Starts and stops a daemon, and ends one that an earlier start has left over.

A daemon gets a session of its own, so that Ctrl-C in a terminal reaches only the program in front,
which then stops its daemons in the right order. It outlives a program that is killed: the note beside
its log identifies the process that the next start has to end first.
"""

import logging
import os
import re
import signal
import subprocess
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Annotated

import msgspec
import psutil

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.text import decoding
from codeconvoy.schemas.text.exit_status import describe_status

READY_SECONDS = 60.0
STOP_SECONDS = 15.0
_POLL_SECONDS = 0.05
_LOG_TAIL_BYTES = 2_000
_CAUSE_BYTES = 64_000
_CAUSE_CHARS = 300
_CAUSES = (
    re.compile(r"^Caused by: (.+)", re.MULTILINE),
    re.compile(r"^([\w.$]+(?:Exception|Error): .+)", re.MULTILINE),
    re.compile(r"^(?:\[.*?\] (?:ERROR|FATAL)|\d+:\w .*? # Warning:) (.+)", re.MULTILINE),
    re.compile(r"^\d+:\w .*? # (.+)", re.MULTILINE),
    re.compile(r"^(\S.*)", re.MULTILINE),
)
"""Lines in the logs of Java and Redis that explain an end, the best first."""
logger = logging.getLogger(__name__)


class _Note(msgspec.Struct, frozen=True):
    """The identity of a daemon's process. A pid alone may belong to another process by the time it is
    read."""

    name: str
    pid: Annotated[int, msgspec.Meta(ge=1)]
    parent: int
    """The pid of the process that started the daemon. If that ends, the system assigns another parent."""
    started: float
    """The start in seconds since the machine was booted, which no change of the clock moves."""
    command: tuple[str, ...]
    """The command as the system shows it. Redis changes its own after it has started."""


def note_beside(log: Path) -> Path:
    return log.with_suffix(".pid")


def end_left_over(log: Path, seconds: float = STOP_SECONDS) -> None:
    """End the daemon that writes this log and whose parent is gone: SIGINT, then SIGKILL after `seconds`.

    A daemon of this process is ended as well, since the caller is about to start its successor. Another
    process that has got the same pid is left alone. Notes are written atomically, so an unreadable one is
    ignored.

    Raises:
        Unavailable: its parent runs, or it can't be ended.
    """
    note = _read_note(note_beside(log))
    if note is None:
        return
    with suppress(psutil.NoSuchProcess):
        # Taken before it is compared: it stays the same process, even if its pid is reused.
        process = psutil.Process(note.pid)
        now = _identify(note.name, process)
        if now is not None and msgspec.structs.replace(now, parent=note.parent) == note:
            if now.parent == note.parent != os.getpid():
                reason = f"process {note.pid}, which process {note.parent} started, writes {log}"
                raise Unavailable(note.name, reason, f"Stop process {note.parent} first")
            _end(note.name, process, seconds)
            logger.warning("%s: stopped process %d, which a killed fleet had left over", note.name, note.pid)
    note_beside(log).unlink(missing_ok=True)


def _identify(name: str, process: psutil.Process) -> _Note | None:
    """Identify a running process. Return None if it has ended, or may not be inspected.

    Also for one that the kernel is just starting or ending: it has no command line for a moment.
    """
    try:
        started = round(process.create_time() - psutil.boot_time(), 2)
        # Bytes that are not UTF-8 could not be written.
        command = (part.encode(errors="backslashreplace").decode() for part in process.cmdline())
        note = _Note(name, process.pid, process.ppid(), started, tuple(command))
    except psutil.Error:
        return None
    if note.command:
        return note
    return None


def _read_note(path: Path) -> _Note | None:
    with suppress(FileNotFoundError, msgspec.DecodeError):
        return decoding.from_json(path.read_bytes(), type=_Note)
    return None


def _end(name: str, process: psutil.Process, seconds: float) -> None:
    """SIGINT to a left-over daemon and all that it started, SIGKILL when it has not ended in time."""
    for number in (signal.SIGINT, signal.SIGKILL):
        if not has_ended(process):
            try:
                os.killpg(process.pid, number)
            except ProcessLookupError:
                return
            except PermissionError as error:
                reason = f"process {process.pid}, which an earlier start left over, is another user's"
                raise Unavailable(name, reason, f"Stop it: sudo kill -INT {process.pid}") from error
        deadline = time.monotonic() + seconds
        while not has_ended(process):
            if time.monotonic() > deadline:
                break
            time.sleep(_POLL_SECONDS)
        else:
            return
    reason = f"process {process.pid}, which an earlier start left over, does not end"
    raise Unavailable(name, reason, f"End it by hand: kill -9 {process.pid}")


def has_ended(process: psutil.Process) -> bool:
    """Return whether a process has let go of its files and ports, even if nobody has waited for it yet."""
    try:
        # A zombie is "dead" while its parent waits for it. The status is only that of the first thread.
        has_exited = process.status() in (psutil.STATUS_ZOMBIE, psutil.STATUS_DEAD)
        return not process.is_running() or (has_exited and process.num_threads() <= 1)
    except psutil.NoSuchProcess:
        return True


def _shield_from_shutdown() -> None:
    """Let only SIGINT stop a daemon. A shutdown signals all processes, and drafts are yet to be stored."""
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)  # for Java, which would unblock it
        signal.pthread_sigmask(signal.SIG_BLOCK, [number])  # for Redis, which sets a handler anyway
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # a script's background commands ignore it


def describe_exit(status: int, last_words: Callable[[], str]) -> str:
    if status == -signal.SIGKILL:  # it could not log why
        return f"ended with {describe_status(status)}"
    return f"ended with {describe_status(status)}: {last_words()}"


def cause_in(log: str) -> str:
    """Return the line of a daemon's log that best explains its end, without its timestamp."""
    causes = (lines[-1] for pattern in _CAUSES if (lines := pattern.findall(log)))
    return str(next(causes, "it logged nothing")).strip().rstrip(".")[:_CAUSE_CHARS]


class Daemon:
    """One child process whose output goes to a log file. It can be started again after it ended.

    Two daemons never share a log: the daemon of a killed owner is ended first.
    """

    def __init__(self, name: str, argv: Sequence[str], log: Path) -> None:
        self.name = name
        self.argv = tuple(argv)
        self.log = log
        self._process: subprocess.Popen[bytes] | None = None
        self._logged_before = 0
        """The size of the log before the latest start."""

    @property
    def pid(self) -> int | None:
        process = self._process
        if process is not None and process.poll() is None:
            return process.pid
        return None

    def start(self, is_ready: Callable[[], bool], seconds: float = READY_SECONDS) -> None:
        """Start the daemon and wait until `is_ready()`. First end one that a killed fleet has left running.

        Raises:
            Unavailable: it ended at once or was not ready within `seconds`; it is stopped then. Or one
                with this log belongs to another process that runs, or can't be ended.
        """
        self.launch()
        self.wait_until_ready(is_ready, seconds)

    def launch(self) -> None:
        """Start the daemon without waiting for it. Call `wait_until_ready` next, or `stop`."""
        self.log.parent.mkdir(parents=True, exist_ok=True)
        end_left_over(self.log)
        with self.log.open("ab") as log:
            self._logged_before = log.tell()
            self._process = subprocess.Popen(
                self.argv,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                start_new_session=True,
                preexec_fn=_shield_from_shutdown,
            )
        self.wait_until_ready(lambda: True)  # only for its note: this process may be killed at any moment

    def wait_until_ready(self, is_ready: Callable[[], bool], seconds: float = READY_SECONDS) -> None:
        """Wait up to `seconds` until the launched daemon is ready."""
        assert self._process is not None
        deadline = time.monotonic() + seconds
        try:
            # Until it is ready, it may change its own command line.
            while not (self._note() and is_ready() and self._note()):
                if self.pid is None:
                    raise self._failed(f"ended with {describe_status(self._process.wait())}")
                if time.monotonic() > deadline:
                    raise self._failed(f"was not ready within {seconds:.0f} s")
                time.sleep(_POLL_SECONDS)
        except BaseException:
            self.kill()
            raise

    def describe_end(self) -> str:
        """Return how the daemon's process has ended, with the cause from its log; empty while it runs."""
        if self._process is None or (status := self._process.poll()) is None:
            return ""
        return "it " + describe_exit(status, lambda: f"{cause_in(self._read_log())} (see {self.log})")

    def restart(self, is_ready: Callable[[], bool], seconds: float = READY_SECONDS) -> None:
        """Kill the daemon's process if it runs, start it again, and wait until `is_ready()`.

        Raises:
            Unavailable: as for `start`, with its log named in the reason.
        """
        self.kill()
        try:
            self.start(is_ready, seconds)
        except Unavailable as failed:
            if failed.__cause__ is not None:  # the fault is not the daemon's
                raise
            raise Unavailable(self.name, f"{failed.reason} (see {self.log})", failed.remedy) from failed

    def _read_log(self) -> str:
        """Return the end of what it has logged since its latest start."""
        try:
            with self.log.open("rb") as log:
                log.seek(max(self._logged_before, self.log.stat().st_size - _CAUSE_BYTES))
                return log.read().decode(errors="replace")
        except OSError as error:
            return f"its log can't be read: {error.strerror}"

    def stop(self, seconds: float = STOP_SECONDS) -> bool:
        """Send SIGINT, and SIGKILL after `seconds`. Return whether the daemon has ended in time."""
        self._signal(signal.SIGINT)
        if self._process is not None:
            try:
                self._process.wait(seconds)
            except subprocess.TimeoutExpired:
                self.kill()
                return False
            self._forget()
        return True

    def kill(self) -> None:
        self._signal(signal.SIGKILL)
        if self._process is not None:
            self._process.wait()
            self._forget()

    def _signal(self, number: int) -> None:
        if (pid := self.pid) is not None:
            os.killpg(pid, number)

    def _note(self) -> bool:
        """Write the identity of the process atomically. Return False if it can't be determined yet."""
        if (pid := self.pid) is None:
            return False
        # It was not waited for, so nobody else has its pid.
        note = _identify(self.name, psutil.Process(pid))
        path = note_beside(self.log)
        if note is not None and note != _read_note(path):
            partial = path.with_name(f".{path.name}.{os.getpid()}")
            try:
                partial.write_bytes(msgspec.json.encode(note) + b"\n")
                partial.replace(path)
            except OSError as error:  # without a note, nobody could end it if its parent were killed
                partial.unlink(missing_ok=True)
                reason = f"{path.parent} can't be written: {error.strerror}"
                raise Unavailable(self.name, reason, "Make room there, or give another --data") from error
        return note is not None

    def _forget(self) -> None:
        """Remove the note, unless it is of another daemon, which was started after this one."""
        path = note_beside(self.log)
        note = _read_note(path)
        if note is not None and self._process is not None and note.pid == self._process.pid:
            path.unlink(missing_ok=True)

    def _failed(self, how: str) -> Unavailable:
        tail = self.log.read_bytes()[-_LOG_TAIL_BYTES:].decode(errors="replace").strip()
        # A command that has started a fleet on demand shows only the first line of the remedy.
        remedy = f"See {self.log}\nIt ends with:\n{tail}"
        return Unavailable(self.name, f"it {how}: {cause_in(self._read_log())}", remedy)
