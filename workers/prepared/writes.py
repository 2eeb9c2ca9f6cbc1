"""Finds the files that `prepare` has written to its checkout."""

import os
import stat
import time
from pathlib import Path
from typing import NamedTuple

from codeconvoy.workers.sandbox.access_times import TICK_SECONDS
from codeconvoy.workers.snapshots.snapshots import SnapshotTree


class Writes(NamedTuple):
    """The changes that a command has made to its checkout."""

    changed: tuple[str, ...]
    """The tracked files that it has changed or deleted."""
    written: tuple[str, ...]
    """The files and outermost folders that it has changed or created."""


class WriteFinder:
    """Compares a checkout before and after a command. No program may run during its calls."""

    def __init__(self, checkout: Path, tree: SnapshotTree) -> None:
        self._checkout = checkout
        self._files = tree.files
        self._before = self._scan()
        self.begun_ns = time.time_ns()
        """The start time, in nanoseconds. Each file that the command changes has a later change time."""
        time.sleep(TICK_SECONDS)

    def finish(self) -> Writes:
        before = self._before
        after = self._scan()
        changed = tuple(path for path in self._files if after.get(path) != before.get(path))
        return Writes(changed, tuple(sorted((after.keys() - before.keys()) | (after.keys() & changed))))

    def _scan(self) -> dict[str, int]:
        """Return the change time of each entry of a tracked folder that is not such a folder itself."""
        times: dict[str, int] = {}
        waiting = [""]
        while waiting:
            folder = waiting.pop()
            for name in set(os.listdir(self._checkout / folder)) - {".git"}:
                path = os.path.join(folder, name)
                status = os.lstat(f"{self._checkout}/{path}")
                if stat.S_ISDIR(status.st_mode) and self._files.has_folder(path):
                    waiting.append(path)
                else:
                    times[path] = status.st_ctime_ns
        return times
