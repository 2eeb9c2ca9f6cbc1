"""Reads the files that a program has touched as git would store them."""

import os
import stat
from collections.abc import Mapping, Set
from functools import cached_property

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.workers.checkouts.conversions import LFS, Conversions
from codeconvoy.workers.checkouts.ignored import MAX_RULES_BYTES
from codeconvoy.workers.checkouts.names import stays_inside
from codeconvoy.workers.checkouts.snapshots import SnapshotTree
from codeconvoy.workers.git.attributes import FILE_NAME
from codeconvoy.workers.git.selection import attribute_files
from codeconvoy.workers.sandbox.directory import Directory


class BlobReader:
    """Applies the `.gitattributes` as the program has left them. It serves one listing of a checkout."""

    def __init__(
        self, directory: Directory, tree: SnapshotTree, files: Mapping[str, os.stat_result], touched: Set[str]
    ) -> None:
        """Evaluate the attributes of the touched files.

        Args:
            directory: the checkout.
            tree: its snapshot.
            files: all of its files.
            touched: those that may differ from the snapshot.
        """
        self._directory, self._tree = directory, tree
        self._conversions = self._read_rules(files, touched)
        self.paths = set(touched)
        """The files whose blobs may differ from the snapshot."""
        if self._conversions is not tree.conversions:
            # A file that is taken out of LFS must be stored with its content, although nobody has written it.
            were_large = {path for path, how in tree.conversions.find(files).items() if how.driver == LFS}
            self.paths |= were_large - self._conversions.find(were_large).keys()
        self._how = self._conversions.find([path for path in self.paths if stat.S_ISREG(files[path].st_mode)])

    def read(self, path: str, limit: int) -> bytes | None:
        """Return the blob of a file, cut off at or after `limit` bytes; None if the file has just gone."""
        how, known = self._how.get(path), self._tree.files.get(path)
        if how is None:
            return self._directory.read(path, limit)
        content = self._directory.read(path, self._conversions.longest(how, limit))
        before = b"" if known is None else self._tree.contents.read(known.blob)
        return None if content is None else self._conversions.clean(how, content, before)

    def obstacle(self, path: str, after: Entry, content: bytes) -> str:
        """Return why an edited file can't land, whatever its size; empty if it can."""
        if obstacle := self._tree.obstacle(path):
            return obstacle
        if after.mode is Mode.SYMLINK and not stays_inside(path, content):
            return "the link leads out of the repository"
        # A committed blob has been through its filter, so it may move.
        if path in self._how and self._how[path].driver and after.blob not in self._committed:
            return f"git stores it by the filter {self._how[path].driver!a}, which is never run here"
        return ""

    @cached_property
    def _committed(self) -> frozenset[str]:
        return frozenset(entry.blob for entry in self._tree.committed.values())

    def _read_rules(self, files: Mapping[str, os.stat_result], touched: Set[str]) -> Conversions:
        tree = self._tree
        changed = [
            path
            for path in touched | (tree.files.keys() - files.keys())
            if path.rpartition("/")[2] == FILE_NAME and not tree.obstacle(path)
        ]
        if not changed:
            return tree.conversions
        rules = {
            path: self._directory.read(path, MAX_RULES_BYTES) or b""
            for path in {*attribute_files(tree.files), *changed}
            if path in files and stat.S_ISREG(files[path].st_mode)
        }
        return tree.conversions.under(rules, tree.submodules)
