"""Finds the files that a check leaves behind. They would land with the work of each agent that runs it."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from codeconvoy.workers.checkouts.listing import list_files
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.sandbox.sandbox import Sandbox
from codeconvoy.workers.snapshots.git_index import IndexChanges
from codeconvoy.workers.snapshots.snapshots import SnapshotTree


class StrayFiles:
    """The files that commands write, and that git neither tracks nor ignores."""

    def __init__(self, tree: SnapshotTree) -> None:
        self._tracked = tree.files
        self.paths = set[str]()

    @asynccontextmanager
    async def watching(self, sandbox: Sandbox) -> AsyncIterator[None]:
        before = await sandbox.in_thread(self._list_untracked, sandbox)
        yield
        after = await sandbox.in_thread(self._list_untracked, sandbox)
        self.paths.update(path for path, _ in after - before)

    def _list_untracked(self, sandbox: Sandbox) -> set[tuple[str, int]]:
        with Directory(sandbox.checkout) as checkout:
            files = list_files(checkout, self._tracked, IndexChanges(self._tracked, b""), None, ()).files
        return {(path, status.st_mtime_ns) for path, status in files.items() if path not in self._tracked}
