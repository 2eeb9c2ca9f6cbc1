"""The clock of a worker's event loop leaves out the time in which its process was stopped."""

import asyncio
from functools import partial

from codeconvoy.workers.runtime.engine.handler import PoolLimits
from codeconvoy.workers.waiting.running_time import MAX_STEP_SECONDS, TICK_SECONDS, RunningTimeLoop


def test_a_time_limit_outlasts_a_stop_and_ends_after_its_running_time():
    now = [0.0]

    async def advance(seconds):
        now[0] += seconds
        for _ in range(3):
            await asyncio.sleep(0)

    async def run():
        limit = asyncio.ensure_future(asyncio.sleep(MAX_STEP_SECONDS + 10))
        await advance(0)
        await advance(3_600)
        for _ in range(9):
            await advance(1)
        assert not limit.done()
        await advance(1)
        assert limit.done()

    with asyncio.Runner(loop_factory=partial(RunningTimeLoop, lambda: now[0])) as runner:
        runner.run(run())


def test_the_pool_engine_still_notices_a_stop():
    assert TICK_SECONDS < PoolLimits().stale_seconds < MAX_STEP_SECONDS
