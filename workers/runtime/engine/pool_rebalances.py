"""Takes partitions for a pool engine, and gives them up.

If a partition moves, its running tasks continue under leases (see `handovers`). A task that gets none is
cancelled, and the partition's new owner does it.
"""

import asyncio
import logging
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import override

from codeconvoy.workers.runtime.bus.protocol import Committed, RebalanceListener, TopicPartition
from codeconvoy.workers.runtime.engine import done_offsets
from codeconvoy.workers.runtime.engine.committer import Committer
from codeconvoy.workers.runtime.engine.context import EngineContext
from codeconvoy.workers.runtime.engine.done_offsets import Offsets
from codeconvoy.workers.runtime.engine.handler import PoolLimits
from codeconvoy.workers.runtime.engine.handovers import AwaitedLeases, HeldLeases
from codeconvoy.workers.runtime.engine.lanes import Assignment, Delivery, Lane, Lanes, tasks_of
from codeconvoy.workers.runtime.engine.start_offsets import readable, watermarks
from codeconvoy.workers.runtime.engine.starter import Starter
from codeconvoy.workers.runtime.engine.stopped_partitions import Stops

logger = logging.getLogger(__name__)


@dataclass(eq=False, repr=False, kw_only=True)
class PoolRebalances(RebalanceListener):
    """The rebalance listener of a pool engine. Only it adds to `assignments` and removes from it."""

    context: EngineContext
    limits: PoolLimits
    assignments: dict[int, Assignment]
    lanes: Lanes
    starter: Starter
    committer: Committer
    stops: Stops
    held: HeldLeases
    awaited: AwaitedLeases

    @override
    async def assigned(
        self, committed: Mapping[TopicPartition, Committed | None]
    ) -> Mapping[TopicPartition, int]:
        """Start new partitions at their committed offsets, skipping tasks that the metadata marks done."""
        wanted = {at: point.offset if point else 0 for at, point in committed.items()}
        starts = readable(wanted, await watermarks(self.context.bus, wanted))
        for at, commit in committed.items():
            start = starts[at]
            done = done_offsets.decode(start, commit.metadata) if commit else set()
            self.assignments[at.partition] = Assignment(at, Offsets(start, start, done))
            self.awaited.add(self.assignments[at.partition])
        self.context.metrics.rebalances.inc()
        return starts

    @override
    async def revoked(self, partitions: Sequence[TopicPartition]) -> None:
        """Give up partitions: lease their running tasks, and commit the offsets of finished tasks."""
        await self.give_back([at.partition for at in partitions])
        await self.lost(partitions)

    @override
    async def lost(self, partitions: Sequence[TopicPartition]) -> None:
        """Drop the waiting tasks of lost partitions, and cancel running ones that get no lease."""
        numbers = [at.partition for at in partitions]
        for at in partitions:
            assignment = self.assignments.pop(at.partition, None)
            if assignment is not None:
                assignment.is_ending = True
            self.stops.forget(at)
        waiting = self.lanes.clear(numbers)
        # A member can lose its partitions in an ordinary rebalance, too: by a commit in the wrong moment.
        await self.held.claim(self._unleased(numbers), is_lost=True)
        await self._cancel_unleased(numbers)
        await self.starter.take_back(waiting)
        self.context.metrics.rebalances.inc()

    async def give_back(self, partitions: Sequence[int]) -> None:
        """Start no more tasks of these partitions, lease those in flight, and commit those that have ended.

        A task that gets no lease has `drain_seconds` to end, and is then cancelled.
        """
        limits = self.limits
        clock = asyncio.get_running_loop().time
        for number in partitions:
            if assignment := self.assignments.get(number):
                assignment.is_ending = True
        waiting = self.lanes.clear(partitions)
        await self.starter.settle(limits.drain_seconds)
        await self.starter.take_back(waiting)
        ends = clock() + limits.drain_seconds
        if running := tasks_of(self._unleased(partitions)):
            await asyncio.wait(running, timeout=min(limits.settle_seconds, limits.drain_seconds))
        await self.held.claim(self._unleased(partitions))
        if running := tasks_of(self._unleased(partitions)):
            await asyncio.wait(running, timeout=max(0.0, ends - clock()))
        await self.committer.commit()
        await self._cancel_unleased(partitions)
        await self.committer.commit()  # the tasks that have ended since

    async def cancel_all(self) -> None:
        """Cancel all tasks, also leased ones, and wait for their end without a limit."""
        for assignment in self.assignments.values():
            assignment.is_ending = True
        waiting = self.lanes.clear(list(self.assignments))
        await self._cancel(list(self.lanes.in_flight()), waiting, None)

    async def _cancel_unleased(self, partitions: Sequence[int]) -> None:
        waiting = self.lanes.clear(partitions)
        lanes = self._unleased(partitions)
        if running := tasks_of(lanes):
            logger.warning("cancelling %d tasks of revoked partitions: they have no lease", len(running))
        await self._cancel(lanes, waiting, self.limits.drain_seconds)

    async def _cancel(
        self, lanes: Sequence[Lane], waiting: Sequence[Delivery], seconds: float | None
    ) -> None:
        """Cancel running tasks, and wait up to `seconds`. Take back their starts, and those of `waiting`."""
        cancelled = [lane.running.at for lane in lanes if lane.running is not None]
        running = tasks_of(lanes)
        for task in running:
            if not task.cancelling():  # a second cancellation would cut its cleanup short
                task.cancel()
        if running:
            await asyncio.wait(running, timeout=seconds)
            # This process is alive, so these tasks are not suspects. (A new owner's start may be deleted
            # too; then a task that kills its process is found one crash later.)
            await self.committer.forget_starts(cancelled)
        await self.starter.take_back(waiting)

    def _unleased(self, partitions: Sequence[int]) -> list[Lane]:
        return [
            lane for lane in self.lanes.in_flight(partitions) if lane.running and not lane.running.is_leased
        ]
