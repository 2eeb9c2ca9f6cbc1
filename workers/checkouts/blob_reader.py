"""Reads the files that a program has touched as git would store them."""

import stat
from collections.abc import Set
from functools import cached_property

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.workers.checkouts.listing import Listing
from codeconvoy.workers.git.attributes import FILE_NAME
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.snapshots.conversions import LFS, Conversions
from codeconvoy.workers.snapshots.ignored import MAX_RULES_BYTES
from codeconvoy.workers.snapshots.path_rules import stays_inside
from codeconvoy.workers.snapshots.snapshots import SnapshotTree


class BlobReader:
    """Reads a checkout's touched files as git blobs, under the `.gitattributes` that the program has left.

    Make a new reader for each listing of the checkout.
    """

    def __init__(self, directory: Directory, tree: SnapshotTree, listing: Listing, touched: Set[str]) -> None:
        """Evaluate the attributes of the `touched` files: those that may differ from the snapshot."""
        self._directory = directory
        self._tree = tree
        files = listing.files
        self._conversions = self._read_rules(listing, touched)
        self.paths = set(touched)
        """The files whose blobs may differ from the snapshot."""
        self.out_of_lfs = set[str]()
        """Files that must now be stored with their content, even if they are unchanged."""
        if self._conversions is not tree.conversions:
            were_large = {
                path for path, how in tree.conversions.find(tree.files).items() if how.driver == LFS
            }
            self.out_of_lfs = were_large - self._conversions.find(were_large).keys() - listing.gone
            self.paths |= self.out_of_lfs & files.keys()
        self._how = self._conversions.find([path for path in self.paths if stat.S_ISREG(files[path].st_mode)])

    def read(self, path: str, limit: int) -> bytes | None:
        """Return the blob of a file, cut off at or after `limit` bytes; None if the file has just gone."""
        how = self._how.get(path)
        known = self._tree.files.get(path)
        if how is None:
            return self._directory.read(path, limit)
        content = self._directory.read(path, self._conversions.longest(how, limit))
        before = b"" if known is None else self._tree.contents.read(known.blob)
        if content is None:
            return None
        return self._conversions.clean(how, content, before)

    def why_refused(self, path: str, after: Entry, content: bytes) -> str:
        """Return why an edited file can't land, whatever its size; empty if it can."""
        if reason := self._tree.why_refused(path):
            return reason
        if after.mode is Mode.SYMLINK and not stays_inside(path, content):
            return "the link leads out of the repository"
        # A committed blob has been through its filter, so it may move.
        if path in self._how and self._how[path].driver and after.blob not in self._committed:
            return f"git stores it by the filter {self._how[path].driver!a}, which is never run here"
        return ""

    @cached_property
    def _committed(self) -> frozenset[str]:
        return frozenset(entry.blob for entry in self._tree.committed.values())

    def _read_rules(self, listing: Listing, touched: Set[str]) -> Conversions:
        tree = self._tree
        files = listing.files
        changed = [
            path
            for path in touched | listing.gone
            if path.rpartition("/")[2] == FILE_NAME and not tree.why_refused(path)
        ]
        if not changed:
            return tree.conversions
        rules = {
            path: self._directory.read(path, MAX_RULES_BYTES) or b""
            for path in {*tree.attribute_files, *changed} - listing.gone
            if path not in files or stat.S_ISREG(files[path].st_mode)
        }
        return tree.conversions.under(rules, tree.submodules)
