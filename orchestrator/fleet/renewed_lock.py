"""A lock in Redis that its holder renews, so that it is soon free if the holder is killed."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress

from redis.asyncio.lock import Lock
from redis.exceptions import RedisError

LOCK_SECONDS = 15.0
"""The time after which the lock of a killed process is free."""
WAIT_SECONDS = 120.0


@asynccontextmanager
async def hold_lock(lock: Lock, on_wait: Callable[[], None], busy: Exception) -> AsyncIterator[Lock]:
    """Hold a Redis lock for the `with` block, and keep renewing it, since it expires after `LOCK_SECONDS`.

    If another process has the lock, call `on_wait`, wait up to `WAIT_SECONDS`, and then raise `busy`.
    """
    if not await lock.acquire(blocking=False):
        on_wait()
        if not await lock.acquire(blocking_timeout=WAIT_SECONDS):
            raise busy

    async def renew() -> None:
        with suppress(RedisError):  # the holder notices that before its next write
            while True:
                await asyncio.sleep(LOCK_SECONDS / 5)
                await lock.reacquire()

    renewal = asyncio.create_task(renew())
    try:
        yield lock
    finally:
        renewal.cancel()
        with suppress(RedisError):  # it expires
            await lock.release()
