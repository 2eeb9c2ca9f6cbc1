"""The fleet's list of the intakes that should be running."""

import asyncio
from types import SimpleNamespace

from prometheus_client import CollectorRegistry
from redis.asyncio import Redis

from codeconvoy.orchestrator.service.expected_intakes import EXPECTED_MS, ExpectedIntakes, expect_intake


def test_an_intake_is_expected_for_a_week_after_its_last_poll(redis_url, prefix):
    intakes = ExpectedIntakes(CollectorRegistry())

    async def pass_a_week():
        async with Redis.from_url(redis_url) as redis:

            def fleet_at(now):
                return SimpleNamespace(redis=redis, redis_prefix=prefix, now=lambda: now)

            for now, owner in ((1, "retired"), (1, "ann"), (3, "ann")):
                await expect_intake(fleet_at(now), owner, "backlog")
            await intakes.refresh(fleet_at(EXPECTED_MS + 2))

    asyncio.run(pass_a_week())
    [metric] = intakes.collect()
    assert [sample.labels for sample in metric.samples] == [{"owner": "ann", "group": "backlog"}]
