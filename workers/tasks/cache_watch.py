"""Notices that a worker's cache was emptied while a task ran."""

import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from codeconvoy.schemas.errors import CacheEmptied
from codeconvoy.workers.snapshots.repositories import CHECKOUTS_FOLDER


@contextmanager
def watching_cache(cache: Path | None) -> Iterator[Callable[[], None]]:
    """Yield a function that raises `CacheEmptied` if that has happened since the block began."""
    watched: dict[Path, os.stat_result] = {}

    def check() -> None:
        if not all(_is_same(folder, status) for folder, status in watched.items()):
            raise CacheEmptied

    with ExitStack() as stack:
        if cache is not None:
            with suppress(OSError):  # not every task needs a cache
                folder = cache / CHECKOUTS_FOLDER
                folder.mkdir(parents=True, exist_ok=True)
                # While it is open, no new folder gets its inode.
                descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
                stack.callback(os.close, descriptor)
                watched[folder] = os.fstat(descriptor)
        yield check


def _is_same(folder: Path, status: os.stat_result) -> bool:
    try:
        return os.path.samestat(status, folder.stat())
    except OSError:
        return False
