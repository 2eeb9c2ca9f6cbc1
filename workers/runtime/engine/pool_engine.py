"""The pool engine: reads one topic, and runs slow and costly tasks side by side.

Tasks of one key run one after the other. Of the four steps in the package's docstring, this loop does the
first two.
"""

import asyncio
import logging
from collections.abc import Callable, Coroutine, Mapping, Sequence
from contextlib import AsyncExitStack
from functools import partial
from typing import Any

from codeconvoy.schemas.errors import BusError
from codeconvoy.schemas.topics import ORDINAL_HEADER
from codeconvoy.workers.credentials.redact import Redact
from codeconvoy.workers.runtime.bus.protocol import (
    Committed,
    Consumer,
    Outgoing,
    Producer,
    Record,
    TopicPartition,
)
from codeconvoy.workers.runtime.engine.committer import Committer
from codeconvoy.workers.runtime.engine.context import EngineContext
from codeconvoy.workers.runtime.engine.crash_counts import Attempts
from codeconvoy.workers.runtime.engine.grace_period import GracePeriod
from codeconvoy.workers.runtime.engine.handler import OUTAGE_ERRORS, Handler, PoolLimits
from codeconvoy.workers.runtime.engine.handovers import AwaitedLeases, HeldLeases
from codeconvoy.workers.runtime.engine.lanes import Assignment, Delivery, Lanes
from codeconvoy.workers.runtime.engine.leases import Leases
from codeconvoy.workers.runtime.engine.loans import Loans
from codeconvoy.workers.runtime.engine.peers import Peers
from codeconvoy.workers.runtime.engine.pool_rebalances import PoolRebalances
from codeconvoy.workers.runtime.engine.pool_tasks import PoolTasks
from codeconvoy.workers.runtime.engine.sharing import Sharing
from codeconvoy.workers.runtime.engine.sickness import Sickness
from codeconvoy.workers.runtime.engine.stopped_partitions import Stops
from codeconvoy.workers.runtime.engine.wakeup import woken_by
from codeconvoy.workers.waiting.backoff import sleep_unless

_GATHER_SECONDS = 0.2

logger = logging.getLogger(__name__)


def _is_part_of_large_job(records: Sequence[Record]) -> bool:
    """Return whether a partition has several goals. A job with fewer goals than partitions need not wait."""
    partitions = [record.partition for record in records if ORDINAL_HEADER in record.headers]
    return len(set(partitions)) < len(partitions)


class PoolEngine:
    """The loop of a worker: consumes one topic of tasks, and runs several at a time through a `Handler`."""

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
        loans: Loans | None = None,
        find_fault: Callable[[], object] = lambda: None,
        own_programs: Callable[[], str] = str,
        wind_down: Callable[[], int] = lambda: 0,
    ) -> None:
        """`hurry`, `pause` and `wind_down` are for the `GracePeriod`. Without `loans`, it shares no tasks.

        `find_fault` is that of `Sickness`. `own_programs` returns the digest for `WorkerStatus.programs`.
        """
        self._handler = handler
        self._context = context
        self._topic = topic
        limits = limits or PoolLimits()
        self._limits = limits
        self._metrics = context.metrics
        self._consumer: Consumer
        self._producer: Producer
        self._assigned: dict[int, Assignment] = {}
        self._lanes = Lanes(limits.slots, limits.reserve_slots)
        self._stops = Stops(context.bus, context.dead_letters, context.health, context.metrics)
        self._committer = Committer(self._assigned, attempts, limits.beat_seconds, self._commit)
        self._held = HeldLeases(leases, context.instance, limits, self._committer.forget_starts)
        self._peers = Peers(self._held.owner, context.instance, Sickness(find_fault), redact, own_programs)
        tasks = PoolTasks(
            handler=handler,
            context=context,
            limits=limits,
            assigned=self._assigned,
            lanes=self._lanes,
            attempts=attempts,
            committer=self._committer,
            stops=self._stops,
            peers=self._peers,
            redact=redact,
            produce=self._produce,
            on_end=self._use_free_slot,
        )
        self._starter = tasks.starter
        self._awaited = AwaitedLeases(leases, self._held.owner, limits, self._assigned, self._start_freed)
        self._rebalances = PoolRebalances(
            context=context,
            limits=limits,
            assignments=self._assigned,
            lanes=self._lanes,
            starter=self._starter,
            committer=self._committer,
            stops=self._stops,
            held=self._held,
            awaited=self._awaited,
        )
        self._grace_period = GracePeriod(
            lanes=self._lanes,
            limits=limits,
            hurry=hurry or asyncio.Event(),
            pause=pause,
            wind_down=wind_down,
            report_health=partial(self._report_health, progressed=True),
        )
        self._sharing = loans and Sharing(
            loans=loans,
            leases=leases,
            limits=limits,
            lanes=self._lanes,
            tasks=tasks,
            peers=self._peers,
            held=self._held,
            awaited=self._awaited,
        )
        self._helpers: list[asyncio.Task[None]] = []
        self._polled_at = 0.0
        self._trusted_from = 0.0

    async def run(self, stop: asyncio.Event) -> None:
        """Run until `stop` is set. Then leave the group, and give running tasks the grace period to end.

        Raises:
            BusError: the engine has to be restarted.
        """
        context = self._context
        async with AsyncExitStack() as stack:
            stack.push_async_callback(self._handler.close)
            self._producer = context.bus.producer(f"{context.group}.{context.instance}")
            stack.push_async_callback(self._producer.close)
            self._join()
            stack.push_async_callback(self._close_consumer)
            stack.push_async_callback(self._held.update)
            self._run_beside(stack, self._held.run())
            # An engine that is restarted in this process must not meet a task that has not ended yet.
            stack.push_async_callback(self._rebalances.cancel_all)
            stack.push_async_callback(self._starter.stop)
            self._run_beside(stack, self._awaited.run())
            self._run_beside(stack, self._committer.run())
            self._run_beside(stack, self._report_waiting())
            if self._sharing:
                self._run_beside(stack, self._sharing.run(partial(self._may_borrow, stop)))
                self._run_beside(stack, self._peers.sickness.run())
            await self._consume(stop)
            await self._finish()

    def _join(self) -> None:
        context = self._context
        # Agents keep working while the broker is down, and their results are kept.
        self._consumer = context.bus.consumer(
            context.group, [self._topic], self._rebalances, context.instance, outlasts_outages=True
        )

    async def _close_consumer(self) -> None:
        await self._consumer.close()

    async def _consume(self, stop: asyncio.Event) -> None:
        while not stop.is_set():
            with woken_by(stop, self._consumer):
                await self._iterate(lambda: stop.is_set() or self._peers.should_leave, self._consumer)
            if not stop.is_set():
                await self._stay_out(stop)

    async def _stay_out(self, stop: asyncio.Event) -> None:
        """Leave the group until this worker is well, or no other is. Its running tasks keep their leases."""
        instance = self._context.instance
        logger.error("%s is sick, and leaves its consumer group: %s", instance, self._peers.own_fault)
        await self._leave()
        await self._rebalances.lost([assignment.at for assignment in self._assigned.values()])
        self._metrics.lag.set(0)
        while self._peers.should_leave and not stop.is_set():
            self._check_helpers()
            self._report_health(progressed=True)
            await sleep_unless(stop, self._limits.idle_poll_seconds)
        if not stop.is_set():
            logger.warning("%s rejoins its consumer group", instance)
            self._join()

    def _may_borrow(self, stop: asyncio.Event) -> bool:
        """A worker that is cut off from the broker has free slots, but can finish no task."""
        return not (stop.is_set() or self._consumer.is_broker_down)

    async def _report_waiting(self) -> None:
        while True:
            await asyncio.sleep(self._limits.report_seconds)
            try:
                await self._handler.report_waiting(self._lanes.in_line())
            except OUTAGE_ERRORS as error:
                logger.debug("failed to report the waiting tasks, will retry: %s", error)

    def _run_beside(self, stack: AsyncExitStack, work: Coroutine[Any, Any, None]) -> None:
        """Run endless work until the stack unwinds. If it fails, the next iteration raises its error."""
        self._helpers.append(asyncio.create_task(work))
        stack.push_async_callback(_cancel, self._helpers[-1])

    async def _finish(self) -> None:
        """Leave the group first, so that other workers take the waiting tasks while the running ones end."""
        ends = asyncio.get_running_loop().time() + self._limits.grace_seconds
        await self._leave()
        await self._grace_period.wait(ends)

    async def _leave(self) -> None:
        try:
            try:
                await self._rebalances.give_back(list(self._assigned))
            finally:  # a consumer that stayed in the group would keep its partitions from everybody
                await self._consumer.close()
        except BusError as error:  # leased tasks need no consumer, and must not lose their grace period
            logger.warning("failed to leave the consumer group: %s", error)

    async def _produce(self, outputs: Sequence[Outgoing]) -> None:
        await self._producer.write(outputs)

    async def _commit(self, offsets: Mapping[TopicPartition, Committed]) -> None:
        await self._consumer.commit(offsets)

    async def _iterate(self, is_over: Callable[[], bool], consumer: Consumer) -> None:
        looked_at = 0.0
        clock = asyncio.get_running_loop().time
        self._polled_at = clock()
        while not is_over():
            self._check_helpers()
            records = await consumer.poll(self._limits.batch, self._poll_timeout(clock()))
            self._note_poll(clock())
            self._context.health.is_broker_down = consumer.is_broker_down
            was_idle = not len(self._lanes)
            self._take_in(records)
            if was_idle and _is_part_of_large_job(records):
                await self._gather_goals(consumer)
            self._lanes.unblock(clock())
            self._start()
            await self._pause_or_resume(consumer)
            if clock() - looked_at >= self._limits.look_seconds:
                looked_at = clock()
                await self._check_lag_and_skips(consumer)
            self._report_health(progressed=bool(records))

    async def _gather_goals(self, consumer: Consumer) -> None:
        """Wait a moment for the other goals of a large job, so that the first ones get the slots.

        Kafka delivers a partition at a time: of 200 goals, numbers 8, 20, 32 and 44 may arrive first.
        """
        clock = asyncio.get_running_loop().time
        ends = clock() + _GATHER_SECONDS
        while (left := ends - clock()) > 0:
            records = await consumer.poll(self._limits.batch, left)
            self._note_poll(clock())
            self._take_in(records)
        self._lanes.sort_by_ordinal()

    def _check_helpers(self) -> None:
        for helper in self._helpers:
            if helper.done():
                helper.result()
        self._starter.check()

    def _note_poll(self, now: float) -> None:
        """Note the end of a poll. After a long gap, the client needs a moment to notice lost partitions."""
        if now - self._polled_at > self._limits.stale_seconds:
            self._trusted_from = now + self._limits.trust_seconds
        self._polled_at = now

    def _poll_timeout(self, now: float) -> float:
        if not len(self._lanes):
            return self._limits.idle_poll_seconds
        if not self._lanes.waiting:
            return self._limits.running_poll_seconds
        unblocks_at = self._lanes.unblocks_at
        until = self._limits.poll_seconds if unblocks_at is None else max(0.0, unblocks_at - now)
        return min(until, self._limits.poll_seconds)

    def _take_in(self, records: Sequence[Record]) -> None:
        """Step 1: queue the records under their keys."""
        if records and self._sharing and not len(self._lanes):
            self._sharing.note_first_task()
        for record in records:
            assignment = self._assigned.get(record.partition)
            if assignment is None or assignment.is_ending or assignment.stopped_at is not None:
                continue
            if assignment.offsets.begin(record.offset):
                self._lanes.add(Delivery(record, assignment))
            else:
                self._committer.touch(record.partition)

    def _start(self) -> None:
        """Step 2: every free lane takes its next task, while there are slots. A process that was
        stopped for long may have lost its partitions, so it polls first."""
        now = asyncio.get_running_loop().time()
        if now - self._polled_at > self._limits.stale_seconds or now < self._trusted_from:
            return
        self._starter.start()

    def _start_freed(self) -> None:
        self._lanes.requeue()
        self._start()

    def _use_free_slot(self, ended: Delivery) -> None:
        self._start()
        if self._sharing:
            self._sharing.note_end(ended)
        # The loop resumes partitions, and starts the tasks that have to wait again.
        if ended.assignment.is_paused or ended.retries or ended.must_move:
            self._consumer.wakeup()

    async def _pause_or_resume(self, consumer: Consumer) -> None:
        """Pause partitions with too many unfinished records. Resume at half that: switching is costly."""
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

    async def _check_lag_and_skips(self, consumer: Consumer) -> None:
        self._metrics.lag.set(sum((await consumer.lag()).values()))
        await self._try_skips(consumer)

    def _report_health(self, *, progressed: bool) -> None:
        lanes = self._lanes
        self._metrics.show_agents(lanes.running, lanes.waiting - lanes.blocked, lanes.blocked)
        peers = self._peers
        self._metrics.show_sickness(is_sick=bool(peers.own_fault))
        self._context.health.sickness = (
            f"{peers.instance} is sick, and takes no tasks: {peers.own_fault}" if peers.should_leave else ""
        )
        # A model may take minutes: a task in flight has a deadline of its own.
        is_at_work = lanes.running > 0 or any(assignment.leased for assignment in self._assigned.values())
        self._context.health.note_iteration(progressed=progressed or is_at_work, behind=len(lanes) > 0)

    async def _try_skips(self, consumer: Consumer) -> None:
        for at, offset in (await self._stops.skipped()).items():
            assignment = self._assigned[at.partition]
            assignment.stopped_at = None
            assignment.offsets.read_again(offset)
            self._committer.touch(at.partition)
            await consumer.seek(at, offset + 1)


async def _cancel(task: asyncio.Task[None]) -> None:
    task.cancel()
    await asyncio.wait([task])
