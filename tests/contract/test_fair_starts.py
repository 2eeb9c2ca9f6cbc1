"""A task gets a slot however far back it is in its partition."""

from dataclasses import replace

import pytest

from codeconvoy.schemas.topics import OWNER_HEADER
from codeconvoy.workers.runtime.engine.done_offsets import MAX_SPAN
from tests.contract.bus_world import BusWorld, run
from tests.contract.pool_engines import LIMITS, place_in, until_true


@pytest.mark.extended
def test_another_owner_gets_the_next_slot_behind_more_tasks_than_a_commit_can_name(world: BusWorld) -> None:
    async def go() -> None:
        async with place_in(world) as place:
            flood = (f"{number}/gate-{number}" for number in range(MAX_SPAN + 1))
            await place.send(*flood, headers={OWNER_HEADER: b"loop"})
            async with place.engine(replace(LIMITS, slots=1, report_seconds=0.2)) as (_, work, _):
                await until_true(lambda: work.begun == ["gate-0"])
                await place.send("late/late", headers={OWNER_HEADER: b"other"})
                await until_true(lambda: "late" in work.waiting)
                work.gates["gate-0"].set()
                await until_true(lambda: len(work.begun) == 3)
                assert work.begun == ["gate-0", "late", "gate-1"]

    run(go(), on=world)
