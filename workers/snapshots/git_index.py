"""Writes git's index for a checkout, and reads what a program has staged in it (gitformat-index(5))."""

import hashlib
import os
import struct
from array import array
from bisect import bisect_left
from collections.abc import Iterable, Mapping, Sequence
from itertools import accumulate

from codeconvoy.schemas.events import Entry
from codeconvoy.workers.merge.object_store import GIT_MODES
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.snapshots.file_table import FileTable, is_submodule
from codeconvoy.workers.snapshots.path_rules import can_write

_MAX_INDEX_BYTES = 64 * 1024**2
_HEADER = struct.Struct(">4sLL")
_ENTRY = struct.Struct(">8xL12xL8xL20sH")
"""Modification time, mode, size, blob and length of the name: git reads nothing else in a checkout."""
_CHECKSUM_BYTES = 20
_MAX_NAME_BYTES = 4096
_COMPRESSED = b"DIRC\0\0\0\4"
"""Begins an index in which each name is stored as a difference from the one before."""
_EXTENDED = 0x40
"""The flag of an index entry that has two more bytes of flags."""


class GitIndex:
    """The bytes of `.git/index` for a tree, with each file's status, so that `git status` reads no file.

    `patched` derives the index of a similar tree from it.
    """

    def __init__(self, files: FileTable, known: Mapping[str, os.stat_result]) -> None:
        """Encode the entries of a commit. `known` has the status of the files that match their entries."""
        entries = sorted((os.fsencode(path), path, entry) for path, entry in files.items() if can_write(path))
        rows = [_encode(name, entry, known.get(path)) for name, path, entry in entries]
        self.files = files
        self._paths = [path for _, path, _ in entries]
        self._offsets = array("Q", accumulate(map(len, rows), initial=_HEADER.size))
        self.content = _index_file(len(rows), rows)
        self.modified_ns = next((status.st_mtime_ns for status in known.values()), 0)
        """The modification time of most known files, which are written together."""

    def patched(self, files: FileTable, written: Mapping[str, os.stat_result | None]) -> bytes:
        """Return the bytes of the index for a similar tree. Only the entries that differ are encoded.

        Args:
            files: the entries.
            written: the files that were written since, each with its status if it matches its entry.
        """
        paths = self._paths
        offsets = self._offsets
        old = memoryview(self.content)
        parts: list[bytes | memoryview] = []
        count = len(paths)
        done = 0
        for name, path in sorted(
            (os.fsencode(changed), changed) for changed in {*files.since(self.files), *written}
        ):
            at = bisect_left(paths, name, done, key=os.fsencode)
            parts.append(old[offsets[done] : offsets[at]])
            was_there = paths[at : at + 1] == [path]
            done = at
            if was_there:
                count -= 1
                done += 1
            if path in files and can_write(path):
                parts.append(_encode(name, files[path], written.get(path)))
                count += 1
        if parts:
            return _index_file(count, [*parts, old[offsets[done] : offsets[-1]]])
        return self.content


def _encode(name: bytes, entry: Entry, status: os.stat_result | None) -> bytes:
    seconds = status.st_mtime_ns // 10**9 if status is not None else 0
    size = status.st_size if status is not None else 0
    numbers = seconds & 0xFFFFFFFF, GIT_MODES[entry.mode], size & 0xFFFFFFFF
    row = _ENTRY.pack(*numbers, bytes.fromhex(entry.blob), min(len(name), 0xFFF)) + name
    return row + bytes(8 - len(row) % 8)


def _index_file(count: int, rows: Sequence[bytes | memoryview]) -> bytes:
    content = b"".join((_HEADER.pack(b"DIRC", 2, count), *rows))
    return content + hashlib.sha1(content, usedforsecurity=False).digest()


class IndexChanges:
    """Tracks the paths that a program has added to or removed from git's index in its checkout.

    They decide whether a file that git ignores is an edit, as after `git add --force`.
    """

    def __init__(self, files: FileTable, index: bytes) -> None:
        self.added = frozenset[str]()
        """Paths that were added, as by `git add --force`."""
        self.removed = frozenset[str]()
        """Paths that were removed, as by `git rm --cached`."""
        self.rewritten(files, index)

    def rewritten(self, files: FileTable, index: bytes) -> None:
        self._written = files
        self._kept = self.added
        self._checksum: bytes = index[-_CHECKSUM_BYTES:]
        self._staged: dict[str, str | None] = {}
        """The blobs that differ from the written ones."""

    def read(self, directory: Directory) -> None:
        """Read the index of the checkout. It is parsed only if its checksum has changed."""
        checksum = directory.read(".git/index", -_CHECKSUM_BYTES) or b""
        if checksum != self._checksum or not any(checksum):  # `index.skipHash` leaves zeros
            blobs = read_index(directory, ".git/index")
            self._checksum = checksum
            self._staged = {}
            if blobs is not None:
                for path, entry in self._written.items():
                    if (blob := blobs.pop(path, None)) != entry.blob:
                        self._staged[path] = blob
                self._staged |= blobs
        self.added = self._kept | {path for path in self._staged if path not in self._written}
        self.removed = frozenset(path for path in (*self.removed, *self._staged) if self.holds(path, None))

    def moved_submodules(self) -> dict[str, str]:
        """Return the submodules for which the program has staged another commit, with that commit."""
        return {path: new for path in self._written.select(is_submodule) if (new := self._staged.get(path))}

    def holds(self, path: str, entry: Entry | None) -> bool:
        """Return whether git's index has `entry` at `path` or, if `entry` is None, lacks the path."""
        written = self._written.get(path)
        return self._staged.get(path, written and written.blob) == (entry and entry.blob)

    def keep(self, files: Iterable[str]) -> None:
        """Count these files as added with `git add`, although the checkout's current index may lack them."""
        self._kept |= frozenset(files)
        self.added |= self._kept


def read_index(directory: Directory, path: str) -> dict[str, str] | None:
    """Return the files in git's index, with the ids of their blobs; None: it can't be read."""
    index = directory.read(path, _MAX_INDEX_BYTES) or b""
    if index[:8] not in (b"DIRC\0\0\0\2", b"DIRC\0\0\0\3", _COMPRESSED):
        return None
    blobs = dict[str, str]()
    at = 12
    name = b""
    is_compressed = index.startswith(_COMPRESSED)
    for _ in range(int.from_bytes(index[8:12])):
        start = at + (64 if index[at + 60 : at + 61] and index[at + 60] & _EXTENDED else 62)
        dropped, start = _read_varint(index, start) if is_compressed else (len(name), start)
        end = index.find(b"\0", start)
        name = name[: len(name) - dropped] + index[start:end]
        # A split index has entries without names, and lacks others.
        if end < 0 or not 0 < len(name) <= _MAX_NAME_BYTES:
            return None
        blobs[os.fsdecode(name)] = index[at + 40 : at + 60].hex()
        at = end + 1 if is_compressed else at + ((end - at + 8) & ~7)
    return blobs


def _read_varint(index: bytes, at: int) -> tuple[int, int]:
    """Return a number of one or two bytes in git's encoding, and the offset after it."""
    first, second = index[at : at + 2].ljust(2, b"\0")
    if first < 0x80:
        return first, at + 1
    return (first - 0x7F) << 7 | second, at + 2
