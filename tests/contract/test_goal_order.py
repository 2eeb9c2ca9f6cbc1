"""The goals of a large job start in their order, although a broker delivers a partition at a time."""

import asyncio
from dataclasses import replace

import pytest

from codeconvoy.schemas.topics import ORDINAL_HEADER
from codeconvoy.workers.runtime.bus.protocol import Outgoing
from tests.contract.bus_world import BusWorld, run
from tests.contract.pool_engines import LIMITS, place_in, until_true

# Only in memory does the clock wait for the test, however busy the machine is.
pytestmark = pytest.mark.parametrize("world", ["memory"], indirect=True)


def test_the_first_goals_get_the_slots(world: BusWorld) -> None:
    async def go() -> None:
        async with place_in(world) as place, place.engine(replace(LIMITS, slots=2)) as (engine, work, _):
            await place.send("a/0")
            await place.until_landed("0")
            await until_true(lambda: not len(engine._lanes))
            producer = place.bus.producer(world.name("sender"))
            for numbers in ((3, 6), (2, 5), (1, 4)):
                await producer.write(
                    [
                        Outgoing(place.source, str(n), b"gate-%d" % n, {ORDINAL_HEADER: b"%d" % n}, n % 3)
                        for n in numbers
                    ]
                )
                await asyncio.sleep(0.03)  # the engine reads each partition on its own
            await until_true(lambda: len(work.begun) == 3)
            assert work.begun == ["0", "gate-1", "gate-2"]

    run(go(), on=world)
