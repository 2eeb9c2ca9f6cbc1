"""Finds the files that a check leaves or rewrites. They land with the work of each agent that runs it."""

import asyncio
import os
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from codeconvoy.schemas.ids import blob_id
from codeconvoy.workers.checkouts.listing import list_files
from codeconvoy.workers.sandbox.access_times import TICK_SECONDS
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


class RewrittenFiles:
    """The committed files whose content commands change."""

    def __init__(self, tree: SnapshotTree) -> None:
        self._tree = tree
        self.paths = set[str]()

    @asynccontextmanager
    async def watching(self, sandbox: Sandbox) -> AsyncIterator[None]:
        began_ns = time.time_ns()
        await asyncio.sleep(TICK_SECONDS)  # every change of the command has a later time
        yield
        await sandbox.in_thread(self._note_changes, sandbox, began_ns)

    def _note_changes(self, sandbox: Sandbox, began_ns: int) -> None:
        with Directory(sandbox.checkout) as checkout:
            for path, entry in self._tree.files.items():
                with suppress(OSError):  # the command has removed it, or it is a submodule
                    if os.lstat(f"{sandbox.checkout}/{path}").st_ctime_ns > began_ns:
                        content = checkout.read(path, self._tree.length(entry) + 1)
                        if content is not None and blob_id(content) != entry.blob:
                            self.paths.add(path)
