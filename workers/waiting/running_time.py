"""An event loop whose clock pauses while its process is not running.

The monotonic clock leaves out the sleep of a Linux machine, but not the time in which a process is stopped or
its virtual machine is frozen. After that, all time limits of tasks, sandboxes and requests would end at once.
"""

import asyncio
import time
from collections.abc import Callable, Coroutine
from typing import Any, override

TICK_SECONDS = 2.0
"""A running loop reads its clock at least at this interval."""
MAX_STEP_SECONDS = 5.0
"""The most time that counts between two readings. It exceeds the pool engine's `stale_seconds`, so that the
engine still notices that it was stopped."""


class RunningTimeLoop(asyncio.SelectorEventLoop):
    """Measures all timers and timeouts in the time that the process has run."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._read_at = clock()
        self._elapsed = self._read_at
        super().__init__()
        self._tick()

    @override
    def time(self) -> float:
        now = self._clock()
        self._elapsed += min(now - self._read_at, MAX_STEP_SECONDS)
        self._read_at = now
        return self._elapsed

    def _tick(self) -> None:
        self.call_later(TICK_SECONDS, self._tick)


def loop_time() -> float:
    return asyncio.get_running_loop().time()


def run_in_running_time[T](main: Coroutine[Any, Any, T]) -> T:
    with asyncio.Runner(loop_factory=RunningTimeLoop) as runner:
        return runner.run(main)
