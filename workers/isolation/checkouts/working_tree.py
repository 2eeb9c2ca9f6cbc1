"""Writes a snapshot to a directory, and lists the files that are there later."""

import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from codeconvoy.schemas.errors import AgentError
from codeconvoy.workers.isolation.checkouts.git_index import IndexChanges
from codeconvoy.workers.isolation.checkouts.known_versions import KnownVersions
from codeconvoy.workers.isolation.checkouts.listing import Listing, list_files
from codeconvoy.workers.isolation.checkouts.overlay import Overlay
from codeconvoy.workers.isolation.checkouts.own_commits import OwnCommits
from codeconvoy.workers.isolation.checkouts.sandboxed_git import GitRunner
from codeconvoy.workers.isolation.checkouts.shared_secrets import SharedSecrets
from codeconvoy.workers.isolation.checkouts.snapshots import SnapshotTree
from codeconvoy.workers.isolation.sandbox.access_times import TICK_SECONDS, Reads, records_reads
from codeconvoy.workers.isolation.sandbox.directory import Directory


class CheckoutFiles:
    """The directory of a checkout, with the snapshot that its files are compared with."""

    def __init__(
        self, path: Path, tree: SnapshotTree, overlay: Overlay | None, git: GitRunner | None
    ) -> None:
        self.path, self.tree, self.overlay = path, tree, overlay
        self.secrets = SharedSecrets(tree)
        are_recorded = records_reads(path, time.time_ns())
        written, self.template, index = tree.write(path, overlay.layer if overlay else None)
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
            listing = list_files(directory, self.tree.files, self.index, overlay)
        for path in self.secrets.paths:
            if path not in self.tree.files:
                listing.files.pop(path, None)
        self.known.reads.note(listing.files, self.tree.number, overlay.opened.take() if overlay else {})
        if overlay is not None:
            self.known.reads.watch_new(listing.files, overlay.layer.files)
        return listing


@contextmanager
def updating() -> Iterator[None]:
    """Report a failed write to a checkout as the agent's error: it has filled its disk, for example."""
    try:
        yield
    except OSError as error:
        raise AgentError(f"its checkout can't be brought up to date: {error.strerror}") from error
