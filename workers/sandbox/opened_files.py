"""Reports which files a program opens, for the lower layers of an overlay: they record no access times.

Opening is watched instead of reading, because inotify(7) does not report reads through mmap. The kernel
limits each user's instances and watches, so the checkouts of a process share the former, and divide the
latter evenly.
"""

import contextlib
import os
import select
import threading
import time
from collections.abc import Collection, Container, Sequence
from functools import cache
from pathlib import Path

from inotify_simple import INotify, flags

MAX_QUEUES = 16
"""The most inotify instances of one process. With one, a search would displace other checkouts' events."""
_WATCHED = flags.OPEN | flags.ONLYDIR | flags.DONT_FOLLOW
_PAUSE_SECONDS = 0.01
"""Pause between reads of a queue, so that a search does not wake the thread for each file."""


def _allowance(name: str) -> int:
    """Return this process's half of an inotify limit. The user's editor needs the rest."""
    try:
        return int(Path("/proc/sys/fs/inotify", name).read_text()) // 2
    except OSError:
        return 0


class _Queue:
    """An inotify instance, and a thread that reads its events as they come: they carry no time."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.users = 0
        self.folders: dict[int, tuple[OpenedFiles, str]] = {}
        """The checkout and the folder of each watch."""
        with contextlib.ExitStack() as stack:
            self.inotify = stack.enter_context(INotify(nonblocking=True))
            stack.callback(os.close, stop := os.eventfd(0))
            thread = threading.Thread(target=self._follow, args=(stop,), name="opened-files", daemon=True)
            thread.start()
            stack.callback(thread.join)
            stack.callback(os.eventfd_write, stop, 1)
            self.close = stack.pop_all().close

    def read(self) -> None:
        """Pass the waiting inotify events on to their checkouts. The caller must hold `lock`."""
        # The queue only overflows during a search, and searched files are not part of a read set.
        events = self.inotify.read(timeout=0)
        now = time.time_ns()
        for event in events:
            if event.mask == flags.OPEN and event.wd in self.folders:
                checkout, folder = self.folders[event.wd]
                checkout.note(f"{folder}/{event.name}" if folder else event.name, now)

    def _follow(self, stop: int) -> None:
        waiting = select.poll()
        for descriptor in (self.inotify, stop):
            waiting.register(descriptor, select.POLLIN)
        while stop not in dict(waiting.poll()):
            with self.lock:
                self.read()
            time.sleep(_PAUSE_SECONDS)


class _Shares:
    """Divides a process's inotify instances and watches among its checkouts. Callers must hold `lock`."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self._watches = _allowance("max_user_watches")
        self._max_queues = min(MAX_QUEUES, _allowance("max_user_instances"))
        self._queues: list[_Queue] = []
        self._granted: dict[OpenedFiles, int] = {}

    def join(self, checkout: OpenedFiles, wanted: int) -> tuple[_Queue, int] | None:
        """Give a checkout an inotify instance and up to `wanted` watches; None if there is no instance.

        If too few watches are left, the checkouts with more than an even share give some up.
        """
        if len(self._queues) < self._max_queues:
            with contextlib.suppress(OSError):  # other programs have the user's instances
                self._queues.append(_Queue())
        if not self._queues:
            return None
        if sum(self._granted.values()) + wanted > self._watches:
            even = self._watches // (len(self._granted) + 1)
            for other, granted in self._granted.items():
                if granted > even and not other.is_exact:
                    other.keep_watches(even)
                    self._granted[other] = even
        self._granted[checkout] = min(wanted, self._watches - sum(self._granted.values()))
        queue = min(self._queues, key=lambda candidate: candidate.users)
        queue.users += 1
        return queue, self._granted[checkout]

    def leave(self, checkout: OpenedFiles, queue: _Queue) -> bool:
        """Take back a checkout's share. Return whether its queue is unused now, and has to be closed."""
        del self._granted[checkout]
        queue.users -= 1
        if queue.users:
            checkout.keep_watches(0)
        else:
            self._queues.remove(queue)
        return not queue.users


_shares = cache(_Shares)
_FIRST_USE = threading.Lock()


class OpenedFiles:
    """Records with inotify which files of a checkout are opened, until `close` is called."""

    def __init__(self, files: Container[str], *, is_exact: bool = False) -> None:
        """Report only these paths. Unless it `is_exact`, it may lose its last watches to other checkouts."""
        self._files = files
        self.is_exact = is_exact
        self._watches: list[int] = []
        self._opened: dict[str, int] = {}
        self._queue: _Queue | None = None
        with _FIRST_USE:
            self._shares = _shares()

    def watch(self, root: Path, folders: Sequence[str]) -> Collection[str]:
        """Watch `folders`, the most important first, and return those for which inotify had watches left.

        Call this before any program runs.
        """
        watched: list[str] = []
        with self._shares.lock:
            if (share := self._shares.join(self, len(folders))) is None:
                return ()
            queue = share[0]
            self._queue = queue
            for folder in folders[: share[1]]:
                with contextlib.suppress(OSError), queue.lock:
                    self._watches.append(queue.inotify.add_watch(f"{root}/{folder}", _WATCHED))
                    queue.folders[self._watches[-1]] = self, folder
                    watched.append(folder)
        return watched

    def keep_watches(self, count: int) -> None:
        assert self._queue is not None, "it has a share"
        with self._queue.lock:
            self._queue.read()
            while len(self._watches) > count:
                self._queue.folders.pop(watch := self._watches.pop(), None)
                with contextlib.suppress(OSError):  # the program has removed the folder
                    self._queue.inotify.rm_watch(watch)

    def note(self, path: str, now_ns: int) -> None:
        """Note that a file was opened. Hold the queue's lock."""
        if path in self._files:
            self._opened[path] = now_ns

    def take(self) -> dict[str, int]:
        """Return the files that were opened since the last call, each with the time in nanoseconds."""
        if (queue := self._queue) is None:
            return {}
        with queue.lock:
            if self._queue is not None:  # else it was closed meanwhile
                queue.read()
            opened = self._opened
            self._opened = {}
        return opened

    def close(self) -> None:
        if (queue := self._queue) is None:
            return
        with self._shares.lock:
            is_unused = self._shares.leave(self, queue)
        with queue.lock:
            self._queue = None
        if is_unused:
            queue.close()
