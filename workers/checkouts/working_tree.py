"""Writes a snapshot to a directory, and lists the files that are there later."""

import os
import time
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.workspace.path_names import levels
from codeconvoy.workers.checkouts.listing import Listing, list_files
from codeconvoy.workers.checkouts.overlay import Overlay
from codeconvoy.workers.checkouts.own_commits import OwnCommits
from codeconvoy.workers.checkouts.sandboxed_git import GitRunner
from codeconvoy.workers.checkouts.shared_secrets import SharedSecrets
from codeconvoy.workers.sandbox.access_times import TICK_SECONDS, Reads, records_reads
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.snapshots.git_index import IndexChanges
from codeconvoy.workers.snapshots.snapshots import SnapshotTree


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
        """Files that `prepare` has made, or the check will make, and that git doesn't ignore."""
        self._prepared = frozenset[str]()
        """Ignored files and folders that `prepare` has made."""
        self._prepared_ns = 0
        """The time when the prepared files were complete, in nanoseconds."""

    def note_untouched(self, files: Mapping[str, os.stat_result]) -> None:
        self._untouched |= {path: _Stamp(status.st_ino, status.st_ctime_ns) for path, status in files.items()}

    def is_untouched(self, path: str, status: os.stat_result) -> bool:
        return self._untouched.get(path) == (status.st_ino, status.st_ctime_ns)

    def forget(self, paths: Iterable[str]) -> None:
        """Count these files as touched, so that their contents are compared again."""
        for path in paths:
            self._untouched.pop(path, None)

    def note_generated(self, files: Mapping[str, os.stat_result], others: Iterable[str]) -> None:
        for path in files.keys() - others:
            self._generated[path] = _Stamp(files[path].st_ino, files[path].st_mtime_ns)

    def expect_generated(self, paths: Iterable[str]) -> None:
        for path in paths:
            self._generated.setdefault(path, _Stamp(inode=0, changed_ns=0))  # no file has this stamp

    @property
    def generated(self) -> Collection[str]:
        return self._generated.keys()

    def is_generated(self, path: str, status: os.stat_result) -> bool:
        if path.endswith((".so", ".node")):  # the check compiles an extension module again
            return path in self._generated
        return self._generated.get(path) == (status.st_ino, status.st_mtime_ns)

    def note_prepared(self, ignored: Iterable[str]) -> None:
        self._prepared = frozenset(ignored)
        self._prepared_ns = time.time_ns()

    def is_prepared(self, path: str, status: os.stat_result) -> bool:
        """Whether an ignored file was generated. In a generated folder, only unchanged files count."""
        return path in self._prepared or status.st_ctime_ns <= self.prepared_at(path)

    def prepared_at(self, path: str) -> int:
        """Return when an ignored path or one of its folders was generated, in nanoseconds; 0 if none was."""
        return 0 if self._prepared.isdisjoint(levels(path)) else self._prepared_ns

    def read_in(self, tree: SnapshotTree) -> Mapping[str, int]:
        """Return the snapshot in which each file was read. If reads are not recorded, all files count."""
        if self.reads.are_recorded:
            return self.reads.single
        return dict.fromkeys(tree.files, tree.number)

    def recall_reads(self, reads: Mapping[str, int], tree: SnapshotTree) -> None:
        # Nobody can read a deleted file again: it would keep the program's edits from landing for ever.
        read_at = {path: number if path in tree.files else tree.number for path, number in reads.items()}
        self.reads.recall(read_at)


class CheckoutFiles:
    """The directory of a checkout, with the snapshot that its files are compared with."""

    def __init__(
        self,
        path: Path,
        tree: SnapshotTree,
        overlay: Overlay | None,
        git: GitRunner | None,
        outdated: Collection[str],
    ) -> None:
        self.path = path
        self.tree = tree
        self.overlay = overlay
        self.upper = overlay.upper if overlay else None
        """The checkout's own files, without the layers that are mounted beneath them."""
        self.secrets = SharedSecrets(tree)
        are_recorded = records_reads(path, time.time_ns())
        written, self.template, index = tree.write(path, overlay.layer if overlay else None, outdated)
        self.commits = OwnCommits(path, git, tree)
        self.index = IndexChanges(tree.committed, index)
        self.known = KnownVersions(Reads(are_recorded))
        self.known.reads.watch(written)
        if overlay is not None:
            overlay.record_reads()
            statuses = self.list().files
            written = {name: status for name, status in statuses.items() if name in tree.files}
            self.known.note_generated(statuses, written)
        time.sleep(TICK_SECONDS)  # every later change has another time
        self.known.note_untouched(written)

    def list(self, needed: Iterable[str] = ()) -> Listing:
        """List the files and note their reads. The `needed` ones are listed even if they were shared."""
        overlay = self.overlay
        if overlay is not None:
            with updating():
                overlay.copy_up(needed)
        with Directory(self.path) as directory:
            self.index.read(directory)
            listing = list_files(directory, self.tree.files, self.index, overlay, self._top_names())
        for path in self.secrets.paths:
            if path not in self.tree.files:
                listing.files.pop(path, None)
        opened = overlay.opened.take() if overlay else {}
        self.known.reads.note(listing.files, self.tree.number, opened)
        if overlay is not None:
            self.known.reads.watch_new(listing.files, overlay.layer.files)
        return listing

    def _top_names(self) -> Collection[str]:
        if self.overlay is not None:
            return self.overlay.own_names("") | self.overlay.layer.top_names
        if self.upper is None:
            return ()
        with self.upper.folder("") as descriptor:
            return os.listdir(descriptor)


@contextmanager
def updating() -> Iterator[None]:
    """Report a failed write to a checkout as the agent's error: it has filled its disk, for example."""
    try:
        yield
    except OSError as error:
        raise AgentError(f"its checkout can't be brought up to date: {error.strerror}") from error
