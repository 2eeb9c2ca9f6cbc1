"""Who has told a starter to stop finds nothing begun afterwards, even if other tasks end meanwhile."""

import asyncio
from collections.abc import Mapping, Sequence

from codeconvoy.workers.runtime.bus.protocol import Record, TopicPartition
from codeconvoy.workers.runtime.engine.crash_counts import At, Attempt
from codeconvoy.workers.runtime.engine.done_offsets import Offsets
from codeconvoy.workers.runtime.engine.lanes import Assignment, Delivery, Lane, Lanes
from codeconvoy.workers.runtime.engine.starter import Starter
from tests.support.fakes.engine_stores import MemoryAttempts


def test_nothing_begins_once_it_was_told_to_stop() -> None:
    begun: list[Lane] = []

    async def run() -> None:
        class Slow(MemoryAttempts):
            """As long as this starter stops, another task ends, and makes room."""

            async def begin(self, starts: Sequence[At]) -> Mapping[At, Attempt]:
                try:
                    await asyncio.Event().wait()
                finally:
                    starter.start()
                return {}

        lanes = Lanes(2)
        assignment = Assignment(TopicPartition("t", 0), Offsets(0))
        starter = Starter(
            lanes,
            Slow(),
            3,
            begin=begun.append,
            give_up=lambda lane, attempt: begun.append(lane),
            later=lambda lane, away: begun.append(lane),
        )
        lanes.add(Delivery(Record("t", 0, 0, "one", b""), assignment))
        starter.start()
        await asyncio.sleep(0)
        lanes.add(Delivery(Record("t", 0, 1, "two", b""), assignment))
        await starter.stop()
        starter.start()
        await asyncio.sleep(0)
        assert lanes.waiting == 1, "the second was never chosen"

    asyncio.run(run())
    assert begun == []
