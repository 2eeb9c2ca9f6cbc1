"""Exponential backoff for polling and for restarts."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress

type Pauses = tuple[float, float]
"""The first and the longest pause, in seconds."""
_MAX_DOUBLINGS = 1_000
"""Keeps the power of two within the range of a float."""


def pause_after(failures: int, pauses: Pauses) -> float:
    """Return the seconds to wait after consecutive failures, for a caller that schedules its own retry."""
    first, longest = pauses
    return min(first * 2.0 ** min(failures - 1, _MAX_DOUBLINGS), longest)


def until_tick(now: float, period: float) -> float:
    """Return the seconds to sleep, about one `period`, so as to wake at a multiple of `period`.

    Tasks that poll on the same ticks wake their process once, and share their requests to Redis.
    """
    if period:
        return 1.5 * period - (now + period / 2) % period
    return 0.0


async def sleep_unless(event: asyncio.Event, seconds: float) -> None:
    """Sleep, but return as soon as the event is set."""
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await event.wait()


async def poll[T](
    read: Callable[[], Awaitable[T | None]], pauses: Pauses, seconds: float, wake: asyncio.Event | None = None
) -> T | None:
    """Call `read` until it returns a value, or return None after `seconds`. Setting `wake` ends a pause."""
    wake = wake or asyncio.Event()
    clock = asyncio.get_running_loop().time
    deadline = clock() + seconds
    misses = 0
    while True:
        wake.clear()
        value = await read()
        if value is not None or clock() >= deadline:
            return value
        misses += 1
        await sleep_unless(wake, pause_after(misses, pauses))
