"""Remembers which version of each file a checkout holds, and which version its program has read."""

import os
import time
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from codeconvoy.workers.isolation.checkouts.names import parents_of
from codeconvoy.workers.isolation.checkouts.snapshots import SnapshotTree
from codeconvoy.workers.isolation.sandbox.access_times import Reads


class _Stamp(NamedTuple):
    """The inode of a file and the time of its last change. A write changes at least one of them."""

    inode: int
    changed_ns: int


class KnownVersions:
    """The files of a checkout that are untouched, generated or read. It reads no file itself."""

    def __init__(self, reads: Reads) -> None:
        self.reads = reads
        self._untouched: dict[str, _Stamp] = {}
        """Files that held the snapshot's content when they were stamped."""
        self._generated: dict[str, _Stamp] = {}
        """Files that `prepare` has made and that git doesn't ignore."""
        self._prepared, self._prepared_ns = frozenset[str](), 0
        """Ignored files and folders that `prepare` has made, and the time when they were complete."""

    def note_untouched(self, files: Mapping[str, os.stat_result]) -> None:
        """Note that these files hold the snapshot's content."""
        self._untouched |= {path: _Stamp(status.st_ino, status.st_ctime_ns) for path, status in files.items()}

    def is_untouched(self, path: str, status: os.stat_result) -> bool:
        """Whether a file is known to hold the snapshot's content."""
        return self._untouched.get(path) == (status.st_ino, status.st_ctime_ns)

    def forget(self, paths: Iterable[str]) -> None:
        """Count these files as touched, so that their contents are compared again."""
        for path in paths:
            self._untouched.pop(path, None)

    def note_generated(self, files: Mapping[str, os.stat_result], others: Iterable[str]) -> None:
        """Note that all `files` but the `others` were generated."""
        for path in files.keys() - others:
            self._generated[path] = _Stamp(files[path].st_ino, files[path].st_mtime_ns)

    def is_generated(self, path: str, status: os.stat_result) -> bool:
        """Whether a file was generated, and has not changed since."""
        return self._generated.get(path) == (status.st_ino, status.st_mtime_ns)

    def note_prepared(self, ignored: Iterable[str]) -> None:
        """Note that these ignored files and folders were generated, as they are now."""
        self._prepared, self._prepared_ns = frozenset(ignored), time.time_ns()

    def is_prepared(self, path: str, status: os.stat_result) -> bool:
        """Whether an ignored file was generated. In a generated folder, only unchanged files count."""
        is_old = status.st_ctime_ns <= self._prepared_ns
        return path in self._prepared or (is_old and not self._prepared.isdisjoint(parents_of(path)))

    def read_in(self, tree: SnapshotTree) -> Mapping[str, int]:
        """Return the snapshot in which each file was read. If reads are not recorded, all files count."""
        return self.reads.single if self.reads.are_recorded else dict.fromkeys(tree.files, tree.number)

    def recall_reads(self, reads: Mapping[str, int], tree: SnapshotTree) -> None:
        """Add the reads of another checkout."""
        # Nobody can read a deleted file again: it would keep the program's edits from landing for ever.
        self.reads.recall(
            {path: number if path in tree.files else tree.number for path, number in reads.items()}
        )
