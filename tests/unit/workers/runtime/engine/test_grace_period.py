"""How long a worker that stops waits for two tasks that never end, on a virtual clock."""

import asyncio
from types import SimpleNamespace

import pytest

from codeconvoy.workers.runtime.engine.grace_period import GracePeriod
from codeconvoy.workers.runtime.engine.handler import PoolLimits
from tests.support.models.scripted_provider import virtually

NEVER = 1_000


@pytest.mark.parametrize(
    ("paused_at", "interrupted_at", "ends_at"),
    [
        ((0, 0), NEVER, 60),
        ((0, 100), NEVER, 100),
        ((0, 140), NEVER, 140),
        ((0, NEVER), NEVER, 150),
        ((NEVER, NEVER), 0, 5),
        ((NEVER, NEVER), 70, 75),
    ],
)
def test_the_wait_ends_once_all_have_paused_or_soon_after_ctrl_c(paused_at, interrupted_at, ends_at):
    async def wait():
        loop = asyncio.get_running_loop()
        began = loop.time()
        lanes = [SimpleNamespace(task=loop.create_future()) for _ in paused_at]
        hurry = asyncio.Event()
        loop.call_later(interrupted_at, hurry.set)

        def count_paused():
            return sum(1 for seconds in paused_at if began + seconds <= loop.time())

        period = GracePeriod(
            lanes=SimpleNamespace(running=len(lanes), in_flight=lambda: lanes),
            limits=PoolLimits(wind_down_seconds=60, pause_seconds=30),
            hurry=hurry,
            pause=lambda: count_paused() == len(lanes),
            wind_down=count_paused,
            report_health=lambda: None,
        )
        await period.wait(began + 120)
        return loop.time() - began

    assert virtually(wait) == pytest.approx(ends_at, abs=1)
