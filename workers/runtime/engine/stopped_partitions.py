"""Tracks the partitions that are stopped at a record which this version can't decode.

A later version may be able to read the record. So the partition stops there, visibly, until somebody
upgrades, or runs `convoy dlq skip`, which makes all replicas skip the record.
"""

import logging

from codeconvoy.schemas.errors import Unavailable, Undecodable
from codeconvoy.workers.runtime.bus.dead_letter import SkipMarks
from codeconvoy.workers.runtime.bus.protocol import Bus, TopicPartition
from codeconvoy.workers.runtime.engine.health import Health
from codeconvoy.workers.runtime.engine.metrics import EngineMetrics

UPGRADE = "Upgrade codeconvoy to the fleet's version, which `convoy doctor` names"

logger = logging.getLogger(__name__)


class Stops:
    """The partitions that one engine has stopped reading, each with the offset of its undecodable record."""

    def __init__(self, bus: Bus, dead_letters: str, health: Health, metrics: EngineMetrics) -> None:
        self._marks = SkipMarks(bus, dead_letters)
        self._health = health
        self._metrics = metrics
        self._offsets: dict[TopicPartition, int] = {}
        self.unskipped: set[TopicPartition] = set()
        """The stopped partitions for which the last successful read of the log found no skip mark."""

    def __len__(self) -> int:
        return len(self._offsets)

    def add(self, at: TopicPartition, offset: int, why: Undecodable) -> None:
        reason = f"offset {offset}: {why}. {UPGRADE}"
        self._offsets[at] = offset
        self._health.stopped[at] = reason
        self._metrics.stopped.set(len(self))
        logger.error("partition %s/%s is stopped at %s", at.topic, at.partition, reason)

    def forget(self, at: TopicPartition) -> None:
        self._offsets.pop(at, None)
        self.unskipped.discard(at)
        self._health.stopped.pop(at, None)
        self._metrics.stopped.set(len(self))

    async def skipped(self) -> dict[TopicPartition, int]:
        """Remove and return the stopped partitions and offsets for which `convoy dlq skip` has been run."""
        if not self._offsets:
            return {}
        try:
            points = await self._marks.read()
        except Unavailable as unavailable:  # the other partitions continue
            logger.warning("failed to look for skipped records, will retry: %s", unavailable)
            return {}
        skipped = {at: n for at, n in self._offsets.items() if (at.topic, at.partition, n) in points}
        for at in skipped:
            self.forget(at)
        self.unskipped = set(self._offsets)
        return skipped
