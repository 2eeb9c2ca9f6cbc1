"""Starts tasks, and records each start in Redis before the task runs.

Tasks that are chosen while one request to Redis is in flight are batched into the next.
"""

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.runtime.engine.crash_counts import At, Attempt, Attempts
from codeconvoy.workers.runtime.engine.lanes import Delivery, Lane, Lanes

logger = logging.getLogger(__name__)


@dataclass(eq=False, repr=False)
class Starter:
    """Starts the next tasks of a worker, after marking each as started in Redis (see `crash_counts`).

    For each chosen task it calls one callback: `begin` to run it, `give_up` if it has killed too many
    processes, or `later` if Redis is unavailable.
    """

    lanes: Lanes
    attempts: Attempts
    deaths: int
    """A task is given up after this many processes died while it ran alone."""
    begin: Callable[[Lane], None]
    give_up: Callable[[Lane, Attempt], None]
    later: Callable[[Lane, Exception], None]
    """Is called with a lane whose task can't be noted in `attempts` now."""
    _chosen: list[Lane] = field(default_factory=list)
    _noting: asyncio.Task[None] | None = None
    _is_stopped: bool = False

    def start(self) -> None:
        """Start waiting tasks, at most one for each record key, until all of the worker's slots are taken."""
        if self._is_stopped:  # a task that ends meanwhile makes room for another
            return
        while (lane := self.lanes.next()) is not None:
            self._chosen.append(lane)
        if self._chosen and (self._noting is None or self._noting.done()):
            self._noting = asyncio.create_task(self._note_all())

    async def settle(self, seconds: float) -> None:
        """Wait up to `seconds` for the pending write of start marks to Redis, after which the tasks begin."""
        if self._noting is not None and not self._noting.done():
            await asyncio.wait([self._noting], timeout=seconds)

    def check(self) -> None:
        """Raise any unexpected error that ended the recording of starts, since no task could begin."""
        if self._noting is not None and self._noting.done():
            self._noting.result()

    async def stop(self) -> None:
        self._is_stopped = True
        if self._noting is not None:
            self._noting.cancel()
            await asyncio.wait([self._noting])
            if not self._noting.cancelled():
                self._noting.result()

    async def take_back(self, deliveries: Sequence[Delivery]) -> None:
        """Undo the start marks in Redis of tasks that will not run here, or they would count as crashed."""
        noted = [delivery for delivery in deliveries if delivery.is_noted]
        try:
            for delivery in noted:
                if delivery.attempt.is_suspect:
                    await self.attempts.note(delivery.at, delivery.attempt)
            await self.attempts.forget_starts(
                [delivery.at for delivery in noted if not delivery.attempt.is_suspect]
            )
        except Unavailable as unavailable:
            logger.warning("failed to clear the start marks of %s tasks: %s", len(noted), unavailable)

    async def _note_all(self) -> None:
        while self._chosen:
            chosen = self._chosen
            self._chosen = []
            deliveries = [lane.running for lane in chosen if lane.running is not None]
            try:
                attempts = await self._note(deliveries)
            except Unavailable as unavailable:
                for lane in chosen:
                    self.later(lane, unavailable)
                continue
            for lane, delivery in zip(chosen, deliveries, strict=True):
                self._go(lane, delivery, attempts.get(delivery.at))
            await self.take_back([delivery for delivery in deliveries if delivery.assignment.is_ending])

    async def _note(self, deliveries: Sequence[Delivery]) -> Mapping[At, Attempt]:
        """Record these starts. Return the attempts that earlier processes left, which count as crashes."""
        fresh = [delivery for delivery in deliveries if not delivery.is_noted]
        for delivery in fresh:
            delivery.is_noted = True
        left = await self.attempts.begin([delivery.at for delivery in fresh]) if fresh else {}
        held = {at: attempt.after_crash() for at, attempt in left.items()}
        again = {at: attempt for at, attempt in held.items() if not attempt.is_suspect}
        again |= {
            delivery.at: delivery.attempt.in_flight(alone=True)
            for delivery in deliveries
            if delivery.attempt.is_suspect
        }
        for at, attempt in again.items():
            await self.attempts.note(at, attempt)
        return held

    def _go(self, lane: Lane, delivery: Delivery, held: Attempt | None) -> None:
        if delivery.assignment.is_ending:  # its new owner does it
            self.lanes.give_back(lane)
        elif held is None:
            self.begin(lane)
        elif held.deaths >= self.deaths:
            self.give_up(lane, held)
        elif held.is_suspect:
            logger.warning(
                "running partition %s, offset %s alone: it was in flight during crashes", *delivery.at
            )
            self.lanes.suspect(lane, held)
            self.start()
        else:
            delivery.attempt = held
            self.begin(lane)
