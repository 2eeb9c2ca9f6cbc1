"""Keeps the results of `prepare` on disk, for all processes of a machine, within a size limit."""

import contextlib
import errno
import fcntl
import json
import os
import re
import secrets
import weakref
from collections.abc import Callable, Iterator
from pathlib import Path

import msgspec

from codeconvoy.schemas.text import decoding
from codeconvoy.workers.machine.cache_use import FolderUse
from codeconvoy.workers.prepared.prepared import Manifest, Prepared
from codeconvoy.workers.sandbox.scratch import ScratchDirectory, remove_tree

KEPT = 32
"""Number of results kept on disk, in addition to those in use."""
RESULT_NAME = re.compile(r"\w+\.[0-9a-f]{16}")
"""Matches the name of a result's folder, also while it is being removed."""
_MANIFEST = "result.json"
_REMOVED = "removed"


class PreparedCache:
    """A directory with one folder for each result. A process that uses a result holds a shared lock on it."""

    def __init__(self, directory: Path, max_bytes: int) -> None:
        self._directory = directory.resolve()
        self.max_bytes = max_bytes
        self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)  # it may hold private packages

    def find(self, key: str, accept: Callable[[Manifest], bool]) -> Prepared | None:
        """Return the last used result of `prepare` under `key` whose manifest passes `accept`, or None."""
        for directory in self._newest_first(f"{key}.*"):
            with contextlib.suppress(FileNotFoundError):  # another process has just removed it
                if (manifest := _read_manifest(directory)) and accept(manifest):
                    return _hold(directory, manifest, is_reused=True)
        return None

    def add(self, key: str, manifest: Manifest, write: Callable[[Path], None]) -> Prepared:
        """Store the result that `write` puts into an empty directory. Others see it whole or not at all."""
        self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)  # the cache may have been emptied
        self._make_room(manifest.size)
        scratch = ScratchDirectory(self._directory)
        try:
            new = scratch.path / "new"
            new.mkdir(mode=0o700)
            write(new)
            # The json module also takes file names that are not UTF-8.
            (new / _MANIFEST).write_text(json.dumps(msgspec.to_builtins(manifest)))
            with _locked(new):
                return _hold(new.rename(self._directory / f"{key}.{secrets.token_hex(8)}"), manifest)
        finally:
            scratch.remove()

    def remove(self, key: str, select: Callable[[Manifest], bool]) -> None:
        """Remove the selected results with this key, unless they are in use."""
        for directory in self._newest_first(f"{key}.*"):
            if (manifest := _read_manifest(directory)) and select(manifest):
                self._remove_unless_held(directory)

    def remove_unused(self, since: float) -> None:
        """Remove the unlocked results that were last used before this time, in seconds since the epoch."""
        for directory in self._newest_first("*"):
            with contextlib.suppress(FileNotFoundError):
                if RESULT_NAME.fullmatch(directory.name) and directory.stat().st_mtime < since:
                    self._remove_unless_held(directory)

    def _make_room(self, needed: int) -> None:
        """Remove all incomplete results, and the least recently used ones that are not locked."""
        for count, directory in enumerate(self._newest_first("*"), start=1):
            manifest = None if directory.name.startswith(_REMOVED) else _read_manifest(directory)
            needed += manifest.size if manifest else 0
            if not (manifest and count < KEPT and needed <= self.max_bytes):
                self._remove_unless_held(directory)

    def _remove_unless_held(self, directory: Path) -> None:
        with (
            contextlib.suppress(BlockingIOError, FileNotFoundError),
            _locked(directory, fcntl.LOCK_EX | fcntl.LOCK_NB),
        ):
            # Its removal may be cut short: then nobody must take the rest for the whole.
            remove_tree(directory.rename(self._directory / f"{_REMOVED}.{secrets.token_hex(8)}"))

    def _newest_first(self, pattern: str) -> list[Path]:
        used: dict[Path, int] = {}
        for directory in self._directory.glob(pattern):
            with contextlib.suppress(FileNotFoundError):
                used[directory] = directory.stat().st_mtime_ns
        return sorted(filter(os.path.isdir, used), key=used.__getitem__, reverse=True)


def _read_manifest(directory: Path) -> Manifest | None:
    try:
        return decoding.convert(json.loads((directory / _MANIFEST).read_text()), Manifest)
    except FileNotFoundError, ValueError, msgspec.ValidationError:  # damaged, or of another version
        return None


def _hold(directory: Path, manifest: Manifest, *, is_reused: bool = False) -> Prepared:
    with contextlib.ExitStack() as stack:
        stack.enter_context(_locked(directory))
        os.utime(directory)
        stack.callback(FolderUse(directory).close)
        prepared = Prepared(directory, manifest, is_reused=is_reused)
        weakref.finalize(prepared, stack.pop_all().close)
        return prepared


@contextlib.contextmanager
def _locked(directory: Path, how: int = fcntl.LOCK_SH) -> Iterator[None]:
    """Hold a directory: it is only removed under an exclusive lock.

    Raises:
        FileNotFoundError: it does not exist, or was removed before it was locked.
        BlockingIOError: it is already locked.
    """
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        fcntl.flock(descriptor, how)
        if not os.path.samestat(os.fstat(descriptor), os.stat(directory)):
            raise FileNotFoundError(errno.ENOENT, "it was removed", str(directory))
        yield
    finally:
        os.close(descriptor)
