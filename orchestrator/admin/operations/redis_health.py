"""Checks Redis for `convoy doctor`: its version and memory policy, and a trial write and read."""

import uuid
from collections.abc import Mapping
from typing import Any

from redis.asyncio import Redis
from redis.exceptions import NoPermissionError, RedisError

from codeconvoy.orchestrator.admin.operations.findings import Finding, Grade, bad, good
from codeconvoy.orchestrator.fleet.redis_client import check_redis, open_redis, redis_unavailable, unavailable
from codeconvoy.orchestrator.fleet.versions import why_too_old
from codeconvoy.schemas.errors import BadInput, PartitionLost, Unavailable
from codeconvoy.workers.runtime.store.partition_state import RedisStore, Write

TRIAL_BYTES = 2**20
"""The size of the trial state. It is written twice, since Redis refuses writes only once it is full."""
NEARLY_FULL = 0.9
EVICTING = "allkeys"
"""The prefix of the eviction policies under which Redis may delete any key."""


async def diagnose_redis(url: str, prefix: str) -> Finding:
    try:
        async with open_redis(url) as redis:
            await check_redis(redis)
            return await _diagnose(redis, prefix)
    except BadInput as error:
        return bad("redis", error)
    except Unavailable as error:
        return bad("redis", unavailable(error.reason))
    except (RedisError, OSError) as error:
        return bad("redis", redis_unavailable(error))


async def _diagnose(redis: Redis, prefix: str) -> Finding:
    try:
        info: Mapping[str, Any] = await redis.info()
    except NoPermissionError:
        text = "its user may not call INFO, so jobs with a budget would wait"
        return Finding("redis", Grade.BAD, text, "redis-cli ACL SETUSER NAME +info")
    if reason := why_too_old("Redis", str(info.get("redis_version", ""))):
        return bad("redis", unavailable(reason))
    if info.get("role") == "slave":
        return bad("redis", unavailable("it is a replica"))
    await _try_states(RedisStore(redis, prefix, f"doctor.{uuid.uuid4().hex[:8]}"))
    policy = str(info.get("maxmemory_policy", "noeviction"))
    most = int(info.get("maxmemory", 0))
    if most and policy.startswith(EVICTING):
        text = f"it may delete the fleet's state when it is full (maxmemory-policy {policy})"
        return Finding("redis", Grade.BAD, text, "redis-cli CONFIG SET maxmemory-policy noeviction")
    if most and info["used_memory"] > NEARLY_FULL * most:
        text = f"{info['used_memory'] / most:.0%} of its maxmemory is used; if it is full, it refuses writes"
        return Finding("redis", Grade.NOTE, text, unavailable("maxmemory").remedy)
    return good("redis", f"Redis {info['redis_version']} stores and returns states")


async def _try_states(store: RedisStore) -> None:
    """Write, read and delete a state, as a fold does.

    Raises:
        Unavailable: Redis refuses.
    """
    owner = "doctor"
    state = bytes(TRIAL_BYTES)
    try:
        await store.take(0, owner)
        await store.commit(owner, [Write(0, 0, 1, {"first": state})])
        await store.commit(owner, [Write(0, 1, 2, {"second": state})])
        if (await store.load(0, ["second"])).fields != (state,):
            raise unavailable("it does not return what was written")
    except PartitionLost as lost:
        raise unavailable(f"it does not keep what was written: {lost}") from lost
    finally:
        await store.drop(0)
