"""Finds out from access and change times what a command has read, listed and written."""

import os
import stat
import time
from dataclasses import dataclass
from pathlib import Path

from codeconvoy.workers.isolation.checkouts.snapshots import SnapshotTree
from codeconvoy.workers.isolation.sandbox.access_times import TICK_SECONDS, records_reads, unread_times

_HEAD = ".git/HEAD"


@dataclass(frozen=True, slots=True)
class Accesses:
    """The file accesses of a command in its checkout."""

    read: frozenset[str]
    """The tracked files that it has read or changed."""
    listed: frozenset[str]
    """The tracked folders whose names it has read. The top is ""."""
    has_used_git: bool
    changed: tuple[str, ...]
    """The tracked files that it has changed or deleted."""
    written: tuple[str, ...]
    """The files and outermost folders that it has changed or created."""


class Observation:
    """Compares a checkout before and after a command. No program may run during its calls."""

    def __init__(self, checkout: Path, tree: SnapshotTree) -> None:
        """Note the state of a fresh checkout of this snapshot."""
        self._checkout, self._tree = checkout, tree
        self._are_recorded = records_reads(checkout, time.time_ns())
        self._unread_ns = unread_times(time.time_ns())[0]
        os.utime(checkout / _HEAD, ns=unread_times(time.time_ns()))
        self._before, folders = self._scan()
        for folder, about in folders.items():
            os.utime(checkout / folder, ns=(self._unread_ns, about.st_mtime_ns))
        self.begun_ns = time.time_ns()
        """Whatever the command changes has a later change time."""
        time.sleep(TICK_SECONDS)

    def finish(self) -> Accesses:
        """Return the command's accesses. If the file system records no reads, it has read everything."""
        files, before = self._tree.files, self._before
        after, folders = self._scan()

        def differs(path: str, *fields: str) -> bool:
            if path not in after or path not in before:  # `prepare` may have deleted it before a check
                return True
            return any(getattr(after[path], one) != getattr(before[path], one) for one in fields)

        def was_read(path: str) -> bool:
            return not self._are_recorded or differs(path, "st_atime_ns", "st_ctime_ns")

        changed = tuple(path for path in files if differs(path, "st_ctime_ns"))
        return Accesses(
            read=frozenset(filter(was_read, files)),
            listed=frozenset(
                folder
                for folder, about in folders.items()
                if not self._are_recorded or about.st_atime_ns != self._unread_ns
            ),
            has_used_git=was_read(_HEAD),
            changed=changed,
            written=tuple(sorted((after.keys() - before.keys()) | (after.keys() & changed))),
        )

    def _scan(self) -> tuple[dict[str, os.stat_result], dict[str, os.stat_result]]:
        """Return the status of HEAD and the other entries of tracked folders, and that of these folders."""
        found: dict[str, os.stat_result] = {}
        folders, waiting = {"": os.stat(self._checkout)}, [""]
        while waiting:
            folder = waiting.pop()
            for name in set(os.listdir(self._checkout / folder)) - {".git"}:
                path = os.path.join(folder, name)
                about = os.lstat(f"{self._checkout}/{path}")
                if stat.S_ISDIR(about.st_mode) and self._tree.files.has_folder(path):
                    folders[path] = about
                    waiting.append(path)
                else:
                    found[path] = about
        if os.path.lexists(self._checkout / _HEAD):
            found[_HEAD] = os.lstat(self._checkout / _HEAD)
        return found, folders
