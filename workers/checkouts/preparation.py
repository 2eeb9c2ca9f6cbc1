"""Runs a job's command that installs dependencies, once for each content of its lock files.

What the command makes and git ignores (`.venv`, `node_modules`) is kept on disk. Every sandbox shows it in
its checkout, as a layer: nothing is copied.
"""

import asyncio
import contextlib
import errno
import fcntl
import json
import os
import re
import secrets
import stat
import weakref
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, replace
from hashlib import sha256
from pathlib import Path

from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.events import Mode
from codeconvoy.schemas.excerpts import last_lines
from codeconvoy.workers.checkouts.listing import list_files
from codeconvoy.workers.checkouts.snapshots import SnapshotTree
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.sandbox.forwarding import Forwarding
from codeconvoy.workers.sandbox.limits import Limits
from codeconvoy.workers.sandbox.sandbox import Sandbox, open_sandbox
from codeconvoy.workers.sandbox.scratch import copy_tree, remove_tree

LIMITS = Limits(
    wall_seconds=1800,
    cpu_seconds=3600,
    memory_bytes=8 * 1024**3,
    disk_bytes=4 * 1024**3,
    processes=1000,
    files=500_000,
    file_bytes=1024**3,
    descriptors=16_384,
)
KEPT = 8
"""Preparations on disk, besides those in use."""
_LOCK_FILE = re.compile(
    r"(?:.*/)?(?:.*[.-]lock(?:\.json|\.yaml|b)?|.*requirements.*\.(?:txt|in)|pyproject\.toml|setup\.(?:py|cfg)"
    r"|package\.json|npm-shrinkwrap\.json|go\.(?:mod|sum)|Cargo\.toml|Gemfile|composer\.json|pom\.xml"
    r"|build\.gradle(?:\.kts)?|environment\.ya?ml)"
)
"""Files that say what to install, lock files or not."""
_FILES, _MANIFEST = "files", "manifest.json"
_REMOVED = "removed."
"""Begins the names of directories that are being removed, or that somebody had no time to remove."""


@dataclass(frozen=True, slots=True, weakref_slot=True)
class Prepared:
    """What a command has made. It stays on disk as long as this object exists."""

    directory: Path
    folders: tuple[str, ...]
    files: tuple[str, ...]

    @property
    def layers(self) -> Mapping[str, Path]:
        """The directories, as `Sandbox.start` takes them."""
        return {path: self.directory / _FILES / path for path in self.folders}

    def write_files(self, checkout: Path) -> None:
        """Write the single files to a checkout."""
        with Directory(checkout) as directory:
            for path in self.files:
                source = self.directory / _FILES / path
                mode = Mode.EXECUTABLE if os.access(source, os.X_OK) else Mode.FILE
                directory.write(path, source.read_bytes(), mode=mode)


class Preparations:
    """Runs preparing commands, in a sandbox with the internet and without keys."""

    def __init__(self, cache: Path, refused: Collection[str], *, unsandboxed: bool = False) -> None:
        """Keep what they make below a directory, which several processes may use.

        Args:
            cache: agents' programs must be able to read it.
            refused: hosts that the commands must not reach, see `Forwarding.to_internet`.
            unsandboxed: see `open_sandbox`.
        """
        self._directory, self._refused, self._unsandboxed = cache / "prepared", refused, unsandboxed
        self._directory.mkdir(parents=True, exist_ok=True)
        self._locks: weakref.WeakValueDictionary[str, asyncio.Lock] = weakref.WeakValueDictionary()

    async def get(
        self, command: str, tree: SnapshotTree, *, directory: str = "", log: CommandLog | None = None
    ) -> Prepared:
        """What a command makes of a snapshot. It runs only if its lock files are new.

        Args:
            command: a line for /bin/sh.
            tree: the snapshot.
            directory: the folder that the command starts in.
            log: receives the whole output.

        Raises:
            AgentError: the command has failed, with the end of its output.
            Unavailable: there is no sandbox here.
        """
        key = key_of(command, tree, directory)
        lock = self._locks.setdefault(key, asyncio.Lock())
        async with lock:
            found = await asyncio.to_thread(self._open, key)
            if found is None:
                await self._make(command, tree, key, directory, log or CommandLog())
                found = await asyncio.to_thread(self._open, key)
            if found is None:
                raise AgentError(f"what {command!r} has made was removed at once", retryable=True)
            return found

    async def _make(
        self, command: str, tree: SnapshotTree, key: str, directory: str, log: CommandLog
    ) -> None:
        """Run the command, and keep what git ignores of it."""
        limits = replace(LIMITS, disk_bytes=LIMITS.disk_bytes + tree.size)
        async with await open_sandbox(limits, unsandboxed=self._unsandboxed) as sandbox:
            await asyncio.to_thread(tree.write, sandbox.checkout)
            ways = Forwarding(sandbox)
            try:
                environment = await ways.to_internet(self._refused)
                argv = ["/bin/sh", "-c", command]
                session = await sandbox.start(
                    argv,
                    environment,
                    read_only=tree.shared,
                    stderr=asyncio.subprocess.STDOUT,
                    directory=directory,
                )
                code, tail = await log.record(command, session, limits.output_bytes)
            finally:
                await ways.close()
            if code != 0:
                said = tail.decode(errors="replace").strip()
                raise AgentError(f"{command!r} has ended with status {code}: {last_lines(said, 1000)}")
            await asyncio.to_thread(self._keep, sandbox, tree, key)

    def _keep(self, sandbox: Sandbox, tree: SnapshotTree, key: str) -> None:
        """Copy what git ignores out of the sandbox, and put it in its place at once."""
        new = self._directory / f"{key}.{secrets.token_hex(8)}"
        new.mkdir()
        with _locked(new), Directory(sandbox.checkout) as directory:
            try:
                kept: dict[str, bool] = {}
                for path in list_files(directory, tree.files).ignored:
                    parent, _, name = path.rpartition("/")
                    with directory.folder(parent) as folder:
                        mode = os.stat(name, dir_fd=folder, follow_symlinks=False).st_mode
                        if stat.S_ISDIR(mode) or stat.S_ISREG(mode):
                            (new / _FILES / parent).mkdir(parents=True, exist_ok=True)
                            copy_tree(Path(f"/proc/{os.getpid()}/fd/{folder}", name), new / _FILES / path)
                            kept[path] = stat.S_ISDIR(mode)
                (new / _MANIFEST).write_text(json.dumps(kept))
                new.rename(self._directory / key)
            except OSError as error:
                if not (self._directory / key).exists():  # else another process was quicker
                    raise AgentError(f"what was prepared can't be kept: {error}") from error
            finally:
                remove_tree(new)

    def _open(self, key: str) -> Prepared | None:
        """Hold what was made, and remove what was not used for long. None: nothing was made."""
        directory = self._directory / key
        with contextlib.ExitStack() as stack:
            try:
                stack.enter_context(_locked(directory))
                kept = json.loads((directory / _MANIFEST).read_text())
            except FileNotFoundError:  # or it was removed just before
                return None
            os.utime(directory)
            self._remove_oldest()
            folders = tuple(path for path, is_folder in kept.items() if is_folder)
            prepared = Prepared(directory, folders, tuple(kept.keys() - set(folders)))
            weakref.finalize(prepared, stack.pop_all().close)
            return prepared

    def _remove_oldest(self) -> None:
        """Remove all but the last used ones, unless somebody holds them, and what is left of others."""
        used: dict[Path, int] = {}
        for directory in self._directory.iterdir():
            with contextlib.suppress(FileNotFoundError):  # another process has just removed it
                used[directory] = directory.stat().st_mtime_ns
        left = [directory for directory in used if directory.name.startswith(_REMOVED)]
        there = sorted(used.keys() - left, key=lambda directory: used[directory], reverse=True)
        for directory in (*there[KEPT:], *left):
            with (
                contextlib.suppress(BlockingIOError, FileNotFoundError),
                _locked(directory, fcntl.LOCK_EX | fcntl.LOCK_NB),
            ):
                # Its removal may be cut short: then nobody must take the rest for the whole.
                gone = directory.rename(self._directory / f"{_REMOVED}{secrets.token_hex(8)}")
                remove_tree(gone)


@contextmanager
def _locked(directory: Path, how: int = fcntl.LOCK_SH) -> Iterator[None]:
    """Hold a directory: it is only removed under an exclusive lock.

    Raises:
        FileNotFoundError: it is not there, or was removed before it was locked.
        BlockingIOError: somebody else holds it.
    """
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        fcntl.flock(descriptor, how)
        if not os.path.samestat(os.fstat(descriptor), os.stat(directory)):
            raise FileNotFoundError(errno.ENOENT, "it was removed", str(directory))
        yield
    finally:
        os.close(descriptor)


def key_of(command: str, tree: SnapshotTree, directory: str = "") -> str:
    """What decides whether a command has to run again: itself, and the files that say what to install."""
    files = sorted((path, entry.blob) for path, entry in tree.files.items() if _LOCK_FILE.fullmatch(path))
    return sha256(json.dumps([command, files, directory]).encode()).hexdigest()[:24]
