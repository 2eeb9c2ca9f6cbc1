"""Finds a folder whose disk is nearly full, and waits for room."""

import asyncio
import errno
import os
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryFile

from codeconvoy.schemas.errors import ConvoyError, DiskFull, Exhausted
from codeconvoy.workers.machine.relocation import WHOLE_TASK, suspect_worker

RESERVE_BYTES = 500 * 10**6
"""The bytes reserved for the broker and for running tasks. With fewer free, no new agent starts."""
RESERVE_FILES = 10_000
"""The inodes reserved for the broker and for running tasks."""
RESERVE_SHARE = 0.1
"""The largest fraction of a disk's bytes or inodes that is reserved."""
LAST_SHARE = 0.1
"""The fraction of the reserve below which a running task may be unable to store its work."""
NO_ROOM = (errno.ENOSPC, errno.EDQUOT)
LOOK_SECONDS = 1.0
_PROBE_BYTES = 1024**2
"""More than one block, since a program that fails may remove the file that it has begun."""


def find_full_disk(folders: Iterable[Path]) -> DiskFull | None:
    for folder in folders:
        if (stats := _statvfs(folder)) is not None and (needed := lacking_reserve(stats)):
            return DiskFull(f"the disk of {folder} is full, or nearly: less than {needed} free")
    return None


def is_reserve_used_up(folders: Iterable[Path]) -> bool:
    return any(
        (stats := _statvfs(folder)) is not None and lacking_reserve(stats, LAST_SHARE) for folder in folders
    )


def lacking_reserve(stats: os.statvfs_result, share: float = 1.0) -> str:
    """Check a file system's free bytes and inodes against the reserve, scaled by `share`.

    Return the required amount as text, such as `500 MB`, if less is free, and otherwise an empty string. A
    file system that reports a total of 0 has no limit.
    """
    reserve = share * min(RESERVE_BYTES, RESERVE_SHARE * stats.f_blocks * stats.f_frsize)
    if stats.f_bavail * stats.f_frsize < reserve:
        return f"{reserve / 10**6:.3g} MB"
    files = int(share * min(RESERVE_FILES, RESERVE_SHARE * stats.f_files))
    if stats.f_favail < files:
        return f"{files:,} inodes"
    return ""


def raise_if_full(error: Exception, *folders: Path) -> None:
    """Raise `Exhausted` if a full disk explains an error: by its errno, or by a test write to each folder.

    git and libgit2 report no errno, and `statvfs` does not show a user's quota.

    Raises:
        Exhausted: a disk is full.
    """
    for failure in (error, *map(_try_write, folders)):
        if isinstance(failure, OSError) and failure.errno in NO_ROOM:
            raise Exhausted(os.strerror(failure.errno)) from error


def _try_write(folder: Path) -> OSError | None:
    existing = next(filter(os.path.exists, (folder, *folder.parents)), folder)
    try:
        with TemporaryFile(dir=existing) as probe:
            probe.write(os.urandom(_PROBE_BYTES))  # a file system may compress zeros
    except OSError as error:
        return error
    return None


async def retry_with_room[T](work: Callable[[], Awaitable[T]], folders: Sequence[Path]) -> T:
    """Do work. If it fails while the disk of one of the folders is full, repeat it when there is room.

    Raises:
        Relocated: another worker continues the task instead.
    """
    while True:
        try:
            return await work()
        except OSError, ConvoyError:
            if (full := find_full_disk(folders)) is None:
                raise
        suspect_worker(WHOLE_TASK, str(full))
        while find_full_disk(folders) is not None:  # noqa: ASYNC110
            await asyncio.sleep(LOOK_SECONDS)


@contextmanager
def ignoring_full_disk() -> Iterator[None]:
    """Continue if a line of progress can't be written, because the output goes to a file on a full disk."""
    try:
        yield
    except OSError as error:
        if error.errno not in NO_ROOM:
            raise


def _statvfs(folder: Path) -> os.statvfs_result | None:
    """Describe the file system that holds a folder, or will hold it. None if it is read-only or unknown."""
    for place in (folder, *folder.parents):
        try:
            stats = os.statvfs(place)
        except FileNotFoundError:
            continue
        except OSError:
            return None
        if stats.f_flag & os.ST_RDONLY:
            return None
        return stats
    return None
