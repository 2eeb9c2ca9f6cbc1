"""Shares the cores of a machine among the check commands of all its workers.

Each core has two lock files in the cache, so all workers of the machine share them, and a worker that dies
leaves none locked.

- A command that must run *reserves* one core, and waits if all are reserved. But if a runner is busy only
  with the jobs of other owners, one command of the waiting owner runs without a core.
- A piece of a check *books* as many idle cores as it will use, and never waits. A booking keeps only other
  bookings away, so further shards and the gate's optional runs never hold up a command that must run.
"""

import asyncio
import logging
import math
import os
import socket
import time
import weakref
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterator, Sized
from contextlib import AbstractAsyncContextManager, ExitStack, asynccontextmanager, contextmanager, suppress
from contextvars import ContextVar
from pathlib import Path

import psutil
lazy from filelock import lock_descriptor

from codeconvoy.workers.checks.runs.shards import Cost, RunnerRoom, count_places

POLL_SECONDS = 0.05
WAIT_SHARE = 6
"""A task that must run its commands waits for a free core for at most its time limit divided by this."""
OWNER = ContextVar("owner", default="")
"""The owner of the runner's current task. Each task has a context of its own."""
CONTAINER_LIMITS = Path("/sys/fs/cgroup")

logger = logging.getLogger(__name__)


def count_cores() -> int:
    """Return the cores that this process may use. A container sees all of its host's, despite its quota."""
    cores = len(os.sched_getaffinity(0))
    match _read_limit("cpu.max"):
        case [quota, period]:
            return min(cores, math.ceil(quota / period))
    return cores


def _read_limit(name: str) -> list[int]:
    try:
        return [int(word) for word in (CONTAINER_LIMITS / name).read_text().split()]
    except OSError, ValueError:  # there is no container, or the limit is `max`
        return []


class Cores:
    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._queues = weakref.WeakValueDictionary[tuple[asyncio.AbstractEventLoop, str], asyncio.Lock]()
        self._running = Counter[str]()
        """The needed commands of each owner."""
        self._waiting_pieces: list[Callable[[], int]] = []
        self._running_pieces: dict[int, tuple[str, Sized]] = {}
        self.commands = 0
        """The commands of this worker that have a reservation or a booking."""
        self.report_seconds: Callable[[float], None] = lambda seconds: None
        """Receives the duration of each of those commands."""

    @asynccontextmanager
    async def reserve(
        self, waiting: AbstractAsyncContextManager[object], seconds: float = math.inf
    ) -> AsyncIterator[None]:
        """Reserve one core of the machine for the duration of the block, and wait if none is free.

        The context manager `waiting` is entered during the wait. The calls of one job owner are served in
        order. After `seconds`, the block runs without a core: a slow check is better than a missed deadline.
        """
        owner = OWNER.get()
        queue = self._queues.setdefault((asyncio.get_running_loop(), owner), asyncio.Lock())
        with ExitStack() as held:
            if queue.locked() or not self._may_start(owner, held):
                with suppress(TimeoutError), self.tracking_waiting_pieces(lambda: 1):
                    async with waiting, asyncio.timeout(seconds if seconds < math.inf else None), queue:
                        while not self._may_start(owner, held):  # noqa: ASYNC110 (another process frees it)
                            await asyncio.sleep(POLL_SECONDS)
            with self._counting(owner):
                yield

    def book(self, cost: Cost | None, *, is_needed: bool = False) -> ExitStack | None:
        """Lock as many idle cores as a piece of a check needs, until the returned stack is closed.

        Return None at once if too few are idle. With `is_needed`, one of the cores is also reserved, as by
        `reserve`.
        """
        if not count_places(self.room(), cost):
            return None
        wanted = min(cost.cores, count_cores()) if cost else 0
        with ExitStack() as held:
            booked = 0
            for core in self._list_cores():
                if booked < wanted and self._book_core(core, held, reserves=is_needed and not booked):
                    booked += 1
            if booked < wanted:  # another process was quicker
                return None
            held.enter_context(self._counting(OWNER.get() if is_needed else None))
            return held.pop_all()

    def room(self) -> RunnerRoom:
        idle = 0
        for core in self._list_cores():
            with ExitStack() as held:
                idle += self._book_core(core, held, reserves=False)
        return RunnerRoom(
            machine=f"{socket.gethostname()}:{self._directory}",
            cores=count_cores(),
            idle_cores=idle,
            memory_bytes=min([psutil.virtual_memory().total, *_read_limit("memory.max")]),
            commands=self.commands,
        )

    @contextmanager
    def tracking_waiting_pieces(self, count: Callable[[], int]) -> Iterator[None]:
        """Add the waiting pieces of one command to `count_waiting_pieces` during the block."""
        self._waiting_pieces.append(count)
        try:
            yield
        finally:
            self._waiting_pieces.remove(count)

    def count_waiting_pieces(self) -> int:
        """Return how many pieces of checks this worker would start now if there were more idle cores."""
        return sum(count() for count in tuple(self._waiting_pieces))

    @contextmanager
    def tracking_running_pieces(self, workspace: str, pieces: Sized) -> Iterator[None]:
        """Add the running pieces of one command to `count_running_pieces` during the block."""
        self._running_pieces[id(pieces)] = (workspace, pieces)
        try:
            yield
        finally:
            del self._running_pieces[id(pieces)]

    def count_running_pieces(self, workspace: str) -> int:
        """Return how many pieces of a workspace's checks this worker runs now, here or on other runners."""
        return sum(len(pieces) for name, pieces in self._running_pieces.values() if name == workspace)

    @contextmanager
    def _counting(self, owner: str | None) -> Iterator[None]:
        owners = Counter([] if owner is None else [owner])
        began = time.monotonic()
        self._running += owners
        self.commands += 1
        try:
            yield
        finally:
            self._running -= owners
            self.commands -= 1
            self.report_seconds(time.monotonic() - began)

    def _may_start(self, owner: str, held: ExitStack) -> bool:
        is_shut_out = bool(self._running) and owner not in self._running
        return any(self._lock(str(core), held) for core in self._list_cores()) or is_shut_out

    def _list_cores(self) -> list[int]:
        return sorted(os.sched_getaffinity(0))[: count_cores()]

    def _book_core(self, core: int, held: ExitStack, *, reserves: bool) -> bool:
        with ExitStack() as reservation:
            is_booked = self._lock(str(core), reservation) and self._lock(f"{core}.booked", held)
            if is_booked and reserves:
                held.enter_context(reservation.pop_all())
            return is_booked

    def _lock(self, name: str, held: ExitStack) -> bool:
        try:
            self._directory.mkdir(parents=True, exist_ok=True)
            with ExitStack() as opened:
                file = opened.enter_context((self._directory / name).open("a"))
                if not lock_descriptor(file.fileno(), blocking=False):
                    return False
                held.enter_context(opened.pop_all())
        except OSError as error:  # a check that is slowed down is better than none
            logger.warning("running a check without a reserved core: %s", error)
        return True
