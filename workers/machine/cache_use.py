"""Notices that folders of the cache are being removed while this process uses them.

Removing a large folder takes long, and its users fail from the first missing file on. `rm -rf` and `find
-delete` go depth first in the order of the listing, and other tools begin with the files at the top. So only
these few files are watched.
"""

import os
import threading
from collections import Counter
from contextlib import suppress
from pathlib import Path

CHECKOUTS_FOLDER = "checkouts"
"""The folder of the cache with the git objects that running tasks use."""
_LOCK = threading.RLock()  # a finalizer may run while its thread has the lock
_OPEN: set[FolderUse] = set()
_LOSSES = Counter[Path]()


class FolderUse:
    """Watches a folder of the cache that this process uses, to notice if somebody else deletes it.

    codeconvoy itself must remove nothing from the folder until `close`.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._watched = _first_to_go(folder)
        self._is_whole = True
        _OPEN.add(self)

    def inspect(self) -> bool:
        """Check whether watched files have vanished, and count that. Return True if none ever has."""
        with _LOCK:
            if self in _OPEN and not all(map(os.path.lexists, self._watched)):
                self._is_whole = False
                self._watched = _first_to_go(self._folder)
                _LOSSES[self._folder] += 1
            return self._is_whole

    def close(self) -> None:
        with _LOCK:
            self.inspect()
            _OPEN.discard(self)


def count_losses(cache: Path) -> int:
    """Return how often files have vanished from the folders in `cache` that this process uses.

    A caller compares two results, to see whether somebody has emptied the cache in between.
    """
    root = cache.resolve()
    with _LOCK:
        for use in _OPEN.copy():
            use.inspect()
        return sum(count for folder, count in _LOSSES.copy().items() if folder.is_relative_to(root))


def _first_to_go(folder: Path) -> list[str]:
    paths: list[str] = []
    with suppress(OSError):  # its removal has begun, or a folder in it can't be read
        paths += (os.path.join(folder, name) for name in reversed(os.listdir(folder)))
        while paths and not os.path.islink(paths[-1]) and os.path.isdir(paths[-1]):
            names = os.listdir(paths[-1])
            if not names:
                break
            paths.append(os.path.join(paths[-1], names[0]))
    return paths
