"""Reads a range of a partition in batches, so that memory does not grow with the log."""

import asyncio
from collections.abc import AsyncIterator, Callable

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.runtime.bus.protocol import Reader, Record, TopicPartition

BATCH = 1_000
READ_SECONDS = 1.0
STALL_SECONDS = 30.0
"""The seconds without progress after which reading a range fails."""

type Progress = Callable[[int], None]
"""Called with the number of further offsets that were passed."""


def ignore_progress(passed: int) -> None: ...


async def read_range(
    reader: Reader, at: TopicPartition, start: int, end: int, progress: Progress = ignore_progress
) -> AsyncIterator[Record]:
    """Yield the records of a partition with start <= offset < end, in order.

    Raises:
        Unavailable: reading has stalled before `end`, because another program has a transaction open, or
            records were deleted.
    """
    low, _ = await reader.watermarks(at)
    position = max(start, low)
    progress(position - start)
    clock = asyncio.get_running_loop().time
    moved = clock()
    while position < end:
        batch = await reader.read(at, position, min(BATCH, end - position), READ_SECONDS)
        passed = batch[-1].offset + 1 if batch else 0
        if passed < end:
            passed = max(await reader.position(at), passed)
        for record in batch:  # only now, since the caller may use the reader meanwhile
            if record.offset < end:
                yield record
        if passed > position:
            progress(min(passed, end) - position)
            position = passed
            moved = clock()
        elif clock() - moved > STALL_SECONDS:
            raise Unavailable(
                "Kafka",
                f"{at.topic}/{at.partition} can't be read beyond {position}, it ends at {end}",
                "Another program may have a transaction open: try again in a minute",
            )
