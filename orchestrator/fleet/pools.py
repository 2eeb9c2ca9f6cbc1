"""Shares CONVOY_POOLS, which maps repositories to pools of workers, through Redis.

The orchestrator publishes its value, since commands lack the setting.
"""

import asyncio
from contextlib import suppress

import msgspec
from redis.asyncio import Redis
from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.addresses import Connection
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.redis_client import open_redis
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.schemas.errors import ConvoyError
from codeconvoy.schemas.text import decoding
from codeconvoy.workers.roles.pools import PoolMap

PUBLISH_SECONDS = 5.0


async def publish_pools(fleet: Fleet) -> None:
    """Write this process's CONVOY_POOLS to Redis again and again, since Redis may lose it."""
    encoded = msgspec.json.encode(fleet.settings.pools)
    while True:
        with suppress(RedisError, OSError):  # while Redis is unavailable, the key can't be read either
            await fleet.redis.set(_key(fleet.redis_prefix), encoded)
        await asyncio.sleep(PUBLISH_SECONDS)


async def read_pools(redis: Redis, prefix: str, own: PoolMap) -> PoolMap:
    """Return the orchestrator's map of repositories to pools from Redis, or `own` if Redis has none."""
    if raw := await redis.get(_key(prefix)):
        return decoding.from_json(raw, type=PoolMap)
    return own


async def find_pools(settings: Settings, connection: Connection) -> PoolMap:
    try:
        async with open_redis(connection.redis) as redis:
            return await read_pools(redis, connection.prefix, settings.pool_map)
    except ConvoyError, RedisError, OSError:  # a command that needs Redis reports this itself
        return settings.pool_map


async def fleet_pools(fleet: Fleet) -> PoolMap:
    return await read_pools(fleet.redis, fleet.redis_prefix, fleet.settings.pools)


async def current_pool(fleet: Fleet, repository: str) -> str:
    """Return the pool that gets new work on a repository; empty if it has none."""
    return (await fleet_pools(fleet)).pool_of(repository)


async def workspace_pool(fleet: Fleet, workspace: str) -> str:
    """Return the pool of a workspace's repository, for tasks outside an open job; empty if it has none."""
    pools = await fleet_pools(fleet)
    if pools.rules and (view := await fleet.workspaces().view(workspace)):
        return pools.pool_of(view.base.repository)
    return ""


def _key(prefix: str) -> str:
    return f"{{{prefix}:pools}}"
