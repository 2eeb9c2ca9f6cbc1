"""Reports which files a program opens, for the lower layers of an overlay: they record no access times.

Opening is watched instead of reading, because inotify(7) does not report reads through mmap.
"""

import contextlib
import os
import select
import threading
import time
from collections.abc import Collection, Container, Iterable
from functools import cache
from pathlib import Path

from inotify_simple import INotify, flags

_WATCHED = flags.OPEN | flags.ONLYDIR | flags.DONT_FOLLOW
_PAUSE_SECONDS = 0.01
"""Pause between reads of the queue, so that a search does not wake the thread for each file."""


@cache
def _allowance(name: str) -> threading.Semaphore:
    """Return this process's half of an inotify limit. The user's editor needs the rest."""
    try:
        return threading.Semaphore(int(Path("/proc/sys/fs/inotify", name).read_text()) // 2)
    except OSError:
        return threading.Semaphore(0)


class OpenedFiles:
    """Watches the folders of a directory until it is closed."""

    def __init__(self, files: Container[str]) -> None:
        """Report only these paths."""
        self._files = files
        self._folders: dict[int, str] = {}
        self._opened: dict[str, int] = {}
        self._queue: INotify | None = None
        self._lock, self._resources = threading.Lock(), contextlib.ExitStack()

    def watch(self, root: Path, folders: Iterable[str]) -> Collection[str]:
        """Start, once, before any program runs. Returns the folders for which inotify's limits had room."""
        instances, watches = _allowance("max_user_instances"), _allowance("max_user_watches")
        if not instances.acquire(blocking=False):
            return ()
        self._resources.callback(instances.release)
        try:
            queue = self._queue = self._resources.enter_context(INotify(nonblocking=True))
        except OSError:
            return ()
        for folder in folders:
            if not watches.acquire(blocking=False):
                break
            try:
                self._folders[queue.add_watch(f"{root}/{folder}", _WATCHED)] = folder
            except OSError:
                watches.release()
        if self._folders:
            self._resources.callback(watches.release, len(self._folders))
            self._resources.callback(os.close, stop := os.eventfd(0))
            thread = threading.Thread(
                target=self._follow, args=(queue, stop), name="opened-files", daemon=True
            )
            thread.start()
            self._resources.callback(thread.join)
            self._resources.callback(os.eventfd_write, stop, 1)
        return self._folders.values()

    def take(self) -> dict[str, int]:
        """Return the files that were opened since the last call, each with the time in nanoseconds."""
        self._read_queue()
        with self._lock:
            opened, self._opened = self._opened, {}
        return opened

    def close(self) -> None:
        """Stop watching."""
        with self._lock:
            self._folders = {}
        self._resources.close()

    def _follow(self, queue: INotify, stop: int) -> None:
        """Read events as they come: they carry no time, and the kernel's queue is limited."""
        waiting = select.poll()
        for descriptor in (queue, stop):
            waiting.register(descriptor, select.POLLIN)
        while stop not in dict(waiting.poll()):
            self._read_queue()
            time.sleep(_PAUSE_SECONDS)

    def _read_queue(self) -> None:
        # The queue only overflows during a search, and searched files are not part of a read set.
        with self._lock:
            if self._queue is None or not self._folders:
                return
            events, now = self._queue.read(timeout=0), time.time_ns()
            for event in events:
                if event.mask == flags.OPEN:
                    folder = self._folders[event.wd]
                    if (path := f"{folder}/{event.name}" if folder else event.name) in self._files:
                        self._opened[path] = now
