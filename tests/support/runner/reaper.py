"""Runs a command as an init process would, so that no process of a test is left over or left uncounted.

    python -m tests.support.runner.reaper COMMAND...

Fleets and sandboxes outlive their parents. This process adopts them and waits for them, which adds their CPU
time to its own. When the command ends, it kills those that still run, and exits with the command's status.
"""

import ctypes
import os
import signal
import sys
from contextlib import suppress

import psutil

PREFIX = (sys.executable, "-P", __file__)
"""Runs the command that follows it below a reaper, in any directory."""
_PR_SET_CHILD_SUBREAPER = 36


def adopt_orphans() -> None:
    """Become the parent of each descendant whose own parent ends."""
    ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)


def measure_descendants(root: psutil.Process) -> float:
    """Return the CPU seconds of all descendants of a process, including those that it has waited for."""
    while True:
        reaped = _measure_reaped(root)
        unreaped = 0.0
        for process in root.children(recursive=True):
            with suppress(psutil.NoSuchProcess):
                times = process.cpu_times()
                unreaped += times.user + times.system + times.children_user + times.children_system
        if _measure_reaped(root) == reaped:  # else a child has moved from one sum to the other
            return reaped + unreaped


def _measure_reaped(process: psutil.Process) -> float:
    times = process.cpu_times()
    return times.children_user + times.children_system


def _wait_for(command: int) -> int:
    """Reap children until the command has ended, and return its exit status as a shell would."""
    while True:
        pid, status = os.wait()
        if pid == command:
            code = os.waitstatus_to_exitcode(status)
            return code if code >= 0 else 128 - code


def _kill_descendants() -> None:
    while children := psutil.Process().children():
        for child in children:
            with suppress(psutil.NoSuchProcess):
                child.kill()
                child.wait()


def main(command: list[str]) -> int:
    """Run the command, and return its exit status."""
    adopt_orphans()
    is_under_nohup = signal.signal(signal.SIGHUP, signal.SIG_IGN) is signal.SIG_IGN
    # The command would inherit that Python, or a script that runs this in the background, ignores these.
    restored = (signal.SIGINT, signal.SIGPIPE, signal.SIGXFSZ)
    pid = os.posix_spawnp(command[0], command, os.environ, setsigdef=restored)

    def interrupt(*_: object) -> None:
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGINT)

    # Ctrl-C reaches the command by itself. After SIGINT, unlike SIGTERM, pytest tears its fixtures down.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, interrupt)
    if not is_under_nohup:
        signal.signal(signal.SIGHUP, interrupt)
    status = _wait_for(pid)
    _kill_descendants()
    return status


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
