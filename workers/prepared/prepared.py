"""The result of a job's `prepare` command: what it has written, and how that gets into a sandbox.

Installed and built files are never passed on. pip would skip a rebuilt wheel of the same version, a
dependency that was dropped would stay importable, and a build of older sources could be taken for a new one.
"""

import contextlib
import os
import shutil
import stat
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase
from functools import cache, partial
from pathlib import Path

import msgspec

from codeconvoy.schemas.errors import AgentError
from codeconvoy.workers.ecosystems.catalog import gather
from codeconvoy.workers.machine.run_program import run_program
from codeconvoy.workers.prepared.fresh_clone import FreshClone
from codeconvoy.workers.sandbox.directory import Directory, set_owner
from codeconvoy.workers.sandbox.launcher.places import CHECKOUT, HOME
from codeconvoy.workers.sandbox.limits import Limits
from codeconvoy.workers.sandbox.places import in_pages
from codeconvoy.workers.sandbox.sandbox import Sandbox
from codeconvoy.workers.snapshots.file_table import FileTable

SHARED_FROM_BYTES = 16 * 1024**2
"""A folder of this size is shared instead of copied. Smaller ones are copied because rename(2) fails with
EXDEV for a shared directory, as it does in a container."""
COPY_SECONDS = 1800.0
LAYER = "layer"
"""The folder of a result with the files that sandboxes share, laid out like a sandbox."""
COPIES = "copies"
"""The folder of a result with the files that are copied, laid out like a sandbox."""
INPUTS = "inputs.json"
"""The file of a result that lists the inputs from which it was made."""

_DOWNLOADS = gather(lambda ecosystem: ecosystem.downloads)


class Build(msgspec.Struct, frozen=True, kw_only=True):
    """Describes what a build cache was made from."""

    commit: str
    differing: frozenset[str]
    """The files of which it may hold another version than that commit."""
    workspace: str
    """Set if it was built with the landed changes of a workspace. No other one may use it then."""
    command: str
    prepared: str
    """The `inputs` of the result of `prepare` that it was built with."""
    has_generated_files: bool
    """Copied from the manifest of the `prepared` result."""
    is_partial: bool
    """The command was stopped at its time limit."""
    begun_ns: int
    """When the first ancestor of this cache was stored, in nanoseconds since the epoch."""
    ended_ns: int


class Manifest(msgspec.Struct, frozen=True):
    """The metadata that is stored on disk beside a result of `prepare`, or beside a build cache."""

    inputs: str
    """A hash of the files that the result depends on; empty for a build cache."""
    changed: tuple[str, ...]
    """Files of the snapshot that the command has changed or deleted."""
    size: int
    """The total size of the files that the command has written, in bytes."""
    build: Build | None = None
    has_generated_files: bool = False
    """The command has left more in the checkout than Cargo's lock file."""
    workspace: str = ""
    """Set if the command ran on changes of this workspace. No other one may use the result then."""
    edits: dict[str, str] = {}
    """The `versions` of the files that had not landed. Only a tree that has them may use the result."""
    seconds: float = 0.0
    """The time that the command has taken."""
    clone: FreshClone | None = None
    """Set for a run from scratch. Installed files name its path, so other runs get only its downloads."""
    made_ns: int = 0
    """For the compiled parts of a toolchain, when they were built, in nanoseconds since the epoch."""
    servers: tuple[str, ...] = ()
    """The addresses that the command has used while it had the web, in this run or an earlier one."""
    refusals: tuple[str, ...] = ()
    """The refused requests in spite of which the command has passed, each with its remedy."""
    was_confined: bool = False
    """The command has passed although it could only download."""

    @property
    def is_of_commit(self) -> bool:
        return not (self.workspace or self.edits)


@dataclass(frozen=True, slots=True, weakref_slot=True)
class Prepared:
    """The cached files that a run of `prepare` has written. They stay on disk while this object exists."""

    directory: Path
    manifest: Manifest
    parts: Sequence[Prepared] = ()
    """Set by `joined`: the results whose files are installed, in place of this one's."""
    outdated: frozenset[str] = frozenset()
    """The tracked files that must look newer than `built_ns`. A checkout is written with them."""
    built_ns: int = 0
    is_reused: bool = field(default=False, compare=False)
    """The result was found in the cache: the command has not run for this call."""

    @staticmethod
    def joined(parts: Sequence[Prepared], outdated: frozenset[str], built_ns: int) -> Prepared:
        """Combine a result of `prepare` and build caches. If several have a path, the first part wins."""
        first = parts[0]
        size = sum(part.manifest.size for part in parts)
        manifest = msgspec.structs.replace(first.manifest, size=size)
        return Prepared(first.directory, manifest, parts, outdated, built_ns)

    def with_part(self, part: Prepared) -> Prepared:
        """Return this result combined with the files of `part`. If both have a path, this result wins."""
        return Prepared.joined((*(self.parts or (self,)), part), self.outdated, self.built_ns)

    @property
    def _directories(self) -> list[Path]:
        return [part.directory for part in self.parts or (self,)]

    def add_room(self, limits: Limits) -> Limits:
        """Return a sandbox's `limits` with its disk space raised by the size of this result."""
        return replace(limits, disk_bytes=limits.disk_bytes + self.manifest.size)

    async def install(self, sandbox: Sandbox) -> None:
        """Add the files that `prepare` has written to a sandbox's home and checkout, replacing no file."""
        await self._add(sandbox, (HOME, CHECKOUT))
        if self.outdated:
            await sandbox.in_thread(self._touch_outdated, sandbox.checkout)

    def _touch_outdated(self, root: Path) -> None:
        """Renew the outdated files that still look old: `prepare` has made them, or the clock went back."""
        with Directory(root) as checkout:
            for parent, _, name in (path.rpartition("/") for path in self.outdated):
                with (
                    contextlib.suppress(FileNotFoundError, NotADirectoryError),
                    checkout.folder(parent) as at,
                ):
                    status = os.stat(name, dir_fd=at, follow_symlinks=False)
                    if status.st_mtime_ns <= self.built_ns:
                        times = status.st_atime_ns, max(time.time_ns(), self.built_ns + 1)
                        os.utime(name, ns=times, dir_fd=at, follow_symlinks=False)

    async def restore(self, sandbox: Sandbox) -> None:
        """Add the files of `prepare` to a fresh checkout, and also repeat its changes to tracked files."""
        with Directory(sandbox.checkout) as checkout:
            for path in self.manifest.changed:
                checkout.remove(path)
        await self.install(sandbox)

    async def install_downloads(self, sandbox: Sandbox) -> None:
        """Copy only the package managers' downloads into a sandbox's home, for a new run of `prepare`."""
        await self._add(sandbox, (HOME,))
        await sandbox.in_thread(keep_only_downloads, sandbox.home)

    def layers_beneath(self, sandbox: Sandbox, *tracked: FileTable) -> list[Path]:
        """Return the folders of this result that can be mounted as overlay layers below the `tracked` files.

        `install` copies the rest of the result.
        """
        names = [path.name for layer in self._layers((CHECKOUT,)) for path in (layer / CHECKOUT).iterdir()]
        collides = any(name in files or files.has_folder(name) for name in names for files in tracked)
        return self._mountable(sandbox, (HOME,) if collides else (HOME, CHECKOUT))

    def _layers(self, parts: tuple[str, ...]) -> list[Path]:
        # Each layer is a root of its own, so that the home can be shared without the checkout.
        return self._existing(LAYER, parts)

    def _existing(self, kind: str, parts: tuple[str, ...]) -> list[Path]:
        return [
            path
            for directory in self._directories
            for part in parts
            if (path := directory / kind / part).exists()
        ]

    def _mountable(self, sandbox: Sandbox, parts: tuple[str, ...]) -> list[Path]:
        user = sandbox.checkout.stat().st_uid
        return [layer for layer in self._layers(parts) if (layer / layer.name).stat().st_uid == user]

    async def _add(self, sandbox: Sandbox, parts: tuple[str, ...]) -> None:
        if layers := self._mountable(sandbox, parts):
            await sandbox.add_layers(layers)
        copies = self._existing(COPIES, parts)
        copies += [layer / layer.name for layer in self._layers(parts) if layer not in sandbox.layers]
        owner = sandbox.checkout.stat()
        try:
            for source in copies:
                copy_stored = partial(_copy_with_cp, owner)
                await sandbox.in_thread(copy_new, source, sandbox.root / source.name, owner, copy_stored)
        except OSError as error:
            reason = error.strerror or error
            raise AgentError(f"the files that `prepare` has made can't be copied: {reason}") from error

    def find(self, path: str) -> Iterator[Path]:
        """Yield the two places in this result's directory at which a sandbox's `path` may be stored."""
        yield self.directory / LAYER / path.partition("/")[0] / path
        yield self.directory / COPIES / path


def store_files(
    root: Path, sizes: dict[str, int], directory: Path, older: Prepared | None, begun_ns: int
) -> None:
    """Copy what a command has written out of its sandbox.

    Args:
        root: of the sandbox's files. No program runs there.
        sizes: the paths to copy, each with its `measure`.
        directory: the new result.
        older: the result whose caches the command has begun with. Untouched files are linked to its files.
        begun_ns: when the command has begun.
    """

    @cache
    def stored_folders(folder: str) -> list[str]:
        places = map(str, older.find(folder.removeprefix(f"{root}/"))) if older else ()
        # A symlink on the way could lead to any file of the host.
        return [place for place in places if os.path.isdir(place) and os.path.realpath(place) == place]

    def link(source: str, target: str, status: os.stat_result) -> bool:
        if not stat.S_ISREG(status.st_mode) or status.st_ctime_ns >= begun_ns:
            return False
        folder, _, name = source.rpartition("/")
        for stored in (f"{place}/{name}" for place in stored_folders(folder)):
            with contextlib.suppress(FileNotFoundError):
                known = os.lstat(stored)
                is_same = (known.st_size, known.st_mtime_ns) == (status.st_size, status.st_mtime_ns)
                if is_same and stat.S_ISREG(known.st_mode):
                    os.link(stored, target)
                    return True
        return False

    owner = (root / CHECKOUT).stat()
    for path, size in sizes.items():
        part, _, name = path.partition("/")
        # Only at the top: a tracked folder with shared content could not be renamed by `git mv`.
        is_shared = (
            size >= SHARED_FROM_BYTES and "/" not in name and stat.S_ISDIR(os.lstat(root / path).st_mode)
        )
        target = directory / LAYER / part / path if is_shared else directory / COPIES / path
        target.parent.mkdir(parents=True, exist_ok=True)
        for folder in target.parents[: path.count("/")]:  # `cp` keeps their owner
            set_owner(folder, owner)
        copy_new(root / path, target, owner, link)


def measure(path: Path) -> int:
    """Return the bytes of memory that a copy of a file or directory takes."""
    size = 0
    waiting = [str(path)]
    while waiting:
        status = os.lstat(name := waiting.pop())
        size += in_pages(status.st_size)
        if stat.S_ISDIR(status.st_mode):
            waiting += (f"{name}/{entry}" for entry in os.listdir(name))
    return size


def _copy_with_cp(owner: os.stat_result, source: str, target: str, status: os.stat_result) -> bool:
    """Copy a stored tree of folders, and return True. `cp` needs a third of Python's time, and no GIL."""
    is_tree = stat.S_ISDIR(status.st_mode) and status.st_nlink != 2  # not worth a process: `__pycache__`
    if not is_tree or status.st_uid != owner.st_uid or not (cp := shutil.which("cp", path=os.defpath)):
        return False
    # It starts among the project's files, outside of the sandbox. A relative entry of PATH or
    # LD_LIBRARY_PATH, such as `node_modules/.bin`, would run their code.
    argv = (cp, "-a", os.path.abspath(source), ".")
    done = run_program(argv, COPY_SECONDS, environment={}, directory=os.path.dirname(target))
    if done.status:
        raise OSError(done.errors.partition("\n")[0])
    return True


def copy_new(
    source: Path,
    target: Path,
    owner: os.stat_result,
    shortcut: Callable[[str, str, os.stat_result], bool] = lambda source, target, status: False,
) -> None:
    """Copy a file or directory with its times. Nothing is replaced, and no symlink is followed.

    Sockets, pipes and setuid bits are left out. `shortcut` may copy a new path, and return True.
    """
    waiting = [(str(source), str(target))]
    while waiting:
        old, new = waiting.pop()
        old_status = os.lstat(old)
        exists = os.path.lexists(new)
        if not exists and shortcut(old, new, old_status):
            continue
        if stat.S_ISDIR(old_status.st_mode):
            if not exists:
                os.mkdir(new, old_status.st_mode & 0o777 | stat.S_IRWXU)
                set_owner(new, owner)
            if stat.S_ISDIR(os.lstat(new).st_mode):
                waiting += ((f"{old}/{name}", f"{new}/{name}") for name in os.listdir(old))
        elif not exists and stat.S_ISLNK(old_status.st_mode):
            os.symlink(os.readlink(old), new)
            set_owner(new, owner)
        elif not exists and stat.S_ISREG(old_status.st_mode):
            shutil.copyfile(old, new)
            os.chmod(new, old_status.st_mode & 0o777)
            os.utime(new, ns=(old_status.st_atime_ns, old_status.st_mtime_ns))
            set_owner(new, owner)


def keep_only_downloads(home: Path) -> None:
    """Remove everything but package managers' downloads from a home in which no program runs."""
    _keep_only(home, [pattern.split("/") for pattern in _DOWNLOADS])
    for top, marker in gather(lambda ecosystem: ecosystem.built_markers.items()):
        for folder, below, names in os.walk(home / top):
            if marker in names:
                below.clear()
                shutil.rmtree(folder)


def _keep_only(folder: Path, patterns: Sequence[Sequence[str]]) -> None:
    for entry in list(folder.iterdir()):
        below = [rest for first, *rest in patterns if fnmatchcase(entry.name, first)]
        if entry.is_symlink() or not entry.is_dir():
            entry.unlink()
        elif not below:
            shutil.rmtree(entry)
        elif all(below):
            _keep_only(entry, below)
