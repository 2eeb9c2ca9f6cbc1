"""Keeps a snapshot's files on disk once, as the read-only lower layer of many checkouts.

Each sandbox stores only its difference from the layer. A snapshot that differs in more than a quarter of
its files gets a new layer.

Layers are in the temporary directory: the cache may be emptied while agents work on them.
"""

import asyncio
import os
import tempfile
import weakref
from collections import defaultdict
from collections.abc import Container, Iterator
from functools import cached_property
from pathlib import Path

from codeconvoy.schemas.workspace.path_names import parents_of
from codeconvoy.workers.sandbox.content_file import ContentFile
from codeconvoy.workers.sandbox.directory import Directory, set_owner
from codeconvoy.workers.sandbox.launcher.places import CHECKOUT
from codeconvoy.workers.sandbox.scratch import ScratchDirectory, remove_left_over
from codeconvoy.workers.snapshots.file_table import FileTable
from codeconvoy.workers.snapshots.file_times import write_files
from codeconvoy.workers.snapshots.git_index import GitIndex

_KEPT = 2
"""The number of layers kept per base commit, so that checks before and after a large change each have one."""
_MAX_DIFFERENCE = 0.25
"""A snapshot that differs from each layer in more than this share of its files gets a new one."""
_SELDOM_READ = (".po", ".mo", ".png", ".jpg", ".gif", ".svg", ".ico", ".woff", ".woff2")


class Layer:
    """The files of one snapshot. They never change, and stay on disk while this object exists."""

    def __init__(
        self,
        files: FileTable,
        committed: FileTable,
        contents: ContentFile,
        owner: os.stat_result,
    ) -> None:
        """Write the files.

        Args:
            files: the entries as they are on disk.
            committed: the entries as git stores them.
            contents: the contents of `files`.
            owner: the status of a file of the sandboxes' user.
        """
        remove_left_over([Path(tempfile.gettempdir())])
        scratch = ScratchDirectory()
        weakref.finalize(self, scratch.remove_in_background)
        self.root = scratch.path
        """The directory to mount. It is laid out like the files of a sandbox."""
        self.path = self.root / CHECKOUT
        self.files = files
        self.committed = committed
        self.path.mkdir()
        set_owner(self.path, owner)
        with Directory(self.path) as directory:
            self.index = GitIndex(committed, write_files(directory, files, contents, committed.changes))
        self.top_names = frozenset(os.listdir(self.path))
        self.by_folder: dict[str, list[str]] = {}
        """The paths of the files that each folder holds directly."""
        for path in files:
            self.by_folder.setdefault(path.rpartition("/")[0], []).append(path)
        self._subfolders = defaultdict[str, list[str]](list)
        for folder in {parent for paths in self.by_folder.values() for parent in parents_of(paths[0])}:
            self._subfolders[folder.rpartition("/")[0]].append(folder)

    @property
    def is_on_disk(self) -> bool:
        """Whether the layer's files still exist. False after the temporary directory was emptied."""
        return self.path.is_dir()

    @cached_property
    def ranked_folders(self) -> list[str]:
        """The folders that hold files, beginning with those in which an agent is most likely to read."""
        return sorted(self.by_folder, key=lambda folder: -sum(map(_interest, self.by_folder[folder])))

    def files_outside(self, excluded: Container[str]) -> Iterator[str]:
        """Yield the files that are neither excluded nor in an excluded folder."""
        waiting = [""]
        while waiting:
            folder = waiting.pop()
            yield from (path for path in self.by_folder.get(folder, ()) if path not in excluded)
            waiting += (path for path in self._subfolders.get(folder, ()) if path not in excluded)


def _interest(path: str) -> int:
    if path.endswith(_SELDOM_READ):
        return 0
    return 1


class Layers:
    """The layers for the snapshots that build on one commit."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self._kept: list[Layer] = []
        self.can_mount = True
        """False after the kernel has refused one of them."""

    async def near(
        self, files: FileTable, committed: FileTable, contents: ContentFile, owner: os.stat_result
    ) -> Layer:
        """Return a layer that differs from `files` in at most a quarter of them.

        If there is none, a new one is written. The arguments are those of `Layer`.
        """
        async with self._lock:
            self._kept = [layer for layer in self._kept if layer.is_on_disk]
            for layer in self._kept:
                if len(files.since(layer.files)) <= _MAX_DIFFERENCE * len(files):
                    return layer
            layer = await asyncio.to_thread(Layer, files, committed, contents, owner)
            self._kept = [layer, *self._kept][:_KEPT]
            return layer

    def give_up(self) -> None:
        """Remove the layers, because they can't be mounted."""
        self._kept = []
        self.can_mount = False
