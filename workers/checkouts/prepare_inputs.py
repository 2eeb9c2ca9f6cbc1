"""Finds out what a `prepare` command depends on, and so whether its result is valid for another snapshot."""

import json
import os
import stat
import time
from hashlib import sha256
from pathlib import Path

import msgspec

from codeconvoy.schemas.events import Entry
from codeconvoy.workers.checkouts.snapshots import SnapshotTree
from codeconvoy.workers.git.trees import Files
from codeconvoy.workers.sandbox.access_times import TICK_SECONDS, records_reads, unread_times

_HEAD = ".git/HEAD"


class Inputs(msgspec.Struct, frozen=True):
    """Everything in a snapshot that may have influenced a command."""

    read: dict[str, str]
    """The blob ids of the files that it has read or changed, by path."""
    layout: str
    """A hash of all names and modes. No access time shows that a command has looked for an absent file."""
    history: str
    """A hash of commits and tags if it has used git; else empty."""

    def is_valid_for(self, tree: SnapshotTree) -> bool:
        """Return whether the command would see the same in this snapshot."""
        return (
            not self.differing(tree.files)
            and self.history in ("", _history(tree))
            and self.layout == _layout(tree)
        )

    def differing(self, files: Files) -> list[str]:
        """Return the files that the command has read and that have another content here, or are absent."""
        return [path for path, blob in self.read.items() if path not in files or files[path].blob != blob]


class Observation:
    """Compares a checkout before and after a command. No program may run during its calls."""

    def __init__(self, checkout: Path, tree: SnapshotTree) -> None:
        """Note the state of a fresh checkout of this snapshot."""
        self._checkout, self._tree = checkout, tree
        self._are_recorded = records_reads(checkout, time.time_ns())
        os.utime(checkout / _HEAD, ns=unread_times(time.time_ns()))
        self._before = self._scan()
        self.begun_ns = time.time_ns()
        """Whatever the command changes has a later change time."""
        time.sleep(TICK_SECONDS)

    def finish(self) -> tuple[Inputs, list[str], list[str]]:
        """Return the command's inputs, the tracked files that it has changed, and all written paths."""
        tree, before, after = self._tree, self._before, self._scan()

        def differs(path: str, *fields: str) -> bool:
            return path not in after or any(
                getattr(after[path], one) != getattr(before[path], one) for one in fields
            )

        # Through git, a command reads any file without opening it.
        reads_all = not self._are_recorded or differs(_HEAD, "st_atime_ns", "st_ctime_ns")
        read = {
            path: entry.blob
            for path, entry in tree.files.items()
            if reads_all or differs(path, "st_atime_ns", "st_ctime_ns")
        }
        changed = [path for path in tree.files if differs(path, "st_ctime_ns")]
        written = sorted((after.keys() - before.keys()) | (after.keys() & changed))
        return Inputs(read, _layout(tree), _history(tree) if reads_all else ""), changed, written

    def _scan(self) -> dict[str, os.stat_result]:
        """Return the status of HEAD, and of the files and untracked folders in each tracked folder."""
        found: dict[str, os.stat_result] = {}
        waiting = [""]
        while waiting:
            folder = waiting.pop()
            for name in set(os.listdir(self._checkout / folder)) - {".git"}:
                about = os.lstat(f"{self._checkout}/{folder}{name}")
                if stat.S_ISDIR(about.st_mode) and self._tree.files.has_folder(folder + name):
                    waiting.append(f"{folder}{name}/")
                else:
                    found[folder + name] = about
        if os.path.lexists(self._checkout / _HEAD):
            found[_HEAD] = os.lstat(self._checkout / _HEAD)
        return found


def digest(*values: object) -> str:
    """Return a short hash of values that JSON can hold."""
    return sha256(json.dumps(values, sort_keys=True).encode()).hexdigest()[:24]


def _layout(tree: SnapshotTree) -> str:
    def hash_of(path: str, entry: Entry) -> int:
        # Attributes decide which bytes the same blobs become on disk.
        content = entry.blob if path.endswith(".gitattributes") else tree.length(entry) > 0
        return int.from_bytes(sha256(os.fsencode(f"{entry.mode.name} {content} {path}")).digest())

    return digest(tree.files.total("layout", hash_of), sorted(tree.missing))


def _history(tree: SnapshotTree) -> str:
    return digest(tree.history.heads, dict(tree.history.tags), tree.history.branch)
