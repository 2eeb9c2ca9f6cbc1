"""Background loops with which a fleet's processes help `convoy prune`.

Workers clean their own caches, since the command can't reach their disks. If the command is killed halfway,
`watch_runs` finishes its run.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path

from redis.exceptions import RedisError

from codeconvoy.orchestrator.admin.pruning.completion import complete_interrupted
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.log_reader import reader_of
from codeconvoy.schemas.errors import ConvoyError
lazy from codeconvoy.orchestrator.hosting.local.disk_use import clean_cache, needs_of
lazy from codeconvoy.workers.snapshots.snapshots import release_snapshots

POLL_SECONDS = 10.0

logger = logging.getLogger(__name__)


async def request_cleaning(fleet: Fleet, before: int) -> None:
    """Store in Redis that all workers shall remove the cache entries that are unused since `before`.

    Workers that start later do that, too.
    """
    earlier = int(await fleet.redis.get(_key(fleet)) or 0)
    await fleet.redis.set(_key(fleet), max(earlier + 1, before))


async def clean_own_cache(fleet: Fleet, data: Path, before: int) -> None:
    release_snapshots()
    needs = needs_of(await fleet.jobs().recent(ended=0), data, fleet.cache)
    await asyncio.to_thread(clean_cache, fleet.cache, replace(needs, since=min(needs.since, before / 1000)))


async def watch_cache(fleet: Fleet, data: Path) -> None:
    """Clean a worker's cache after each `convoy prune`."""
    cleaned = None

    async def look() -> None:
        nonlocal cleaned
        before = await fleet.redis.get(_key(fleet))
        if before and before != cleaned:
            await clean_own_cache(fleet, data, int(before))
            cleaned = before
            logger.info("pruned the cache in %s", fleet.cache)

    await _poll(look)


async def watch_runs(fleet: Fleet) -> None:
    """Poll for a `convoy prune` that was killed halfway, and finish its run: submissions wait for that."""
    log = reader_of(fleet)

    async def look() -> None:
        if (await log.marks()).open_runs:
            await complete_interrupted(fleet, logger.info)

    await _poll(look)


async def _poll(look: Callable[[], Awaitable[None]]) -> None:
    while True:
        await asyncio.sleep(POLL_SECONDS)
        try:
            await look()
        except (ConvoyError, RedisError, OSError) as error:
            logger.info("checking for `convoy prune` again in %.0f s: %s", POLL_SECONDS, error)


def _key(fleet: Fleet) -> str:
    return f"{{{fleet.redis_prefix}:pruned}}"
