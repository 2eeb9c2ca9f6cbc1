"""The pool engine: reads one topic, and runs slow and costly tasks side by side.

Every role worker is this around a handler. Tasks of one key run one after the other, tasks of different keys
side by side:

    1. poll: records go to the lane of their key             ┐ the loop
    2. start: each lane that is free takes its next task     ┘
    3. a task ends: its outputs are written and acknowledged, then its lane goes on
    4. the offsets of what is done are committed, once a beat (see `committer`)

If a partition moves, its running tasks go on under leases (see `handovers`). A task that gets none is
cancelled, and its new owner does it. What is done out of order is in the commit's metadata (see
`done_offsets`): a crash repeats only what was in flight. What kills its process is found and given up (see
`crash_counts`).
"""

import asyncio
import logging
from collections.abc import Callable, Coroutine, Mapping, Sequence
from contextlib import AsyncExitStack
from functools import partial
from typing import Any

from codeconvoy.schemas.errors import BusError, Refused, TooLarge, Unavailable, Undecodable
from codeconvoy.workers.backoff import pause_after
from codeconvoy.workers.bus.limits import check_limits
from codeconvoy.workers.bus.protocol import Committed, Consumer, Outgoing, Producer, Record, TopicPartition
from codeconvoy.workers.bus.tracing import carried, context_in
from codeconvoy.workers.engine import done_offsets as offset_map
from codeconvoy.workers.engine.committer import Committer
from codeconvoy.workers.engine.context import EngineContext
from codeconvoy.workers.engine.crash_counts import Attempt, Attempts
from codeconvoy.workers.engine.done_offsets import Offsets
from codeconvoy.workers.engine.handler import AWAY, Handler, PoolLimits
from codeconvoy.workers.engine.handovers import AwaitedLeases, HeldLeases
from codeconvoy.workers.engine.lanes import Assignment, Job, Lane, Lanes
from codeconvoy.workers.engine.leases import Leases
from codeconvoy.workers.engine.start_offsets import readable, watermarks
from codeconvoy.workers.engine.starter import Starter
from codeconvoy.workers.engine.stopped_partitions import Stops
from codeconvoy.workers.engine.wakeup import woken_by
from codeconvoy.workers.redact import Redact

logger = logging.getLogger(__name__)


class PoolEngine:
    """One consumer of one task queue."""

    def __init__(
        self,
        handler: Handler,
        context: EngineContext,
        topic: str,
        attempts: Attempts,
        leases: Leases,
        limits: PoolLimits | None = None,
        redact: Redact = str,
        hurry: asyncio.Event | None = None,
        pause: Callable[[], bool] = lambda: True,
    ) -> None:
        """Setting `hurry` shortens the grace period to `drain_seconds`. After that period, `pause` is called
        until it returns that the running tasks can be cancelled."""
        self._pause = pause
        self._handler, self._context, self._topic = handler, context, topic
        self._attempts, self._limits, self._redact = attempts, limits or PoolLimits(), redact
        self._metrics, self._tracing = context.metrics, context.tracing
        self._task_seconds = context.metrics.task_seconds
        self._stops = Stops(context.bus, context.dead_letters, context.health, context.metrics)
        self._consumer: Consumer
        self._producer: Producer
        self._assigned: dict[int, Assignment] = {}
        self._lanes = Lanes(self._limits.slots)
        self._starter = Starter(
            self._lanes,
            attempts,
            self._limits.deaths,
            begin=self._begin,
            give_up=self._convict,
            later=self._try_later,
        )
        self._committer = Committer(self._assigned, attempts, self._limits.beat_seconds)
        self._hurry = hurry or asyncio.Event()
        self._held = HeldLeases(leases, context.instance, self._limits, self._committer.strike_out)
        self._awaited = AwaitedLeases(
            leases, self._held.owner, self._limits, self._assigned, self._start_freed
        )
        self._helpers: list[asyncio.Task[None]] = []
        self._polled_at = self._trusted_from = 0.0

    async def run(self, stop: asyncio.Event) -> None:
        """Turn until told to stop; then leave the group, and give running tasks the grace period to end.

        Raises:
            BusError: the process must start anew.
        """
        context = self._context
        async with AsyncExitStack() as stack:
            stack.push_async_callback(self._handler.close)
            self._producer = context.bus.producer(f"{context.group}.{context.instance}")
            stack.push_async_callback(self._producer.close)
            # Agents work on while the broker is away, and their results are kept.
            self._consumer = context.bus.consumer(
                context.group, [self._topic], self, context.instance, outlasts_outages=True
            )
            stack.push_async_callback(self._consumer.close)
            stack.enter_context(woken_by(stop, self._consumer))
            stack.push_async_callback(self._held.update)
            self._run_beside(stack, self._held.run())
            # Whoever starts anew in this process must not meet a task that has not ended yet.
            stack.push_async_callback(self._leave, (), None)
            stack.push_async_callback(self._starter.stop)
            self._run_beside(stack, self._awaited.run())
            self._run_beside(stack, self._committer.run(self._consumer))
            await self._turn(stop, self._consumer)
            await self._finish()

    def _run_beside(self, stack: AsyncExitStack, work: Coroutine[Any, Any, None]) -> None:
        """Run endless work until the stack unwinds. If it fails, the next turn raises its error."""
        self._helpers.append(asyncio.create_task(work))
        stack.push_async_callback(_cancel, self._helpers[-1])

    async def _finish(self) -> None:
        """Leave the group first, so that other workers take the waiting tasks while the running ones end."""
        limits, clock = self._limits, asyncio.get_running_loop().time
        ends = clock() + limits.grace_seconds
        try:
            await self._give_back(list(self._assigned))
            await self._consumer.close()
        except BusError as error:  # leased tasks need no consumer, and must not lose their grace period
            logger.warning("the group was not left in good order: %s", error)
        if self._lanes.running:
            logger.info("waiting up to %.0f s for %d running tasks", ends - clock(), self._lanes.running)
        await self._wait_for_tasks(ends, self._hurry.is_set)
        await self._wait_for_tasks(min(ends, clock() + limits.drain_seconds), lambda: False)
        await self._wait_for_tasks(
            clock() + limits.pause_seconds, lambda: self._hurry.is_set() or self._pause()
        )
        if self._lanes.running:
            logger.info("handing over %d tasks that have not ended", self._lanes.running)

    async def _wait_for_tasks(self, ends: float, is_enough: Callable[[], bool]) -> None:
        """Wait until all running tasks have ended, at most until a time of the loop's clock."""
        clock = asyncio.get_running_loop().time
        while (running := _tasks_of(list(self._lanes.in_flight()))) and clock() < ends and not is_enough():
            self._tell(progressed=True)
            await asyncio.wait(running, timeout=min(self._limits.poll_seconds, ends - clock()))

    async def _turn(self, stop: asyncio.Event, consumer: Consumer) -> None:
        looked_at = 0.0
        clock = asyncio.get_running_loop().time
        self._polled_at = clock()
        while not stop.is_set():
            for helper in self._helpers:
                if helper.done():
                    helper.result()
            self._starter.check()
            records = await consumer.poll(self._limits.batch, self._patience(clock()))
            self._heard(clock())
            self._context.health.is_broker_away = consumer.is_broker_away
            self._take_in(records)
            self._lanes.unblock(clock())
            self._start()
            await self._hold_back(consumer)
            if clock() - looked_at >= self._limits.look_seconds:
                looked_at = clock()
                await self._look_around(consumer)
            self._tell(progressed=bool(records))

    def _heard(self, now: float) -> None:
        """A poll has ended. After a long silence the client needs a moment to learn what it has lost."""
        if now - self._polled_at > self._limits.stale_seconds:
            self._trusted_from = now + self._limits.trust_seconds
        self._polled_at = now

    def _patience(self, now: float) -> float:
        """How long the next poll may wait for a record."""
        if not len(self._lanes):
            return self._limits.idle_poll_seconds
        unblocks_at = self._lanes.unblocks_at
        until = self._limits.poll_seconds if unblocks_at is None else max(0.0, unblocks_at - now)
        return min(until, self._limits.poll_seconds)

    # The rebalance listener -------------------------------------------------------------------

    async def assigned(
        self, committed: Mapping[TopicPartition, Committed | None]
    ) -> Mapping[TopicPartition, int]:
        """Start at what the group has committed; what is done above it is skipped."""
        wanted = {at: found.offset if found else 0 for at, found in committed.items()}
        starts = readable(wanted, await watermarks(self._context.bus, wanted))
        for at, found in committed.items():
            start = starts[at]
            done = offset_map.decode(start, found.metadata) if found else set()
            self._assigned[at.partition] = Assignment(at, Offsets(start, start, done))
            self._awaited.add(self._assigned[at.partition])
        self._metrics.rebalances.inc()
        return starts

    async def revoked(self, partitions: Sequence[TopicPartition]) -> None:
        """Lease the tasks in flight, and commit what has ended."""
        await self._give_back([at.partition for at in partitions])
        await self.lost(partitions)

    async def lost(self, partitions: Sequence[TopicPartition]) -> None:
        """Drop everything about these partitions, except tasks in flight that still get a lease."""
        numbers = [at.partition for at in partitions]
        for at in partitions:
            assignment = self._assigned.pop(at.partition, None)
            if assignment is not None:
                assignment.is_ending = True
            self._stops.forget(at)
        waiting = self._lanes.clear(numbers)
        # A member can lose its partitions in an ordinary rebalance, too: by a commit in the wrong moment.
        await self._held.claim(self._unleased(numbers), is_lost=True)
        await self._leave(numbers, self._limits.drain_seconds)
        await self._starter.take_back(waiting)
        self._metrics.rebalances.inc()

    async def _give_back(self, partitions: Sequence[int]) -> None:
        """Begin nothing more of these partitions, lease what is in flight, and commit what has ended.

        A task that gets no lease has `drain_seconds` to end, and is then cancelled.
        """
        limits, clock = self._limits, asyncio.get_running_loop().time
        for number in partitions:
            if assignment := self._assigned.get(number):
                assignment.is_ending = True
        waiting = self._lanes.clear(partitions)
        await self._starter.settle(self._limits.drain_seconds)
        await self._starter.take_back(waiting)
        ends = clock() + limits.drain_seconds
        if running := _tasks_of(self._unleased(partitions)):
            await asyncio.wait(running, timeout=min(limits.settle_seconds, limits.drain_seconds))
        await self._held.claim(self._unleased(partitions))
        if running := _tasks_of(self._unleased(partitions)):
            await asyncio.wait(running, timeout=max(0.0, ends - clock()))
        await self._committer.commit(self._consumer)
        await self._leave(partitions, self._limits.drain_seconds)
        await self._committer.commit(self._consumer)  # of what has ended since

    def _unleased(self, partitions: Sequence[int]) -> list[Lane]:
        """Return the lanes of these partitions whose task in flight has no lease."""
        return [
            lane for lane in self._lanes.in_flight(partitions) if lane.running and not lane.running.is_leased
        ]

    async def _leave(self, partitions: Sequence[int], seconds: float | None) -> None:
        """Cancel the tasks of these partitions that have no lease, and wait so long for their end. Without
        seconds: all tasks, and until their end."""
        if seconds is None:
            for assignment in self._assigned.values():
                assignment.is_ending = True
        waiting = self._lanes.clear(partitions if seconds is not None else list(self._assigned))
        lanes = self._unleased(partitions) if seconds is not None else list(self._lanes.in_flight())
        cancelled = [lane.running.at for lane in lanes if lane.running is not None]
        running = _tasks_of(lanes)
        if running and seconds is not None:
            logger.warning("stopping %d tasks whose partitions have moved: they got no lease", len(running))
        for task in running:
            if not task.cancelling():  # once more would cut short what it does at its end
                task.cancel()
        if running:
            await asyncio.wait(running, timeout=seconds)
            # This process lives: nobody need suspect them. (The note of a new owner may go with them;
            # then a task that kills is found one death later.)
            await self._committer.strike_out(cancelled)
        await self._starter.take_back(waiting)

    # One turn ---------------------------------------------------------------------------------

    def _take_in(self, records: Sequence[Record]) -> None:
        """Step 1: queue the records under their keys."""
        for record in records:
            assignment = self._assigned.get(record.partition)
            if assignment is None or assignment.is_ending or assignment.stopped_at is not None:
                continue
            if assignment.offsets.begin(record.offset):
                self._lanes.add(Job(record, assignment))
            else:
                self._committer.touch(record.partition)

    def _start(self) -> None:
        """Step 2: every free lane takes its next task, while there are slots. A process that was
        stopped for long may have lost its partitions: first it has to hear from the broker."""
        now = asyncio.get_running_loop().time()
        if now - self._polled_at > self._limits.stale_seconds or now < self._trusted_from:
            return
        self._starter.start()

    def _start_freed(self) -> None:
        self._lanes.requeue()
        self._start()

    def _begin(self, lane: Lane) -> None:
        lane.task = asyncio.create_task(self._work(lane))
        lane.task.add_done_callback(partial(self._lanes.ended, lane))

    async def _work(self, lane: Lane) -> None:
        """Step 3: one task, until its outputs are on the log, or to a retry later."""
        job, task = lane.running, lane.task
        assert job is not None and task is not None, "begun by _begin"
        try:
            if job.outputs is None:
                job.outputs = await self._traced(job)
                await self._note_end(job)
            await self._write(job, job.outputs)
        except AWAY as away:
            await self._note_end(job)
            self._try_later(lane, away)
        except Undecodable as undecodable:
            dropped = self._stop(job, undecodable)
            await self._committer.strike_out([job.at])
            await self._starter.take_back(dropped)
        finally:
            # The slot is free now: what waits for it need not wait for the turn of the loop.
            self._lanes.ended(lane, task)
            self._start()
            if job.assignment.is_paused or job.retries:  # the loop resumes partitions, and times retries
                self._consumer.wakeup()

    async def _write(self, job: Job, outputs: Sequence[Outgoing]) -> None:
        """Write what came of a task, unless its partition was taken away and it has no lease."""
        if not (self._is_owned(job) or job.is_leased):
            return
        with self._tracing.write(self._context.group, outputs):
            try:
                await self._producer.write(outputs)
            except Refused as refused:
                job.outputs = outputs = self._give_up(job, "refused", str(refused))
                await self._producer.write(outputs)
        if self._is_owned(job) or not job.is_leased:
            self._committer.done(job)
            self._metrics.records.inc()

    def _is_owned(self, job: Job) -> bool:
        return self._assigned.get(job.record.partition) is job.assignment

    def _convict(self, lane: Lane, held: Attempt) -> None:
        job = lane.running
        assert job is not None, "it was chosen"
        reason = f"its process died {held.deaths} times while nothing else ran"
        job.outputs = self._give_up(job, "poison", reason, held.deaths)
        self._begin(lane)

    async def _note_end(self, job: Job) -> None:
        """What dies from now on does not die of this task alone."""
        if job.attempt.is_suspect:
            try:
                await self._attempts.note(job.at, job.attempt)
            except Unavailable as away:
                logger.warning("%s stays noted as begun alone: %s", job.at, away)

    async def _traced(self, job: Job) -> Sequence[Outgoing]:
        """What comes of a task, in the trace of its record: a task that comes again hangs where it hung."""
        deliveries = 1 + job.attempt.crashes + job.attempt.deaths + job.retries
        with self._tracing.task(job.record, self._context.group, deliveries):
            return await self._outputs(job)

    async def _outputs(self, job: Job) -> Sequence[Outgoing]:
        """What comes of a task; a dead letter where nothing can."""
        record, clock = job.record, asyncio.get_running_loop().time
        try:
            began = clock()
            try:
                outputs = self._tracing.stamped(await self._handler.handle(record), record.headers)
            finally:
                self._task_seconds.observe(clock() - began)
            check_limits(outputs, None)
        except Refused as refused:  # done again, it would be refused again, and might be paid for again
            return self._give_up(job, "refused", str(refused))
        except AWAY:
            raise
        except Undecodable as undecodable:
            if not undecodable.is_garbage:
                raise
            self._tracing.fail(type(undecodable).__name__)
            return carried([self._context.garbage(record, undecodable)], context_in(record.headers))
        except TooLarge as too_large:
            return self._give_up(job, "too_large", str(too_large))
        except (Exception, asyncio.CancelledError) as error:
            if isinstance(error, asyncio.CancelledError) and _is_cancelled():
                raise
            # A handler's bug must not hold its partition: the record is kept as a dead letter.
            logger.exception("a task failed in an unforeseen way")
            return self._give_up(job, "poison", f"{type(error).__name__}: {error}")
        return outputs

    def _give_up(self, job: Job, reason: str, detail: str, attempts: int = 1) -> Sequence[Outgoing]:
        """What is written in the place of a task's outputs."""
        said = self._redact(detail)  # which may be the text of any error
        letter = self._context.dead_letter(job.record, reason, said, attempts)
        self._tracing.fail(reason)
        return carried([letter, *self._handler.gave_up(job.record, said)], context_in(job.record.headers))

    def _try_later(self, lane: Lane, why: Exception) -> None:
        job = lane.running
        assert job is not None, "it was begun"
        if job.assignment.is_ending:  # its new owner does it
            self._lanes.give_back(lane)
            return
        limits = self._limits
        delay = pause_after(job.retries + 1, (limits.retry_seconds, limits.retry_limit_seconds))
        if isinstance(why, Unavailable) and why.retry_within is not None:
            delay = min(delay, why.retry_within)
        job.retries += 1
        self._lanes.again(lane, asyncio.get_running_loop().time() + delay)
        logger.warning("a task waits %.0f s: %s", delay, why)

    async def _hold_back(self, consumer: Consumer) -> None:
        """Read no more of a partition while too much of it is in hand; rarely, for it costs."""
        pause: list[TopicPartition] = []
        resume: list[TopicPartition] = []
        heavy = self._lanes.bytes / self._limits.look_ahead_bytes
        for assignment in self._assigned.values():
            full = max(assignment.offsets.in_hand / self._limits.look_ahead, heavy)
            if assignment.is_paused:
                if full <= 0.5 and not assignment.offsets.is_stretched:
                    resume.append(assignment.at)
                    assignment.is_paused = False
            elif full >= 1 or assignment.offsets.is_stretched:
                pause.append(assignment.at)
                assignment.is_paused = True
        if pause:
            await consumer.pause(pause)
        if resume:
            await consumer.resume(resume)

    async def _look_around(self, consumer: Consumer) -> None:
        """What changes slowly: lag, and records that were skipped."""
        self._metrics.lag.set(sum((await consumer.lag()).values()))
        await self._try_skips(consumer)

    def _tell(self, *, progressed: bool) -> None:
        lanes = self._lanes
        self._metrics.show_agents(lanes.running, lanes.waiting - lanes.blocked, lanes.blocked)
        # A model may take minutes: a task in flight has a deadline of its own.
        is_at_work = lanes.running > 0 or any(one.leased for one in self._assigned.values())
        self._context.health.turned(progressed=progressed or is_at_work, behind=len(lanes) > 0)

    # Partitions that can't go on ----------------------------------------------------------------

    def _stop(self, job: Job, undecodable: Undecodable) -> Sequence[Job]:
        """Stop visibly: whoever upgrades can read the record, and nothing behind it is lost. Answers what
        is dropped, to be read again."""
        assignment, record = job.assignment, job.record
        if assignment.is_ending:
            return ()
        at = record.offset
        if assignment.stopped_at is not None:
            assignment.offsets.drop(max(at, assignment.stopped_at))
            at = min(at, assignment.stopped_at)
        assignment.stopped_at = at
        dropped = self._lanes.clear_above(record.partition, at)
        for waiting in dropped:
            assignment.offsets.drop(waiting.record.offset)
        self._stops.add(assignment.at, at, undecodable)
        return dropped

    async def _try_skips(self, consumer: Consumer) -> None:
        """Go on behind records that an operator has skipped."""
        for at, offset in (await self._stops.skipped()).items():
            assignment = self._assigned[at.partition]
            assignment.stopped_at = None
            assignment.offsets.read_again(offset)
            self._committer.touch(at.partition)
            await consumer.seek(at, offset + 1)


def _tasks_of(lanes: Sequence[Lane]) -> list["asyncio.Task[None]"]:
    return [lane.task for lane in lanes if lane.task is not None]


async def _cancel(task: "asyncio.Task[None]") -> None:
    task.cancel()
    await asyncio.wait([task])


def _is_cancelled() -> bool:
    """True where the present task was told to end; False where something that it waits for has ended as
    cancelled."""
    task = asyncio.current_task()
    return task is not None and task.cancelling() > 0
