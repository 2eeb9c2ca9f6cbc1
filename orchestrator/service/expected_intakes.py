"""Lets Prometheus notice that a `convoy tickets` process, an *intake*, has stopped running.

A dead process serves no metrics, and service discovery forgets it. So each intake with metrics adds its group
to a set in Redis, and the orchestrators export that set. An alert compares it with the intakes that are
scraped.
"""

import asyncio
import logging
from collections.abc import Iterator, Sequence
from typing import override

from prometheus_client import CollectorRegistry, Metric
from prometheus_client.core import GaugeMetricFamily
from prometheus_client.registry import Collector
from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.fleet import Fleet

EXPECTED_MS = 7 * 86_400_000
"""An intake that has been gone for this long counts as retired."""
INTERVAL_SECONDS = 15.0
logger = logging.getLogger(__name__)


async def expect_intake(fleet: Fleet, owner: str, group: str) -> None:
    """Note in Redis that `convoy tickets` should be running for a group.

    Each poll repeats this, since Redis may lose its data.
    """
    await fleet.redis.zadd(_make_key(fleet), {f"{owner}/{group}": fleet.now()})


class ExpectedIntakes(Collector):
    """Exports a gauge for each group whose `convoy tickets` should be running, as listed in Redis.

    The list is read in the background, so that a scrape never waits for Redis.
    """

    def __init__(self, registry: CollectorRegistry) -> None:
        self._names: Sequence[str] = ()
        registry.register(self)

    async def watch(self, fleet: Fleet) -> None:
        """Read from Redis, every 15 seconds, which groups should have an intake, until cancelled."""
        while True:
            try:
                await self.refresh(fleet)
            except (RedisError, OSError) as error:
                logger.debug("can't read the expected intakes: %s", error)
            await asyncio.sleep(INTERVAL_SECONDS)

    async def refresh(self, fleet: Fleet) -> None:
        key = _make_key(fleet)
        await fleet.redis.zremrangebyscore(key, 0, fleet.now() - EXPECTED_MS)
        self._names = [name.decode() async for name, _ in fleet.redis.zscan_iter(key)]

    @override
    def collect(self) -> Iterator[Metric]:
        text = "1 for each group whose `convoy tickets` has run with metrics in the last week"
        expected = GaugeMetricFamily("convoy_ticket_intake_expected", text, labels=["owner", "group"])
        for name in self._names:
            expected.add_metric(name.rsplit("/", 1), 1)
        yield expected


def _make_key(fleet: Fleet) -> str:
    return f"{{{fleet.redis_prefix}:intake}}"
