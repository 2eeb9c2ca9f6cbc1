"""Lets a command wait out an outage of a local fleet's Redis, which that fleet restarts."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import TypeVar

from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.hosting.local.outages import LOOK_SECONDS, REDIS, is_disturbed, outages_of
from codeconvoy.schemas.errors import Unavailable

TRIES = 10
"""The failed reads in a row that need no reported outage: the fleet takes a moment to notice one."""

T = TypeVar("T")


async def read_patiently(read: Callable[[], Awaitable[T]]) -> T:
    """Read from Redis. On a fleet that supervises it, wait until it is back and its contents are rebuilt.

    Raises:
        RedisError, Unavailable: on any other fleet, or if no outage explains the error.
    """
    tries = 0
    while True:
        try:
            return await read()
        except (RedisError, Unavailable):
            settings = load_settings()
            tries = 0 if is_disturbed(settings) else tries + 1
            if REDIS not in outages_of(settings) or tries >= TRIES:
                raise
        await asyncio.sleep(LOOK_SECONDS)
