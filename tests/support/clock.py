"""A clock that a test moves forward, so that a timeout expires beside real sockets and processes.

It is the monotonic clock of the whole process, and keeps running. A move counts for all timers, also for the
test's own. Move it within the event loop: a loop that waits does not notice a move by another thread.
"""

import asyncio
import subprocess
import threading
import time
from collections import defaultdict, deque
from time import monotonic as real_time

from tests.support.waits import WAIT_SECONDS

POLL_SECONDS = 0.01


class MovableClock:
    def __init__(self, monkeypatch):
        self._offset = 0.0
        self._hangs_at = real_time() + WAIT_SECONDS
        self._readings = defaultdict(lambda: deque(maxlen=3))
        """Each thread's last readings. A loop only learns a timer's end, and its start is one of these."""
        self._timers = []
        call_at = asyncio.BaseEventLoop.call_at

        def record_timer(*arguments, **keywords):
            timer = call_at(*arguments, **keywords)
            self._timers.append((timer, tuple(self._readings[threading.get_ident()])))
            return timer

        monkeypatch.setattr(asyncio.BaseEventLoop, "call_at", record_timer)
        monkeypatch.setattr(time, "monotonic", self._read)
        monkeypatch.setattr(subprocess, "_time", self._read)

    def advance(self, seconds):
        self._fail_if_hanging()
        self._offset += seconds

    def has_timer(self, seconds):
        """Return whether a timeout or a sleep of exactly this length is running on an event loop."""
        now = self._read()
        return any(timer.when() > now and not timer.cancelled() for timer in self._timers_of(seconds))

    async def until(self, condition):
        """Wait for a state, with a limit that no move of the clock shortens."""
        while not condition():
            self._fail_if_hanging()
            await asyncio.sleep(POLL_SECONDS)

    async def expiring(self, seconds, work, when=lambda: True):
        """Await `work`, and move past each timer of this length that runs while `when()` is true."""
        task = asyncio.ensure_future(work)
        try:
            while not task.done():
                self._fail_if_hanging()
                if self.has_timer(seconds) and when():
                    self.advance(seconds)
                await asyncio.wait([task], timeout=POLL_SECONDS)
        finally:
            task.cancel()
        assert self._timers_of(seconds), f"no timer of {seconds} s was set by {task}"
        return task.result()

    def _read(self):
        now = real_time() + self._offset
        self._readings[threading.get_ident()].append(now)
        return now

    def _timers_of(self, seconds):
        return [
            timer
            for timer, starts in self._timers
            if any(start + seconds == timer.when() for start in starts)
        ]

    def _fail_if_hanging(self):
        assert real_time() < self._hangs_at, f"the test still waits after {WAIT_SECONDS:.0f} real seconds"
