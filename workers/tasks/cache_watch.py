"""Notices that a worker's cache was emptied while a task ran."""

import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from codeconvoy.schemas.errors import CacheEmptied
from codeconvoy.workers.machine.cache_use import CHECKOUTS_FOLDER, count_losses

_FOLDERS = (CHECKOUTS_FOLDER, "git", "history", "prepared")
"""A removal may begin with any of them, and reach the others much later."""


@contextmanager
def watching_cache(cache: Path | None) -> Iterator[Callable[[], None]]:
    """Yield a function that raises `CacheEmptied` if a folder of `cache` is removed during the block."""
    if cache is None:
        yield lambda: None
        return
    watched: dict[Path, os.stat_result] = {}
    losses = count_losses(cache)

    def check() -> None:
        has_all_folders = all(_is_same(folder, status) for folder, status in watched.items())
        if not has_all_folders or count_losses(cache) != losses:
            raise CacheEmptied

    with ExitStack() as stack:
        with suppress(OSError):  # not every task needs a cache
            (cache / CHECKOUTS_FOLDER).mkdir(parents=True, exist_ok=True)
        for folder in (cache / name for name in _FOLDERS):
            with suppress(OSError):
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
