"""Commits the offsets of a pool engine's finished tasks, at most once in `beat_seconds`.

A commit that fails is retried after the same interval.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field

from codeconvoy.schemas.errors import Fenced, Unavailable
from codeconvoy.workers.runtime.bus.protocol import Committed, TopicPartition
from codeconvoy.workers.runtime.engine.crash_counts import At, Attempts
from codeconvoy.workers.runtime.engine.lanes import Assignment, Delivery

logger = logging.getLogger(__name__)


@dataclass(eq=False, repr=False)
class Committer:
    """Commits the offsets of finished tasks to Kafka, and deletes their start marks in Redis.

    A start mark that stayed would count as a crash of the task (see `crash_counts`).
    """

    assigned: Mapping[int, Assignment]
    attempts: Attempts
    beat_seconds: float
    send: Callable[[Mapping[TopicPartition, Committed]], Awaitable[None]]
    _moved: set[int] = field(default_factory=set)
    """Partitions whose offsets have moved."""
    _ended: list[At] = field(default_factory=list)
    _something: asyncio.Event = field(default_factory=asyncio.Event)
    _committing: asyncio.Lock = field(default_factory=asyncio.Lock)
    _is_refused: bool = False

    def done(self, delivery: Delivery) -> None:
        """Mark a task's offset as done, since its outputs are on Kafka, and schedule a commit."""
        delivery.assignment.offsets.finish([delivery.record.offset])
        self._ended.append(delivery.at)
        self.touch(delivery.record.partition)

    def touch(self, partition: int) -> None:
        self._moved.add(partition)
        self._something.set()

    async def run(self) -> None:
        """Commit whenever tasks have finished, at most once in `beat_seconds`, until cancelled."""
        while True:
            await self._something.wait()
            self._something.clear()
            await self.commit()
            await asyncio.sleep(self.beat_seconds)

    async def commit(self) -> None:
        """Commit the offsets of the partitions with newly finished tasks, and delete their start marks.

        Raises:
            BusError: the Kafka client has failed permanently.
        """
        async with self._committing:
            moved = self._moved & self.assigned.keys()
            ended = self._ended
            self._moved = set()
            self._ended = []
            owned = [self.assigned[number] for number in moved]
            try:
                if owned:
                    await self.send({assignment.at: assignment.offsets.point() for assignment in owned})
                    self._is_refused = False
            except (Fenced, Unavailable) as refused:
                if not self._is_refused:  # it is tried each beat
                    logger.info("failed to commit offsets, will retry: %s", refused)
                self._is_refused = True
                for number in moved:
                    self.touch(number)
            await self.forget_starts(ended)

    async def forget_starts(self, ended: Sequence[At]) -> None:
        """Delete the marks in Redis that these tasks were started, so that they don't count as crashed.

        A failure is only logged. At worst, such a task later runs once without other tasks beside it.
        """
        try:
            await self.attempts.forget_starts(ended)
        except Unavailable as unavailable:
            logger.warning("failed to clear the start marks of %s tasks: %s", len(ended), unavailable)
