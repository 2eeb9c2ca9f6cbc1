"""Reads the commits of a checkout, including those that a program has made there.

The program controls its `.git`, so neither git nor libgit2 is run on it, and all reading has a limit.
"""

import os
import re
import zlib
from collections.abc import Iterator
from typing import NamedTuple

import pygit2

from codeconvoy.schemas.events import Entry
from codeconvoy.workers.git.trees import GIT_MODES
from codeconvoy.workers.isolation.checkouts.own_commits import MOVED_COMMITS
from codeconvoy.workers.isolation.sandbox.directory import Directory

_MAX_BYTES = 100_000_000
_MIN_BYTES = 1_000
"""Each object and each changed path counts as at least this much, which limits their number."""
_MODES = {int(number): mode for mode, number in GIT_MODES.items()}
_FOLDER = 0o40000
_COMMIT = re.compile(r"tree ([0-9a-f]{40})\n((?:parent [0-9a-f]{40}\n)*)")
_TREE_ENTRY = re.compile(rb"([0-7]{5,6}) ([^\0]+)\0(.{20})", re.DOTALL)


class UnreadableObject(Exception):
    """An object is packed, damaged or over the limit."""


class CheckoutCommit(NamedTuple):
    """A commit in a checkout."""

    tree: str
    parents: list[str]
    is_own: bool
    """The commit holds the program's work: it is neither a snapshot nor part of the project's history."""


class OwnObjects:
    """A checkout's loose objects, and those that it borrows. Methods raise `UnreadableObject`."""

    def __init__(self, directory: Directory, borrowed: pygit2.Repository) -> None:
        self._directory, self._borrowed, self._room = directory, borrowed, _MAX_BYTES

    def read(self, name: str) -> bytes:
        """Return the content of the object with this id."""
        if name in self._borrowed:
            content = self._borrowed[name].read_raw()
        else:
            limit = max(self._room, 0) + _MIN_BYTES
            stored = self._directory.read(f".git/objects/{name[:2]}/{name[2:]}", limit) or b""
            stream = zlib.decompressobj()
            try:
                content = stream.decompress(stored, limit).partition(b"\0")[2]
            except zlib.error as error:
                raise UnreadableObject(name) from error
            if not stream.eof:
                self._spend(len(content))
                raise UnreadableObject(name)
        self._spend(len(content))
        return content

    def commit(self, name: str) -> CheckoutCommit:
        """Return the commit with this id."""
        header, _, message = self.read(name).decode(errors="replace").partition("\n\n")
        if (found := _COMMIT.match(header)) is None:
            raise UnreadableObject(name)
        is_own = name not in self._borrowed or message.startswith(MOVED_COMMITS)
        return CheckoutCommit(found[1], found[2].split()[1::2], is_own)

    def changes(self, old: str, new: str) -> Iterator[tuple[str, Entry | None, Entry | None]]:
        """Yield the files that differ between two commits, with both entries. `old` may be empty."""
        waiting = [("", old and self.commit(old).tree, self.commit(new).tree)]
        while waiting:
            folder, old_tree, new_tree = waiting.pop()
            before, after = self._entries(old_tree), self._entries(new_tree)
            for name in sorted({name for name, _ in before.items() ^ after.items()}):
                self._spend(len(path := folder + name))
                sides = before.get(name, (0, "")), after.get(name, (0, ""))
                trees = [blob if mode == _FOLDER else "" for mode, blob in sides]
                files = [
                    Entry(blob=blob, mode=_MODES[mode]) if mode in _MODES else None for mode, blob in sides
                ]
                if any(trees):
                    waiting.append((f"{path}/", trees[0], trees[1]))
                if any(files):
                    yield path, files[0], files[1]

    def _entries(self, tree: str) -> dict[str, tuple[int, str]]:
        content, at, entries = self.read(tree) if tree else b"", 0, {}
        while found := _TREE_ENTRY.match(content, at):
            self._spend(len(found[0]), at_least=100)
            entries[os.fsdecode(found[2])], at = (int(found[1], 8), found[3].hex()), found.end()
        return entries

    def _spend(self, size: int, at_least: int = _MIN_BYTES) -> None:
        self._room -= max(size, at_least)
        if self._room < 0:
            raise UnreadableObject(f"over {_MAX_BYTES} bytes")
