"""One look at a group with 1,000 finished tickets, beside one with ten."""

import asyncio
import time
from collections.abc import Iterator
from statistics import median

from redis.asyncio import Redis

from codeconvoy.orchestrator.upkeep.groups.advancing import advance_group
from codeconvoy.workers.runtime.store.partition_state import RedisStore
from tests.bench.figures import Figure, Wrong
from tests.bench.testbed import BenchTestbed
from tests.support.processes.fleets import unique_prefix
from tests.support.servers.services import erase_prefix
from tests.support.worlds.ticket_backlog import TicketBacklog

TARGET = 1.2


def measure(testbed: BenchTestbed) -> Iterator[Figure]:
    size = testbed.count(1_000, least=20)
    prefix = unique_prefix()
    try:
        few, many = asyncio.run(_milliseconds(testbed.redis, prefix, (10, size)))
    finally:
        erase_prefix(testbed.redis, prefix)
    how = "reading a group from Redis and deciding its next steps; the median of 200"
    yield Figure(f"{size:,} finished tickets", many, "ms", "10 tickets", few, TARGET, at_most=True, how=how)


async def _milliseconds(url: str, prefix: str, sizes: tuple[int, ...]) -> list[float]:
    async with Redis.from_url(url) as redis:
        samples: dict[TicketBacklog, list[float]] = {}
        for size in sizes:
            backlog = TicketBacklog(RedisStore(redis, prefix, f"jobs-{size}"))
            for ticket in range(size):
                backlog.finish(ticket)
                await backlog.settle()
            if (usd := (await backlog.group()).ledger.total.usd) != size:
                raise Wrong(f"{size} tickets of a dollar each have cost {usd}")
            samples[backlog] = []
        for _ in range(200):
            for backlog, seconds in samples.items():
                began = time.perf_counter()
                await advance_group(backlog)
                seconds.append(time.perf_counter() - began)
    return [1000 * median(seconds) for seconds in samples.values()]
