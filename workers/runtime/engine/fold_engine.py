"""The fold engine: reads one topic, writes the records that follow from it, and stores the states in Redis.

The package's docstring explains its four steps, and the offsets M (in Redis) and N (committed to Kafka).
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import nullcontext, suppress

from codeconvoy.schemas.errors import Fenced, PartitionLost, Unavailable, Undecodable
from codeconvoy.workers.runtime.bus.protocol import (
    Committed,
    Consumer,
    Outgoing,
    Producer,
    Record,
    TopicPartition,
)
from codeconvoy.workers.runtime.bus.tracing import carried, context_in
from codeconvoy.workers.runtime.engine.context import EngineContext
from codeconvoy.workers.runtime.engine.fold_consumer import FoldConsumer, FoldLimits, Observer
from codeconvoy.workers.runtime.engine.fold_partition import Batch, Partition
from codeconvoy.workers.runtime.engine.fold_states import FoldStates
from codeconvoy.workers.runtime.engine.stopped_partitions import Stops
from codeconvoy.workers.runtime.engine.wakeup import woken_by
from codeconvoy.workers.runtime.store.partition_state import StateStore
from codeconvoy.workers.waiting.cancellation import run_together

logger = logging.getLogger(__name__)


class FoldEngine[S]:
    """The loop that runs a `FoldConsumer`: poll records, fold them, write the outputs, store the states."""

    def __init__(
        self,
        consumer: FoldConsumer[S],
        context: EngineContext,
        store: StateStore,
        limits: FoldLimits | None = None,
        observer: Observer[S] | None = None,
        write: Callable[[Producer, Sequence[Outgoing]], Awaitable[None]] | None = None,
        after_write: Callable[[Sequence[Outgoing]], None] | None = None,
    ) -> None:
        """`write` replaces the plain write of each batch's outputs. `after_write` is
        given them once the batch is stored, without those that were only sent again."""
        self._write_outputs = write or (lambda producer, outputs: producer.write(outputs))
        self._after_write = after_write
        self._declared = consumer
        self._context = context
        self._limits = limits or FoldLimits()
        self._metrics = context.metrics
        self._now = context.now
        self._commit_seconds = context.metrics.commit_seconds
        self._stops = Stops(context.bus, context.dead_letters, context.health, context.metrics)
        self._states = FoldStates(consumer, context, store, self._limits, observer)
        self._partitions = self._states.partitions
        self._marks = self._states.marks
        self._consumer: Consumer
        self._tick_at = 0.0
        self._active_at = 0.0
        self._disconnects = 0
        self._committed: Mapping[TopicPartition, Committed] = {}

    async def run(self, stop: asyncio.Event) -> None:
        """Run until `stop` is set. Leave the group at the end, whatever happened.

        Raises:
            BusError, Unavailable: a service is unavailable, or a state is lost. Restart the engine.
        """
        context = self._context
        producer = context.bus.producer(f"{context.group}.{context.instance}")
        consumer = context.bus.consumer(context.group, [self._declared.topic], self, context.instance)
        self._consumer = consumer
        try:
            with woken_by(stop, consumer):
                await self._iterate(stop, consumer, producer)
            await self._commit(consumer)
        finally:
            for number in self._partitions:
                self._states.forget(number)
            await consumer.close()
            await producer.close()
            await self._states.close()

    async def _iterate(self, stop: asyncio.Event, consumer: Consumer, producer: Producer) -> None:
        context = self._context
        limits = self._limits
        clock = asyncio.get_running_loop().time
        last_skip_check = 0.0
        while not stop.is_set():
            records = await consumer.poll(limits.batch, self._poll_seconds(clock()))
            context.health.is_broker_down = consumer.is_broker_down
            began = clock()
            batches = await self._fold(records)
            if began >= self._tick_at:
                self._tick_at = began + limits.tick_seconds
                await self._tick(consumer, batches)
            if began - last_skip_check >= limits.skip_check_seconds and self._stops:
                last_skip_check = began
                await self._try_skip(consumer, batches)
            with self._commit_seconds.time() if batches else nullcontext():
                await self._write(producer, batches)
            await self._states.archive()
            context.health.note_iteration(progressed=bool(batches), behind=bool(records))
            if batches:
                self._active_at = began
            if batches and len(records) < limits.batch:
                took = clock() - began
                await asyncio.sleep(max(0.0, min(limits.rest * took, limits.beat_seconds - took)))

    def _poll_seconds(self, now: float) -> float:
        limits = self._limits
        if self._stops or now - self._active_at < limits.idle_seconds:
            return limits.poll_seconds
        poll_ends = self._now() + round(1000 * limits.idle_seconds)
        if any(partition.has_work_before(poll_ends) for partition in self._partitions.values()):
            return limits.poll_seconds
        return max(limits.poll_seconds, limits.idle_seconds)

    # The rebalance listener -------------------------------------------------------------------

    async def assigned(
        self, committed: Mapping[TopicPartition, Committed | None]
    ) -> Mapping[TopicPartition, int]:
        """Take over newly assigned partitions, and resume each at the offset that is stored in Redis.

        If Kafka's committed offset is higher, the records up to it are folded only to rebuild the states:
        their outputs were written already.
        """
        starts = await self._states.take(committed)
        self._metrics.rebalances.inc()
        # Readers wait for the tick that marks these partitions as live.
        self._tick_at = asyncio.get_running_loop().time()
        self._active_at = self._tick_at
        self._consumer.wakeup()
        return starts

    async def revoked(self, partitions: Sequence[TopicPartition]) -> None:
        """Drop revoked partitions from memory. Their states are in Redis already, so nothing is stored."""
        for at in partitions:
            self._states.forget(at.partition)
            self._partitions.pop(at.partition, None)
            self._stops.forget(at)
        self._metrics.rebalances.inc()

    async def lost(self, partitions: Sequence[TopicPartition]) -> None:
        await self.revoked(partitions)

    # Step 2: fold -----------------------------------------------------------------------------

    async def _fold(self, records: Sequence[Record]) -> dict[int, Batch[S]]:
        """Fold the records of each partition in order."""
        mine: dict[int, list[Record]] = {}
        for record in records:
            partition = self._partitions.get(record.partition)
            if partition is None or partition.stopped_at is not None:
                continue
            if record.offset >= partition.position:
                mine.setdefault(record.partition, []).append(record)
            elif partition.is_replaced(record):
                # The broker had lost the last records, and has new ones at their offsets by now.
                await self._states.discard(record.partition)
                raise PartitionLost(
                    f"{partition.at}: offset {record.offset} holds a different record than before"
                )
        wanted: dict[int, dict[str, list[Record]]] = {number: {} for number in mine}
        for number, some in mine.items():
            for record in some:
                if not self._marks.hidden.covers(record):
                    wanted[number].setdefault(record.key, []).append(record)
        await run_together(
            self._states.load(self._partitions[number], keys) for number, keys in wanted.items()
        )
        batches = {number: self._fold_partition(self._partitions[number], mine[number]) for number in mine}
        return {
            number: batch
            for number, batch in batches.items()
            if batch.position > self._partitions[number].position
        }

    def _fold_partition(self, partition: Partition, records: Sequence[Record]) -> Batch[S]:
        batch = Batch[S](partition.position)
        for record in records:
            if record.offset < batch.position:
                continue
            try:
                self._step(partition, batch, record)
            except Undecodable as undecodable:
                if not undecodable.is_garbage:
                    # Skipping a record that others may be able to read would make replicas differ.
                    partition.stopped_at = record.offset
                    self._stops.add(partition.at, record.offset, undecodable)
                    break
                if record.offset >= partition.live_from:
                    letter = self._context.garbage(record, undecodable)
                    batch.outputs.extend(carried([letter], context_in(record.headers)))
            batch.position = record.offset + 1
            batch.last = record
        if batch.position >= partition.live_from:
            for key, state in batch.states.items():
                self._report_wait(partition, key, state, batch)
        return batch

    def _step(self, partition: Partition, batch: Batch[S], record: Record) -> None:
        key = record.key
        if self._marks.hidden.covers(record):
            batch.forgotten.add(key)
            return
        now = self._now()
        before = batch.states[key] if key in batch.states else self._states.loaded(partition, key)
        is_live = record.offset >= partition.live_from
        resend = 1000 * self._limits.resend_seconds
        is_recent = resend > 0 and record.timestamp > now - resend
        if (is_live or is_recent) and record.headers:
            # What is written because of a record belongs to the record's trace.
            with self._context.tracing.within(record.headers):
                state, outputs = self._declared.step(before, record, now)
            outputs = carried(outputs, context_in(record.headers))
        else:
            state, outputs = self._declared.step(before, record, now)
        outputs = self._marks.muted.remaining(record, outputs)
        batch.before.setdefault(key, before)
        batch.states[key] = state
        batch.offsets.setdefault(key, []).append(record.offset)
        if key in partition.reported and self._declared.wait(state) != partition.reported[key][0]:
            del partition.reported[key]  # its fact has come back: the next wait may be until the same time
        if is_live:
            batch.outputs.extend(outputs)
            if logger.isEnabledFor(logging.DEBUG):
                for line in self._declared.explain(before, record):
                    logger.debug("%r", line)  # quoted, so that a path can't begin another line
        elif is_recent:
            batch.again.extend(outputs)

    def _report_wait(self, partition: Partition, key: str, state: S, batch: Batch[S]) -> None:
        """Report a wait that has run out; the fact counts when it is folded."""
        when = self._declared.wait(state)
        now = self._now()
        if when is not None and when <= now and self._is_unreported(partition, key, when):
            partition.reported[key] = when, asyncio.get_running_loop().time()
            batch.outputs.extend(self._declared.due(key, state, now))

    def _is_unreported(self, partition: Partition, key: str, when: int) -> bool:
        since = asyncio.get_running_loop().time() - self._limits.report_again_seconds
        return not partition.is_reported(key, when, since)

    # Steps 3 and 4: write and store -----------------------------------------------------------

    async def _write(self, producer: Producer, batches: Mapping[int, Batch[S]]) -> None:
        outputs = [output for batch in batches.values() for output in (*batch.again, *batch.outputs)]
        if outputs:
            await self._write_outputs(producer, outputs)
        await self._states.store(batches)
        if self._after_write is not None:
            for batch in batches.values():
                self._after_write(batch.outputs)

    async def _commit(self, consumer: Consumer) -> None:
        """Commit the stored offsets to the consumer group. After a failure, the next commit catches up."""
        live = {
            partition.at: Committed(partition.position)
            for partition in self._partitions.values()
            if partition.is_marked or partition.position > partition.live_from
        }
        if not live:  # a member that has lost its broker would wait for the confirmation of nothing
            self._committed = live
        elif live != self._committed:
            with suppress(Fenced, Unavailable):
                await consumer.commit(live)
                self._committed = live

    # Once a second ----------------------------------------------------------------------------

    async def _tick(self, consumer: Consumer, batches: dict[int, Batch[S]]) -> None:
        """Do the work that no record triggers: checks, expired waits, repeated outputs and the commit."""
        await self._states.check_idle(batches)
        is_reconnected = consumer.disconnects != self._disconnects
        self._disconnects = consumer.disconnects
        if is_reconnected:
            await self._states.update_ends()
        positions = await consumer.positions()
        for number, partition in self._partitions.items():
            if is_reconnected:
                partition.resend = partition.recent.fields
            batch = batches.get(number) or Batch(partition.position)
            if number not in batches and partition.stopped_at is None:
                # Past offsets without a record: readers wait until M is at the end of the log.
                batch.position = max(batch.position, positions.get(partition.at, 0))
            if partition.position >= partition.live_from:
                await self._report_waits(partition, batch)
                await self._send_again(partition, batch)
                await self._states.show_waiting(partition)
            # Readers can't tell an empty log from a state that was lost, unless this is marked.
            is_new = partition.needs_mark(batch.position)
            has_moved = batch.outputs or batch.again or batch.position > partition.position
            if is_new or has_moved or partition.recent.has_expired(self._now()):
                batches[number] = batch
        await self._commit(consumer)
        self._metrics.lag.set(sum((await consumer.lag()).values()))

    async def _report_waits(self, partition: Partition, batch: Batch[S]) -> None:
        now = self._now()
        late = [
            key
            for key, when in partition.due.items()
            if when <= now and key not in batch.states and self._is_unreported(partition, key, when)
        ]
        if late:
            await self._states.load(partition, dict.fromkeys(late, ()))
        for key in late:
            self._report_wait(partition, key, self._states.loaded(partition, key), batch)

    async def _send_again(self, partition: Partition, batch: Batch[S]) -> None:
        """Write the outputs of the last minute again.

        After an assignment, these are the previous owner's. After the loss of a broker they are all outputs,
        since it may have lost acknowledged records, and no consumer requests an event again.
        """
        if partition.resend:
            fields = partition.resend
            partition.resend = ()
            stored = await self._states.read(partition, fields)
            batch.again += partition.recent.outputs(stored, self._now())

    async def _try_skip(self, consumer: Consumer, batches: dict[int, Batch[S]]) -> None:
        """Resume after a record that an operator has skipped for all replicas, by a mark on the log."""
        for at, offset in (await self._stops.skipped()).items():
            partition = self._partitions[at.partition]
            partition.stopped_at = None
            batch = batches.setdefault(at.partition, Batch(partition.position))
            batch.position = offset + 1
            await consumer.seek(at, offset + 1)
        for partition in self._partitions.values():
            if partition.at in self._stops.unskipped and partition.position >= partition.live_from:
                # Nobody has skipped the record, so readers have seen nothing after it, and need not wait.
                partition.end = min(partition.end, partition.position)
