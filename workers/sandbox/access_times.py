"""Finds out from access times which files a program has read.

Linux records the first read of a file after it was written, and in a sandbox each one.
"""

import os
from bisect import bisect_left, bisect_right
from collections.abc import Container, Mapping
from dataclasses import dataclass, field
from pathlib import Path

SEARCH_FILES = 20
"""Reading this many files within `SEARCH_SECONDS` counts as a search."""
SEARCH_SECONDS = 1.0
TICK_SECONDS = 0.02
"""Two accesses of a file within this time may get the same timestamp: twice the kernel's longest tick."""
_READ_BY_GIT = (".gitignore", ".gitattributes")
"""Files that `git status` reads, so that an access does not show that the program has read them."""
BACKDATED_NS = 1_100_000_000
"""How far new files are backdated, in nanoseconds.

git compares whole seconds. An edit right after the checkout, and the index, must both look newer. With
more, a build tool would miss a file that was replaced soon after its last build.
"""


def split_reads(times: Mapping[str, int]) -> tuple[frozenset[str], frozenset[str]]:
    """Split the files that a program has read into those opened one by one, and those read by a search.

    A file counts as searched, as by `grep -r`, if `SEARCH_FILES` files were read within a second around it.

    `times` are in nanoseconds.
    """
    order = sorted(times.values())
    half = int(SEARCH_SECONDS * 10**9 / 2)
    searched = frozenset(
        path
        for path, time in times.items()
        if bisect_right(order, time + half) - bisect_left(order, time - half) >= SEARCH_FILES
    )
    return frozenset(times.keys() - searched), searched


def unread_times(now_ns: int) -> tuple[int, int]:
    """Return the (atime, mtime) to give a new file, so that it looks a second old and not yet read."""
    return now_ns - BACKDATED_NS - 10**9, now_ns - BACKDATED_NS


def records_reads(directory: Path, now_ns: int) -> bool:
    """Return whether the file system records reads: of two new files it must show the one that is read."""
    canaries = [directory / f".canary-{kind}" for kind in ("read", "unread")]
    try:
        for canary in canaries:
            canary.write_bytes(b"canary")
            os.utime(canary, ns=unread_times(now_ns))
        before = [canary.stat().st_atime_ns for canary in canaries]
        canaries[0].read_bytes()
        changed = [canary.stat().st_atime_ns != time for canary, time in zip(canaries, before, strict=True)]
        return changed == [True, False]
    finally:
        for canary in canaries:
            canary.unlink(missing_ok=True)


@dataclass(slots=True)
class Reads:
    """Tracks, by their access times, which files of its checkout a program has read so far."""

    are_recorded: bool
    """Whether the file system records reads."""
    single: dict[str, int] = field(default_factory=dict)
    """Files that were opened one by one, with the snapshot that they were read in."""
    _known: dict[str, tuple[int, int]] = field(default_factory=dict)
    """Inode and access time of each file of the snapshot, when it was looked at last."""

    def watch(self, files: Mapping[str, os.stat_result]) -> None:
        """Mark files as unread in their present state."""
        self._known |= {path: (status.st_ino, status.st_atime_ns) for path, status in files.items()}

    def watch_new(self, files: Mapping[str, os.stat_result], among: Container[str]) -> None:
        """Begin to track reads of those `files` that are in `among`, and are not tracked yet."""
        self.watch({path: files[path] for path in files.keys() - self._known.keys() if path in among})

    def recall(self, reads: Mapping[str, int]) -> None:
        """Add the files that the program has read in an earlier checkout, each with the snapshot it saw."""
        self.single |= {path: number for path, number in reads.items() if not _is_read_by_git(path)}

    def note(
        self, files: Mapping[str, os.stat_result], snapshot: int, opened: Mapping[str, int] | None = None
    ) -> None:
        """Record which files the program has read since the last call, by their changed access times.

        Args:
            files: the status of all files.
            snapshot: the one that the checkout holds.
            opened: when files were opened. It counts for those whose access times are not watched.
        """
        new = {path: time for path, time in (opened or {}).items() if path not in self._known}
        for path, (inode, time) in self._known.items():
            status = files.get(path)
            # A file with another inode was replaced, so its access time is meaningless.
            if status is not None and status.st_ino == inode and status.st_atime_ns != time:
                new[path] = status.st_atime_ns
        self.watch({path: files[path] for path in new if path in files})
        single, _ = split_reads({path: time for path, time in new.items() if not _is_read_by_git(path)})
        # A search brings what the program has read before up to date.
        self.single |= dict.fromkeys((*single, *(self.single.keys() & new.keys())), snapshot)


def _is_read_by_git(path: str) -> bool:
    return path.rpartition("/")[2] in _READ_BY_GIT
