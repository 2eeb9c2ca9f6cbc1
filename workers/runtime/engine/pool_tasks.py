"""Runs the tasks of a pool engine, each until its outputs or its dead letter are on the log."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

from codeconvoy.schemas.errors import (
    GateQueueFull,
    Paused,
    Refused,
    Relocated,
    TooLarge,
    Unavailable,
    Undecodable,
)
from codeconvoy.workers.credentials.redact import Redact
from codeconvoy.workers.machine.relocation import relocatable
from codeconvoy.workers.runtime.bus.protocol import Outgoing
from codeconvoy.workers.runtime.bus.record_limits import check_limits
from codeconvoy.workers.runtime.bus.tracing import carried, context_in
from codeconvoy.workers.runtime.engine.committer import Committer
from codeconvoy.workers.runtime.engine.context import EngineContext
from codeconvoy.workers.runtime.engine.crash_counts import Attempt, Attempts
from codeconvoy.workers.runtime.engine.handler import OUTAGE_ERRORS, Handler, PoolLimits
from codeconvoy.workers.runtime.engine.lanes import Assignment, Delivery, Lane, Lanes
from codeconvoy.workers.runtime.engine.peers import Peers
from codeconvoy.workers.runtime.engine.starter import Starter
from codeconvoy.workers.runtime.engine.stopped_partitions import Stops
from codeconvoy.workers.waiting.backoff import pause_after

logger = logging.getLogger(__name__)


@dataclass(eq=False, repr=False, kw_only=True)
class PoolTasks:
    """Runs each started task through the handler, and writes its outputs to Kafka.

    A task that fails is retried later, moved to another worker, or written to the dead-letters topic.
    """

    handler: Handler
    context: EngineContext
    limits: PoolLimits
    assigned: Mapping[int, Assignment]
    lanes: Lanes
    attempts: Attempts
    committer: Committer
    stops: Stops
    peers: Peers
    redact: Redact
    produce: Callable[[Sequence[Outgoing]], Awaitable[None]]
    on_end: Callable[[Delivery], None]
    """Is called as soon as the slot of a task is free, however the task has ended."""

    def __post_init__(self) -> None:
        self._tracing = self.context.tracing
        self._task_seconds = self.context.metrics.task_seconds
        self.starter = Starter(
            self.lanes,
            self.attempts,
            self.limits.deaths,
            begin=self.begin,
            give_up=self._dead_letter,
            later=self._try_later,
        )

    def begin(self, lane: Lane) -> None:
        lane.task = asyncio.create_task(self._work(lane))
        lane.task.add_done_callback(partial(self.lanes.ended, lane))

    def _dead_letter(self, lane: Lane, held: Attempt) -> None:
        """Write a dead letter instead of running a task that has killed too many processes."""
        delivery = lane.running
        assert delivery is not None, "it was chosen"
        reason = f"its process died {held.deaths} times while nothing else ran"
        delivery.outputs = self._give_up(delivery, "poison", reason, held.deaths)
        self.begin(lane)

    async def _work(self, lane: Lane) -> None:
        """Run one task, until its outputs are on the log or a retry is scheduled."""
        delivery = lane.running
        task = lane.task
        assert delivery is not None, "begun by `begin`"
        assert task is not None, "begun by `begin`"
        relocation = self.peers.relocation_for(delivery)
        clock = asyncio.get_running_loop().time
        began = clock()
        try:
            if delivery.outputs is None:
                with relocatable(relocation):
                    delivery.outputs = await self._run_traced(delivery)
                if delivery.outputs and not relocation.has_failed:
                    self.peers.sickness.note_success_here()
                await self._note_end(delivery)
            await self._write(delivery, delivery.outputs)
        except Relocated:
            assert relocation.suspicion is not None, "`suspect_worker` has raised it"
            self.peers.note_failure(delivery, relocation.suspicion, clock() - began)
            await self._note_end(delivery)
            if not delivery.assignment.is_ending:  # otherwise its lender or its new owner has it
                self.lanes.relocate(lane)
        except OUTAGE_ERRORS as unavailable:
            delivery.failed_tries = ()  # after a wait, every worker may do better
            await self._note_end(delivery)
            self._try_later(lane, unavailable)
        except Undecodable as undecodable:
            dropped = self._stop_partition(delivery, undecodable)
            await self.committer.forget_starts([delivery.at])
            await self.starter.take_back(dropped)
        finally:
            self.lanes.ended(lane, task)
            self.on_end(delivery)

    async def _run_traced(self, delivery: Delivery) -> Sequence[Outgoing]:
        """Run the handler in the trace of the record, so that all tries of a task have the same parent."""
        tries = 1 + delivery.attempt.crashes + delivery.attempt.deaths + delivery.retries
        with self._tracing.task(delivery.record, self.context.group, tries):
            return await self._run_handler(delivery)

    async def _run_handler(self, delivery: Delivery) -> Sequence[Outgoing]:
        """Return the outputs of a task, or its dead letter if no retry can help."""
        record = delivery.record
        clock = asyncio.get_running_loop().time
        try:
            began = clock()
            try:
                outputs = self._tracing.stamped(await self.handler.handle(record), record.headers)
            finally:
                self._task_seconds.observe(clock() - began)
            check_limits(outputs, None)
        except Refused as refused:  # done again, it would be refused again, and might be paid for again
            return self._give_up(delivery, "refused", str(refused))
        except OUTAGE_ERRORS:
            raise
        except Undecodable as undecodable:
            if not undecodable.is_garbage:
                raise
            self._tracing.fail(type(undecodable).__name__)
            return carried([self.context.garbage(record, undecodable)], context_in(record.headers))
        except TooLarge as too_large:
            return self._give_up(delivery, "too_large", str(too_large))
        except (Exception, asyncio.CancelledError) as error:
            if isinstance(error, asyncio.CancelledError) and _is_cancelled():
                raise
            # A handler's bug must not hold its partition: the record is kept as a dead letter.
            logger.exception("a task failed with an unexpected error")
            return self._give_up(delivery, "poison", f"{type(error).__name__}: {error}")
        return outputs

    async def _note_end(self, delivery: Delivery) -> None:
        """Note that a suspect no longer runs alone, so that a later crash is not blamed on it."""
        if delivery.attempt.is_suspect:
            try:
                await self.attempts.note(delivery.at, delivery.attempt)
            except Unavailable as unavailable:
                logger.warning(
                    "failed to record that task %s no longer runs alone: %s", delivery.at, unavailable
                )

    async def _write(self, delivery: Delivery, outputs: Sequence[Outgoing]) -> None:
        """Write the outputs of a task, unless its partition was taken away and it has no lease."""
        if not (self._is_owned(delivery) or delivery.is_leased):
            return
        with self._tracing.write(self.context.group, outputs):
            try:
                await self.produce(outputs)
            except Refused as refused:
                outputs = self._give_up(delivery, "refused", str(refused))
                delivery.outputs = outputs
                await self.produce(outputs)
        delivery.is_written = True
        if self._is_owned(delivery) or not delivery.is_leased:
            self.commit(delivery)

    def commit(self, delivery: Delivery) -> None:
        self.committer.done(delivery)
        self.context.metrics.records.inc()

    def _is_owned(self, delivery: Delivery) -> bool:
        return self.assigned.get(delivery.record.partition) is delivery.assignment

    def _give_up(self, delivery: Delivery, reason: str, detail: str, attempts: int = 1) -> Sequence[Outgoing]:
        """Return the records that are written in place of a task's outputs."""
        record = delivery.record
        detail = self.redact(detail)  # it may be the text of any error
        letter = self.context.dead_letter(record, reason, detail, attempts)
        self._tracing.fail(reason)
        return carried([letter, *self.handler.gave_up(record, detail)], context_in(record.headers))

    def _try_later(self, lane: Lane, why: Exception) -> None:
        delivery = lane.running
        assert delivery is not None, "it was begun"
        if delivery.assignment.is_ending:  # its new owner does it
            self.lanes.give_back(lane)
            return
        limits = self.limits
        delay = pause_after(delivery.retries + 1, (limits.retry_seconds, limits.retry_limit_seconds))
        if isinstance(why, Unavailable) and why.retry_within is not None:
            delay = min(delay, why.retry_within)
        if isinstance(why, Unavailable) and why.retry_after is not None:
            delay = max(delay, why.retry_after)
        delivery.retries += 1
        is_put_off = isinstance(why, Paused | GateQueueFull)
        self.lanes.again(lane, asyncio.get_running_loop().time() + delay, is_put_off=is_put_off)
        logger.warning("retrying the task in %.0f s: %s", delay, why)

    def _stop_partition(self, delivery: Delivery, undecodable: Undecodable) -> Sequence[Delivery]:
        """Stop at a record that a later version may read. Return the deliveries behind it, which are dropped
        and read again."""
        assignment = delivery.assignment
        record = delivery.record
        if assignment.is_ending:
            return ()
        at = record.offset
        if assignment.stopped_at is not None:
            assignment.offsets.drop(max(at, assignment.stopped_at))
            at = min(at, assignment.stopped_at)
        assignment.stopped_at = at
        dropped = self.lanes.clear_above(record.partition, at)
        for waiting in dropped:
            assignment.offsets.drop(waiting.record.offset)
        self.stops.add(assignment.at, at, undecodable)
        return dropped


def _is_cancelled() -> bool:
    """Whether the current task was cancelled itself, and not only something that it awaits."""
    task = asyncio.current_task()
    return task is not None and task.cancelling() > 0
