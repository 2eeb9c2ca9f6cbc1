"""Forks the first processes of a fleet on demand, so that they need not load the program again.

1. The fleet's process loads the program, and forks its spares. It has no threads or clients yet, and has read
   no request. So a spare knows only the environment of the command that has started the fleet.
2. A spare waits on its standard input, and ends if that closes.
3. The supervisor uses a spare only for a process that is to get that same environment anyway. So no secret
   reaches another process than without spares, and what Python and libraries have read at their start holds.
4. Any other process, and each restart, runs the program anew.
"""

import asyncio
import os
import socket
import sys
import threading
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from contextlib import suppress
from pathlib import Path
from typing import NoReturn

import msgspec
lazy from setproctitle import setproctitle

from codeconvoy.schemas.text import decoding

# Without -P, modules in the user's working directory would be imported in place of ours.
PROGRAM = (sys.executable, "-P", "-m", "codeconvoy.orchestrator")
_REPLACEABLE = frozenset(
    ("CONVOY_DATA", "CONVOY_PREFIX", "CONVOY_PARTITIONS", "CONVOY_METRICS_HOST", "CONVOY_GRACE_SECONDS")
)
"""Settings that a fleet overrides for its processes, and that hold no secret."""
_ANSWER_SECONDS = 60.0


class _Launch(msgspec.Struct, frozen=True):
    """The process that a spare is to become. Paths and variables need not be UTF-8."""

    argv: list[bytes]
    environment: dict[bytes, bytes]
    log: bytes


def may_inherit(inherited: Mapping[str, str], wanted: Mapping[str, str]) -> bool:
    """Return whether a process that was forked with the environment `inherited` may run with `wanted`.

    It may if `wanted` keeps each inherited variable, except those in `_REPLACEABLE`, and adds only CONVOY_
    ones.
    """
    lost = {name for name, _ in inherited.items() - wanted.items()}
    added = wanted.keys() - inherited.keys()
    return lost <= _REPLACEABLE and all(name.startswith("CONVOY_") for name in added)


class Spare:
    """A child of this process that has loaded the program, and waits for its arguments."""

    def __init__(self, pid: int, channel: socket.socket) -> None:
        self.pid = pid
        self._channel = channel
        self._environment = dict(os.environ)
        self._directory = Path.cwd()
        self._status = Future[int]()
        self._status.set_running_or_notify_cancel()  # a cancelled wait must not cancel it

    def can_run(self, argv: Sequence[str], environment: Mapping[str, str], directory: Path | None) -> bool:
        return (
            tuple(argv[: len(PROGRAM)]) == PROGRAM
            and directory in (None, self._directory)
            and may_inherit(self._environment, environment)
        )

    def launch(self, argv: Sequence[str], environment: Mapping[str, str], log: Path) -> None:
        """Have the forked process run `convoy` with these arguments and variables, writing to `log`.

        Its standard input stays open as long as this process lives.
        """
        variables = {os.fsencode(name): os.fsencode(value) for name, value in environment.items()}
        launch = _Launch([os.fsencode(argument) for argument in argv], variables, bytes(log))
        try:
            self._channel.sendall(msgspec.json.encode(launch) + b"\n")
        except OSError:  # it was killed, which `wait` reports
            self._channel.close()
        threading.Thread(target=self._reap, daemon=True).start()

    def dismiss(self) -> None:
        """End a spare that was not launched."""
        self._channel.close()
        threading.Thread(target=self._reap, daemon=True).start()

    async def wait(self) -> int:
        """Return the exit code, or the negated number of the signal that has ended the process."""
        return await asyncio.wrap_future(self._status)

    def _reap(self) -> None:
        code = 255  # as in asyncio, if SIGCHLD is ignored, and the kernel has discarded the status
        with suppress(ChildProcessError):
            code = os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])
        self._channel.close()
        self._status.set_result(code)


def fork_spares(number: int, main: Callable[[], None]) -> list[Spare]:
    """Fork processes that call `main` once they are launched; none if a fork would not be safe.

    A spare ends by SystemExit, so the caller must not be inside a block that cleans up.
    """
    # The libraries of macOS don't survive a fork, and another thread might hold a lock.
    if sys.platform != "linux" or threading.active_count() > 1:
        return []
    sys.stdout.flush()
    sys.stderr.flush()
    channels: dict[int, socket.socket] = {}
    for _ in range(number):
        ours, theirs = socket.socketpair()
        pid = os.fork()
        if pid == 0:
            os.dup2(theirs.fileno(), 0)
            for channel in (ours, theirs, *channels.values()):
                channel.close()
            _run_spare(main)
        theirs.close()
        ours.settimeout(_ANSWER_SECONDS)
        ours.recv(1)  # until it has its own session, a signal for its group would be lost
        channels[pid] = ours
    return [Spare(pid, channel) for pid, channel in channels.items()]


def _run_spare(main: Callable[[], None]) -> NoReturn:
    os.setsid()
    _close_inherited_files()
    os.write(0, b"\n")
    line = sys.stdin.buffer.readline()
    if not line.endswith(b"\n"):
        os._exit(0)
    launch = decoding.from_json(line, type=_Launch)
    with open(launch.log, "ab") as log:
        os.dup2(log.fileno(), 1)
        os.dup2(log.fileno(), 2)
    # Otherwise `ps` would show the fleet's own command line three times.
    setproctitle(b" ".join(launch.argv).decode(errors="replace"))
    os.environb.clear()
    os.environb.update(launch.environment)
    sys.argv[1:] = map(os.fsdecode, launch.argv[len(PROGRAM) :])
    main()
    sys.exit(0)


def _close_inherited_files() -> None:
    """Close the files that the fleet was started with. Its lock must end with it, even if it is killed.

    Files that Python or a library has opened are not inheritable, and their owners still use them.
    """
    for descriptor in map(int, os.listdir("/proc/self/fd")):
        with suppress(OSError):  # the listing's own is closed already
            if descriptor > 2 and os.get_inheritable(descriptor):
                os.close(descriptor)
