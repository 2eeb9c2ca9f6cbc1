"""Makes and removes directories that live for moments, in memory or on disk.

The process that made a directory holds a lock on it. A directory without one was left behind by a
process that was killed, and `remove_left_over` removes it.
"""

import os
import secrets
import tempfile
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

lazy from filelock import lock_descriptor

from codeconvoy.workers.machine.run_program import ProgramTimeout, run_program

_PREFIX = "codeconvoy-scratch"
_REMOVE_SECONDS = 30.0


class ScratchDirectory:
    """A new directory of this process's own."""

    def __init__(self, parent: Path | None = None) -> None:
        while True:
            self.path = Path(tempfile.mkdtemp(prefix=f"{_PREFIX}-", dir=parent))
            # Until it is locked, another process may take it for left over and remove it.
            try:
                self._lock = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY)
            except FileNotFoundError:
                continue
            lock_descriptor(self._lock)
            if self.path.exists():
                return
            os.close(self._lock)

    def remove(self) -> None:
        try:
            remove_tree(self.path)
        finally:
            os.close(self._lock)

    def remove_in_background(self) -> None:
        """Leave the removal, and the lock, to a process that may outlive this one: a disk can be slow."""
        argv = ("/bin/sh", "-c", 'exec >/dev/null 2>&1; rm -rf --one-file-system -- "$0" &', self.path)
        try:
            with suppress(ProgramTimeout):  # the directory stays for `remove_left_over`
                run_program(argv, _REMOVE_SECONDS, descriptors=(self._lock,), own_session=True)
        finally:
            os.close(self._lock)


def remove_tree(path: Path) -> None:
    """Remove a directory, however deep it is and whatever it holds, through no symlink.

    A process of its own does it, for half a minute at most. What is left then is removed at the next start.
    """
    remove = ("rm", "-rf", "--one-file-system", "--", str(path))
    with suppress(ProgramTimeout):  # the lock goes, the directory stays for `remove_left_over`
        if run_program(remove, _REMOVE_SECONDS).status != 0:
            # A directory that its owner may not write to. `chmod -R` follows no symlink that it finds.
            run_program(("chmod", "-R", "u+rwX", "--", path), _REMOVE_SECONDS)
            run_program(remove, _REMOVE_SECONDS)


def discard_tree(path: Path) -> None:
    """Remove a directory if it exists. It is renamed first, so that a partly removed one is never used."""
    with suppress(FileNotFoundError):
        remove_tree(path.rename(path.with_name(f"{_PREFIX}-{secrets.token_hex(8)}")))


def scratch_directories(parents: Iterable[Path]) -> list[Path]:
    """List the scratch directories in these folders, whether or not their processes live."""
    return [path for parent in parents for path in parent.glob(f"{_PREFIX}*")]


def remove_left_over(parents: Iterable[Path]) -> None:
    """Remove the scratch directories of processes that were killed."""
    for path in scratch_directories(parents):
        try:
            lock = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
        except OSError:  # somebody else's, or no directory
            continue
        try:
            if os.fstat(lock).st_uid == os.geteuid() and lock_descriptor(lock, blocking=False):
                remove_tree(path)
        finally:
            os.close(lock)
