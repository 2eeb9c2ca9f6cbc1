"""Limits how long a process may take to shut down: logs what it still waits for, and finally exits.

A process must stop even if nobody is left to kill it.
"""

import asyncio
import faulthandler
import logging
from collections.abc import Iterator
from types import CoroutineType

from codeconvoy.workers.runtime.engine.handler import QUICK_GRACE_SECONDS

SLOW_SECONDS = 15.0
"""After this time in a drain, the process logs what it waits for."""
LONGEST_SECONDS = 60.0
"""After this time the process logs its threads, and ends with status 1. Nothing is lost by that: the next
process goes on from the last commit, as after any crash."""
logger = logging.getLogger(__name__)


def begin_drain(stop: asyncio.Event, slow: float = SLOW_SECONDS, longest: float = LONGEST_SECONDS) -> None:
    """Set `stop` for all components, and make sure that the process exits within `longest` seconds.

    After `slow` seconds, log what the process still waits for. Call this on the event loop.
    """
    if stop.is_set():
        return
    stop.set()
    asyncio.get_running_loop().call_later(slow, _tell_what_is_left, slow)
    # A thread that needs neither the event loop nor Python's lock.
    faulthandler.dump_traceback_later(longest, exit=True)


def begin_graceful_drain(stop: asyncio.Event, grace_seconds: float) -> None:
    """Call `begin_drain` with its time limits extended, so that running agents get `grace_seconds` to finish.

    The default limits already allow for `QUICK_GRACE_SECONDS`.
    """
    more = max(0.0, grace_seconds - QUICK_GRACE_SECONDS)
    begin_drain(stop, SLOW_SECONDS + more, LONGEST_SECONDS + more)


def _tell_what_is_left(seconds: float) -> None:
    for task in asyncio.all_tasks():
        logger.warning("not drained after %.0f s: %s", seconds, " > ".join(_awaits(task.get_coro())))


def _awaits(awaited: object) -> Iterator[str]:
    """Return the functions that wait for each other, the outermost first, each with the line that it is
    at."""
    while isinstance(awaited, CoroutineType):
        frame = awaited.cr_frame
        yield f"{awaited.__qualname__}:{frame.f_lineno if frame is not None else '?'}"
        awaited = awaited.cr_await
