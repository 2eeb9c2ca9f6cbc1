"""Chooses the offset from which a partition is read.

Records may have been deleted, by retention of a task queue or by `convoy forget`, and a broker that
crashed may have lost the last ones. A position outside the remaining range is moved into it with a
log message, never by a silent reset of offsets.
"""

import logging
from collections.abc import Iterable, Mapping

from codeconvoy.workers.runtime.bus.protocol import Bus, TopicPartition

logger = logging.getLogger(__name__)


type Watermarks = Mapping[TopicPartition, tuple[int, int]]
"""The first offset of each partition, and the one that its next record will have."""


async def watermarks(bus: Bus, partitions: Iterable[TopicPartition]) -> Watermarks:
    async with bus.reader() as reader:
        # One request shows which partitions are empty. Each other one takes two more.
        ends = await reader.ends(list(partitions))
        return {at: await reader.watermarks(at) if end else (0, 0) for at, end in ends.items()}


def readable(starts: Mapping[TopicPartition, int], limits: Watermarks) -> Mapping[TopicPartition, int]:
    """Return the offsets to start from, clamped to the watermarks of their partitions."""
    for at, start in starts.items():
        low, high = limits[at]
        if 0 < start < low:
            logger.warning("%s/%s: offsets %s to %s were deleted", at.topic, at.partition, start, low)
        elif start > high:
            logger.warning("%s/%s: the broker has lost offsets %s to %s", at.topic, at.partition, high, start)
    return {at: min(max(start, limits[at][0]), limits[at][1]) for at, start in starts.items()}
