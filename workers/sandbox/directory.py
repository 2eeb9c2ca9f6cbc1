"""Reads and writes files below a directory that an untrusted program may change at the same time.

Each part of a path is opened by itself and through no symlink, so nothing outside is ever reached. Special
files are never opened: to open a pipe could take for ever.
"""

import contextlib
import errno
import os
import secrets
import stat
from collections.abc import Iterator, Mapping
from pathlib import Path

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.workers.sandbox.access_times import unread_times
from codeconvoy.workers.sandbox.content_file import ContentFile

_FOLDER = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW
_NEW = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW


class Directory:
    """Reads and writes files below a directory without following symlinks. Close it after use.

    New files are given to the directory's owner.
    """

    def __init__(self, path: Path) -> None:
        self._root = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
        self._owner = os.fstat(self._root)

    def close(self) -> None:
        os.close(self._root)

    def __enter__(self) -> Directory:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()

    @contextlib.contextmanager
    def folder(self, path: str, *, create: bool = False) -> Iterator[int]:
        """Open a directory below this one; "" is this one.

        Raises:
            OSError: it does not exist, or a part of the path is not a directory.
        """
        here = os.dup(self._root)
        try:
            for part in filter(None, path.split("/")):
                if create:
                    with contextlib.suppress(FileExistsError):
                        os.mkdir(part, 0o755, dir_fd=here)
                        set_owner(part, self._owner, here)
                below = open_folder(part, here)
                os.close(here)
                here = below
            yield here
        finally:
            os.close(here)

    def remove(self, path: str) -> None:
        """Remove a file, if there is one, and the directories that it leaves empty."""
        parent, _, name = path.rpartition("/")
        with contextlib.suppress(FileNotFoundError, NotADirectoryError), self.folder(parent) as folder:
            os.unlink(name, dir_fd=folder)
        self.remove_empty_folders(path)

    def write(self, path: str, content: bytes, *, mode: Mode = Mode.FILE) -> None:
        """Write a file. An existing one is replaced atomically.

        Raises:
            OSError: a part of the path is not a directory, or the disk is full.
        """
        parent, _, name = path.rpartition("/")
        with self.folder(parent, create=True) as folder:
            new = f".{secrets.token_hex(8)}"
            try:
                if mode is Mode.SYMLINK:
                    os.symlink(content, os.fsencode(new), dir_fd=folder)
                else:
                    rights = 0o755 if mode is Mode.EXECUTABLE else 0o644
                    with os.fdopen(os.open(new, _NEW, rights, dir_fd=folder), "wb") as file:
                        file.write(content)
                set_owner(new, self._owner, folder)
                os.rename(new, name, src_dir_fd=folder, dst_dir_fd=folder)
            except OSError:
                with contextlib.suppress(FileNotFoundError):
                    os.unlink(new, dir_fd=folder)
                raise

    def write_all(
        self, files: Mapping[str, Entry], contents: ContentFile, now_ns: int
    ) -> dict[str, os.stat_result]:
        """Write new files, with times that mark them as old and unread.

        Args:
            files: the entry of each path.
            contents: the contents of these files.
            now_ns: the time, in nanoseconds.

        Returns:
            The status of each file.

        Raises:
            OSError: one exists, a part of a path is not a directory, or the disk is full.
        """
        written: dict[str, os.stat_result] = {}
        by_folder: dict[str, list[tuple[str, Entry]]] = {}
        for path, entry in files.items():
            parent, _, name = path.rpartition("/")
            by_folder.setdefault(parent, []).append((name, entry))
        for parent, named in by_folder.items():
            with self.folder(parent, create=True) as folder:
                for name, entry in named:
                    self._create(folder, name, entry, contents)
                    set_owner(name, self._owner, folder)
                    os.utime(name, ns=unread_times(now_ns), dir_fd=folder, follow_symlinks=False)
                    path = f"{parent}/{name}" if parent else name
                    written[path] = os.stat(name, dir_fd=folder, follow_symlinks=False)
        return written

    def _create(self, folder: int, name: str, entry: Entry, contents: ContentFile) -> None:
        if entry.mode is Mode.SYMLINK:
            os.symlink(contents.read(entry.blob), os.fsencode(name), dir_fd=folder)
            return
        mode = 0o755 if entry.mode is Mode.EXECUTABLE else 0o644
        descriptor = os.open(name, _NEW, mode, dir_fd=folder)
        try:
            contents.copy(entry.blob, descriptor)
        finally:
            os.close(descriptor)

    def make_folder(self, path: str) -> None:
        """Make sure that a directory exists, replacing anything else at its path."""
        while (blocker := self.blocking_path(f"{path}/.")) is not None and blocker != f"{path}/.":
            parent, _, name = blocker.rpartition("/")
            with self.folder(parent) as folder:
                os.unlink(name, dir_fd=folder)
        with self.folder(path, create=True):
            return

    def blocking_path(self, path: str) -> str | None:
        """Return the path that blocks a new file: itself, or a parent that is not a directory."""
        parts = path.split("/")
        for end in range(1, len(parts) + 1):
            with self.folder("/".join(parts[: end - 1])) as folder:
                try:
                    status = os.stat(parts[end - 1], dir_fd=folder, follow_symlinks=False)
                except FileNotFoundError:
                    return None
            if end == len(parts) or not stat.S_ISDIR(status.st_mode):
                return "/".join(parts[:end])
        return None

    def remove_empty_folders(self, path: str) -> None:
        parent, _, name = path.rpartition("/")[0].rpartition("/")
        while name:
            try:
                with self.folder(parent) as folder:
                    os.rmdir(name, dir_fd=folder)
            except OSError:  # it holds something
                return
            parent, _, name = parent.rpartition("/")

    def read(self, path: str, limit: int, offset: int = 0) -> bytes | None:
        """Return the content of a regular file, or the target of a symlink; None for anything else.

        The file's access time does not change. At most `limit` bytes from `offset` are returned or, with a
        negative `limit`, the last ones.
        """
        parent, _, name = path.rpartition("/")
        try:
            with self.folder(parent) as folder:
                return read_at(folder, name, limit, offset)
        except OSError:
            return None


def set_owner(path: str | Path, owner: os.stat_result, folder: int | None = None) -> None:
    """Give a new file to the owner of another one, because root's sandboxes run as the user `nobody`."""
    if owner.st_uid != os.geteuid():
        os.chown(path, owner.st_uid, owner.st_gid, dir_fd=folder, follow_symlinks=False)


def open_folder(name: str, parent: int) -> int:
    """Open a directory for reading and writing, whatever its permissions are.

    Raises:
        OSError: there is no directory of that name below the parent.
    """
    if name == "..":
        raise PermissionError(errno.EACCES, "it leads out of the directory", name)
    node = os.open(name, os.O_PATH | os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=parent)
    try:
        mode = stat.S_IMODE(os.fstat(node).st_mode)
        if mode & stat.S_IRWXU != stat.S_IRWXU:
            os.chmod(f"/proc/self/fd/{node}", mode | stat.S_IRWXU)
        return os.open(".", _FOLDER, dir_fd=node)
    finally:
        os.close(node)


def read_at(folder: int, name: str, limit: int, offset: int = 0) -> bytes | None:
    """Read a file in an open directory, as `Directory.read` does.

    Raises:
        OSError: it has just gone.
    """
    node = os.open(name, os.O_PATH | os.O_NOFOLLOW, dir_fd=folder)
    try:
        status = os.fstat(node)
        if stat.S_ISLNK(status.st_mode):
            return os.fsencode(os.readlink("", dir_fd=node))
        if not stat.S_ISREG(status.st_mode):
            return None
        return _read_node(f"/proc/self/fd/{node}", status.st_mode, limit, offset)
    finally:
        os.close(node)


def _read_node(path: str, mode: int, limit: int, offset: int) -> bytes:
    """Read a file that is held by a descriptor: whatever happens to its name, this stays the same file."""
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_NOATIME)
    except PermissionError:  # its owner has taken away the right to read
        os.chmod(path, stat.S_IMODE(mode) | stat.S_IRUSR)
        descriptor = os.open(path, os.O_RDONLY | os.O_NOATIME)
    with os.fdopen(descriptor, "rb") as file:
        size = os.fstat(descriptor).st_size
        file.seek(max(0, size + limit) if limit < 0 else offset)
        return file.read(min(abs(limit), size))  # Python allocates as much as it is asked for
