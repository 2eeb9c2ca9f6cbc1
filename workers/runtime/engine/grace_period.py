"""Lets the running tasks of a pool engine finish after a request to stop.

1. All tasks go on.
2. For the last `wind_down_seconds`, tasks that another worker can continue start no model call, so that even
   a long call ends in time. The others go on, since all their calls would be repeated.
3. After the period, no agent starts a call, and those in flight get `pause_seconds` more.

The wait ends as soon as every task has ended or paused.
"""

import asyncio
import logging
from collections.abc import Callable
from dataclasses import dataclass

from codeconvoy.workers.runtime.engine.handler import PoolLimits
from codeconvoy.workers.runtime.engine.lanes import Lanes, tasks_of

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class GracePeriod:
    """Gives a stopping worker's running tasks time to finish, after it has left its consumer group."""

    lanes: Lanes
    limits: PoolLimits
    hurry: asyncio.Event
    """Shortens the period to `drain_seconds` once it is set."""
    pause: Callable[[], bool]
    """Returns whether running tasks can be cancelled without waste. It is polled after the period."""
    wind_down: Callable[[], int]
    """Pauses the tasks that another worker can continue, and returns how many have paused. It is polled."""
    report_health: Callable[[], None]

    async def wait(self, ends: float) -> None:
        """Wait for the running tasks. The period `ends` at this time of the event loop's clock."""
        limits = self.limits
        clock = asyncio.get_running_loop().time
        if self.lanes.running:
            logger.info("waiting up to %.0f s for %d running tasks", ends - clock(), self.lanes.running)
        await self._wait_for_tasks(ends - limits.wind_down_seconds, self.hurry.is_set)
        await self._wait_for_tasks(
            ends, lambda: self.hurry.is_set() or self.wind_down() >= self.lanes.running
        )
        if self.hurry.is_set():
            await self._wait_for_tasks(min(ends, clock() + limits.drain_seconds), lambda: False)
        await self._wait_for_tasks(
            clock() + limits.pause_seconds, lambda: self.hurry.is_set() or self.pause()
        )
        if self.lanes.running:
            logger.info("handing over %d tasks", self.lanes.running)

    async def _wait_for_tasks(self, ends: float, is_enough: Callable[[], bool]) -> None:
        clock = asyncio.get_running_loop().time
        while (running := tasks_of(self.lanes.in_flight())) and clock() < ends and not is_enough():
            self.report_health()
            await asyncio.wait(running, timeout=min(self.limits.poll_seconds, ends - clock()))
