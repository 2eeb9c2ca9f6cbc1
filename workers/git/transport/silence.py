"""Ends a git transfer that makes no progress for a minute. git has such a limit only for HTTP."""

import time

lazy import psutil

from codeconvoy.schemas.errors import NoAnswer

SILENT_SECONDS = 60.0
"""A server that packs objects or runs hooks sends a sign of life every five seconds."""


class SilenceWatch:
    """Detects a stalled git command, from the bytes and the CPU time of git and its child processes."""

    def __init__(self, subcommand: str) -> None:
        self._subcommand = subcommand
        self._activity: object = None
        self._active_at = time.monotonic()

    def check(self, pid: int) -> None:
        """Raise `NoAnswer` if the processes have not read, written or computed for too long."""
        activity = _activity_of(pid)
        if activity is None or activity != self._activity:
            self._activity = activity
            self._active_at = time.monotonic()
        elif time.monotonic() - self._active_at >= SILENT_SECONDS:
            reason = f"it was silent for {SILENT_SECONDS:.0f} seconds during `git {self._subcommand}`"
            raise NoAnswer("git remote", reason, "Check the network and the server")


def _activity_of(pid: int) -> tuple[int, int] | None:
    """Return the bytes and whole CPU seconds of a process and its descendants; None if they are unknown."""
    if not (psutil.LINUX and hasattr(psutil.Process, "io_counters")):
        return None
    moved = 0
    seconds = 0.0
    try:
        parent = psutil.Process(pid)
        for process in (parent, *parent.children(recursive=True)):
            counters = process.io_counters()
            moved += counters.read_chars + counters.write_chars
            seconds += process.cpu_times().user
    except psutil.Error, ValueError:  # a helper has just ended, or the kernel lacks these counters
        return None
    if not moved:
        return None
    return moved, int(seconds)
