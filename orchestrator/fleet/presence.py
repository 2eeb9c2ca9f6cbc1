"""Which roles have a running worker, which model servers it calls, and what it shares with sandboxes.

A command can't know these from its own environment: the workers may have been started with another one.
"""

import os
from collections.abc import Collection, Iterable, Mapping
from hashlib import sha256

import msgspec
from redis.asyncio import Redis
from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.addresses import find_connection
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.pools import current_pool, read_pools
from codeconvoy.orchestrator.fleet.redis_client import open_redis
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.schemas.errors import ConvoyError
from codeconvoy.schemas.queues import queue_name, split_queue
from codeconvoy.schemas.text import decoding
from codeconvoy.workers.roles.pools import queue_for
from codeconvoy.workers.roles.worker_settings import SandboxSettings
from codeconvoy.workers.sandbox.toolchains.shared_files import read_shared_files, read_shared_variables

KEEP_SECONDS = 40
_DIGEST_CHARS = 4
"""The hex digits kept of a digest: enough to notice a change, and too few to recover a secret."""


class Presence(msgspec.Struct, frozen=True):
    """What a running worker publishes in Redis: model servers, assumed prices, and shared files' digests."""

    servers: tuple[str, ...] = ()
    """The servers of the role, in the order in which they are asked."""
    assumptions: tuple[str, ...] = ()
    """A sentence for each of the role's models whose price has to be assumed."""
    is_subscription: bool = False
    shared: Mapping[str, str] | None = None
    """A digest of each shared file and variable, by its path or name. Workers of older versions have none."""


async def running_workers(fleet: Fleet, queues: Iterable[str]) -> Mapping[str, Presence]:
    """Return those of the queues whose worker was running within the last `KEEP_SECONDS`."""
    stored = {queue: await fleet.redis.get(presence_key(fleet.redis_prefix, queue)) for queue in queues}
    return {queue: decoding.from_json(raw, type=Presence) for queue, raw in stored.items() if raw}


async def workers_for(fleet: Fleet, roles: Iterable[str], repository: str) -> Mapping[str, Presence]:
    """Return the running workers that would get a new job on a repository, by role."""
    pool = await current_pool(fleet, repository)
    by_queue = {queue_for(role, pool, fleet.roles): role for role in roles}
    return {by_queue[queue]: worker for queue, worker in (await running_workers(fleet, by_queue)).items()}


async def missing_worker_warnings(fleet: Fleet, roles: Iterable[str], pool: str) -> tuple[str, ...]:
    queues = [queue_for(role, pool, fleet.roles) for role in roles]
    running = await running_workers(fleet, queues)
    return tuple(_no_worker_warning(queue) for queue in queues if queue not in running)


def _no_worker_warning(queue: str) -> str:
    role, pool = split_queue(queue)
    place = f" in pool {pool!r}" if pool else ""
    remedy = f"Start one: convoy worker {queue}"
    return f"role {role!r} has no running worker{place}, so its tasks will wait. {remedy}"


async def running_roles(redis: Redis, prefix: str, roles: Iterable[str], pools: Collection[str]) -> list[str]:
    """Return those of the roles that have a worker in any of the pools. An empty name stands for no pool."""
    queues = {queue_name(role, pool): role for role in roles for pool in pools}
    running = [role for queue, role in queues.items() if await redis.get(presence_key(prefix, queue))]
    return list(dict.fromkeys(running))


async def deployed_roles(settings: Settings, roles: Iterable[str]) -> list[str]:
    """Return those of the roles that a deployed fleet is known to run, so that this machine need not."""
    if not settings.names_fleet:
        return []
    try:
        connection = find_connection(settings)
        async with open_redis(connection.redis) as redis:
            pools = await read_pools(redis, connection.prefix, settings.pool_map)
            return await running_roles(redis, connection.prefix, roles, ("", *pools.names))
    except ConvoyError, RedisError, OSError:  # a command that needs Redis reports this itself
        return []


def outdated_shares(workers: Iterable[Presence], sandbox: SandboxSettings) -> list[str]:
    """Return the shared files and variables that a worker lacks, or has in another version than this process.

    A worker's file is compared even if the settings here don't name it, provided that this machine has it.
    """
    announced = [worker.shared for worker in workers if worker.shared is not None]
    paths = {name for shared in announced for name in shared if os.path.isabs(name)}
    own = digest_shares((*sandbox.files, *paths), sandbox.variables)
    return sorted(name for name in own if any(shared.get(name) != own[name] for shared in announced))


def digest_shares(files: Iterable[str], variables: Iterable[str]) -> dict[str, str]:
    contents = {file.source: file.content for file in read_shared_files(files)[0]}
    contents |= {
        name: os.fsencode(text) for name, text in read_shared_variables(variables, os.environ).items()
    }
    return {name: sha256(content).hexdigest()[:_DIGEST_CHARS] for name, content in contents.items()}


def presence_key(prefix: str, queue: str) -> str:
    return f"{prefix}:worker:{queue}"
