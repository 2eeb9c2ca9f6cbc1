"""The Prometheus metric of Redis' memory. A full Redis stops the whole fleet."""

import asyncio
import logging
import math
from collections.abc import Mapping
from typing import Any

from prometheus_client import CollectorRegistry, Gauge
from redis.asyncio import Redis
from redis.exceptions import RedisError

INTERVAL_SECONDS = 15.0
logger = logging.getLogger(__name__)


class RedisMetrics:
    """The gauge of Redis's memory use. It is updated in the background, so a scrape never waits for Redis."""

    def __init__(self, registry: CollectorRegistry) -> None:
        text = "The share of its maxmemory that Redis uses, or else of its machine's memory; NaN: unknown"
        self._used = Gauge("convoy_redis_memory_used_ratio", text, registry=registry)
        self._used.set(math.nan)

    async def watch(self, redis: Redis) -> None:
        """Update the gauge from Redis's `INFO memory` every `INTERVAL_SECONDS`, until cancelled."""
        while True:
            try:
                self._used.set(used_share(await redis.info("memory")))
            except (RedisError, OSError) as error:
                logger.debug("can't read the memory use of Redis: %s", error)
                self._used.set(math.nan)
            await asyncio.sleep(INTERVAL_SECONDS)


def used_share(info: Mapping[str, Any]) -> float:
    """Return the share of memory in use, from the answer to INFO. A hosted Redis may leave fields out."""
    limit = info.get("maxmemory") or info.get("total_system_memory") or math.nan
    return float(info.get("used_memory", math.nan)) / float(limit)
