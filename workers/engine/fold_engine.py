"""The fold engine: reads one topic, writes outputs, and stores the state in Redis.

Projector, detector and orchestrator are this loop around a pure step. For each batch:

    1. poll
    2. fold: load the states that are missing, step each record, collect the outputs
    3. write the outputs, and wait until all are acknowledged
    4. store the states and the next offset M in Redis, in one request; each partition's as a whole

Whoever crashes before step 4 has stored nothing, so the batch is folded again from the same states. That
gives the same outputs, with the same ids, and readers drop repeated ones. A process that was replaced and
does not know it repeats what its successor writes; its states are refused.

Once a second M is committed to the consumer group as N. If Redis is lost, everything is folded anew, up to N
without outputs.
"""

import asyncio
import logging
import uuid
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import nullcontext, suppress
from functools import partial
from typing import Generic, TypeVar

import msgspec

from codeconvoy.schemas.errors import Fenced, PartitionLost, TornState, Unavailable, Undecodable
from codeconvoy.workers.bus.protocol import Committed, Consumer, Outgoing, Producer, Record, TopicPartition
from codeconvoy.workers.bus.tracing import carried, context_in
from codeconvoy.workers.engine.context import EngineContext
from codeconvoy.workers.engine.fold_consumer import FoldConsumer, FoldLimits, Observer, Wanted
from codeconvoy.workers.engine.fold_partition import LAST, Batch, Partition
from codeconvoy.workers.engine.recent_outputs import RecentOutputs
from codeconvoy.workers.engine.start_offsets import readable, watermarks
from codeconvoy.workers.engine.state_cache import Kept
from codeconvoy.workers.engine.stopped_partitions import Stops
from codeconvoy.workers.engine.wakeup import woken_by
from codeconvoy.workers.store.partition_state import LIVE, StateStore, Write
from codeconvoy.workers.store.reads import in_parts

S = TypeVar("S")

logger = logging.getLogger(__name__)


class FoldEngine(Generic[S]):
    """One consumer of one topic, as a loop."""

    def __init__(
        self,
        consumer: FoldConsumer[S],
        context: EngineContext,
        store: StateStore,
        limits: FoldLimits | None = None,
        observer: Observer[S] | None = None,
        before_write: Callable[[Sequence[Outgoing]], Awaitable[None]] | None = None,
    ) -> None:
        """`before_write` is given the outputs of each batch, and may create their topics."""
        self._before_write = before_write
        self._what, self._context, self._store = consumer, context, store
        self._limits, self._observer = limits or FoldLimits(), observer
        self._metrics, self._now = context.metrics, context.now
        self._commit_seconds = context.metrics.commit_seconds
        self._stops = Stops(context.bus, context.dead_letters, context.health, context.metrics)
        self._owner = f"{context.instance}/{uuid.uuid4().hex[:12]}"
        self._partitions: dict[int, Partition] = {}
        self._states = Kept[S](self._limits.states, self._limits.state_bytes, consumer.weigh)
        self._consumer: Consumer
        self._tick_at = self._active_at = 0.0
        self._disconnects = 0
        self._committed: Mapping[TopicPartition, Committed] = {}

    async def run(self, stop: asyncio.Event) -> None:
        """Turn until told to stop. Leaves the group at the end, whatever happened.

        Raises:
            BusError, Unavailable: the process must start anew: a service is away, or a state is lost.
        """
        context = self._context
        producer = context.bus.producer(f"{context.group}.{context.instance}")
        consumer = self._consumer = context.bus.consumer(
            context.group, [self._what.topic], self, context.instance
        )
        try:
            with woken_by(stop, consumer):
                await self._turn(stop, consumer, producer)
            await self._commit(consumer)
        finally:
            for number in self._partitions:
                self._forget(number)
            await consumer.close()
            await producer.close()

    async def _turn(self, stop: asyncio.Event, consumer: Consumer, producer: Producer) -> None:
        context, limits = self._context, self._limits
        clock, last_skip_check = asyncio.get_running_loop().time, 0.0
        while not stop.is_set():
            records = await consumer.poll(limits.batch, self._poll_seconds(clock()))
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
            context.health.turned(progressed=bool(batches), behind=bool(records))
            if batches:
                self._active_at = began
            if batches and len(records) < limits.batch:
                took = clock() - began
                await asyncio.sleep(max(0.0, min(limits.rest * took, limits.beat_seconds - took)))

    def _poll_seconds(self, now: float) -> float:
        """How long the next poll may wait for a record."""
        limits = self._limits
        is_waiting = self._stops or any(partition.due for partition in self._partitions.values())
        if is_waiting or now - self._active_at < limits.idle_seconds:
            return limits.poll_seconds
        return max(limits.poll_seconds, limits.idle_seconds)

    # The rebalance listener -------------------------------------------------------------------

    async def assigned(
        self, committed: Mapping[TopicPartition, Committed | None]
    ) -> Mapping[TopicPartition, int]:
        """Take the partitions at M; what lies between M and N is folded without outputs."""
        starts = {at: await self._store.take(at.partition, self._owner) for at in committed}
        limits = await watermarks(self._context.bus, committed)  # later: the last owner might be ahead
        for at, offsets in committed.items():
            position, (_, end) = starts[at], limits[at]
            if position > end:
                logger.warning(
                    "%s/%s: the broker has lost offsets %s to %s", at.topic, at.partition, end, position
                )
                # The state holds what is on no log any more: it is folded anew.
                await self._store.discard(at.partition, self._owner)
                starts[at] = position = await self._store.take(at.partition, self._owner)
            live_from = max(min(offsets.offset, end) if offsets else 0, position)
            partition = Partition(at, position, live_from, RecentOutputs(self._limits.resend_seconds))
            async for name, value in self._store.scan(at.partition, "!"):
                partition.take_over(name, value)
            if partition.last is not None and partition.last[0] >= limits[at][0]:
                starts[at] = partition.last[0]  # read again, to see that it is still the same
            self._forget(at.partition)
            self._partitions[at.partition] = partition
            logger.info("assigned %s/%s from %s, live at %s", at.topic, at.partition, position, live_from)
        self._metrics.rebalances.inc()
        # Readers wait for the tick that marks these partitions as live.
        self._tick_at = self._active_at = asyncio.get_running_loop().time()
        self._consumer.wakeup()
        return readable(starts, limits)

    async def revoked(self, partitions: Sequence[TopicPartition]) -> None:
        """Each turn stores what it has folded, so there is nothing left to store."""
        for at in partitions:
            self._forget(at.partition)
            self._partitions.pop(at.partition, None)
            self._stops.forget(at)
        self._metrics.rebalances.inc()

    async def lost(self, partitions: Sequence[TopicPartition]) -> None:
        """The same."""
        await self.revoked(partitions)

    def _forget(self, number: int) -> None:
        """Keep nothing in memory of a partition's states."""
        self._states.forget(number)
        if self._observer is not None:
            self._observer.revoked(number)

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
                await self._store.discard(record.partition, self._owner)
                raise PartitionLost(
                    f"{partition.at}: offset {record.offset} holds another record than before"
                )
        wanted: dict[int, dict[str, list[Record]]] = {number: {} for number in mine}
        for number, some in mine.items():
            for record in some:
                wanted[number].setdefault(record.key, []).append(record)
        await asyncio.gather(*(self._load(self._partitions[number], keys) for number, keys in wanted.items()))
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
            batch.position, batch.last = record.offset + 1, record
        if batch.position >= partition.live_from:
            for key, state in batch.states.items():
                self._report_wait(partition, key, state, batch)
        return batch

    def _step(self, partition: Partition, batch: Batch[S], record: Record) -> None:
        key, now = record.key, self._now()
        before = batch.states[key] if key in batch.states else self._states[partition.at.partition, key]
        is_live = record.offset >= partition.live_from
        resend = 1000 * self._limits.resend_seconds
        is_recent = resend > 0 and record.timestamp > now - resend
        if (is_live or is_recent) and record.headers:
            # What is written because of a record belongs to the record's trace.
            with self._context.tracing.within(record.headers):
                state, outputs = self._what.step(before, record, now)
            outputs = carried(outputs, context_in(record.headers))
        else:
            state, outputs = self._what.step(before, record, now)
        batch.before.setdefault(key, before)
        batch.states[key] = state
        batch.records += 1
        if key in partition.reported and self._what.wait(state) != partition.reported[key][0]:
            del partition.reported[key]  # its fact has come back: the next wait may be until the same time
        if is_live:
            batch.outputs.extend(outputs)
        elif is_recent:
            batch.again.extend(outputs)

    async def _load(self, partition: Partition, records: Mapping[str, Sequence[Record]]) -> None:
        """Have in memory what these records need, by key."""
        number = partition.at.partition
        wanted = {key: Wanted(self._states.get((number, key)), some) for key, some in records.items()}
        try:
            states = await self._what.load(wanted, in_parts(partial(self._read, partition)))
        except (TornState, msgspec.DecodeError) as damage:
            # The log has it all: what is stored is given up, and folded anew from there.
            await self._store.discard(number, self._owner)
            raise PartitionLost(f"partition {number}: {damage}") from damage
        for key, state in states.items():
            self._states[number, key] = state

    async def _read(self, partition: Partition, fields: Sequence[str]) -> Sequence[bytes | None]:
        """Read stored fields, and see that they are this process's own."""
        loaded = await self._store.load(partition.at.partition, fields)
        if (loaded.offset, loaded.owner) != (partition.position, self._owner):
            raise PartitionLost(
                f"{partition.at}: the state is at {loaded.offset} of {loaded.owner!r}, "
                f"this process is at {partition.position}"
            )
        return loaded.fields

    def _report_wait(self, partition: Partition, key: str, state: S, batch: Batch[S]) -> None:
        """Report a wait that has run out; the fact counts when it is folded."""
        when, now = self._what.wait(state), self._now()
        if when is not None and when <= now and self._is_unreported(partition, key, when):
            partition.reported[key] = when, asyncio.get_running_loop().time()
            batch.outputs.extend(self._what.due(key, state, now))

    def _is_unreported(self, partition: Partition, key: str, when: int) -> bool:
        since = asyncio.get_running_loop().time() - self._limits.report_again_seconds
        return not partition.is_reported(key, when, since)

    # Steps 3 and 4: write and store -----------------------------------------------------------

    async def _write(self, producer: Producer, batches: Mapping[int, Batch[S]]) -> None:
        outputs = [output for batch in batches.values() for output in (*batch.again, *batch.outputs)]
        if outputs:
            if self._before_write is not None:
                await self._before_write(outputs)
            await producer.write(outputs)
        writes = [
            Write(number, self._partitions[number].position, batch.position, self._changes(number, batch))
            for number, batch in batches.items()
        ]
        if writes:
            await self._store.commit(self._owner, writes)
        changed: dict[int, dict[str, tuple[S | None, S]]] = {}
        for number, batch in batches.items():
            partition = self._partitions[number]
            if partition.position >= partition.live_from:
                changed[number] = {key: (batch.before[key], state) for key, state in batch.states.items()}
            partition.position = batch.position
            partition.is_marked = batch.position >= partition.live_from
            for key, state in batch.states.items():
                self._states[number, key] = state
            self._metrics.records.inc(batch.records)
        self._states.shrink()
        if self._observer is not None and changed:
            await self._observer.stored(changed)

    def _changes(self, number: int, batch: Batch[S]) -> Mapping[str, bytes | None]:
        """The stored fields that a batch changes."""
        partition = self._partitions[number]
        changes: dict[str, bytes | None] = {}
        for key, state in batch.states.items():
            changes.update(self._what.dump(key, batch.before[key], state))
            changes.update(partition.note_wait(key, self._what.wait(state)))
        if batch.position >= partition.live_from and not partition.is_marked:
            changes[LIVE] = b"1"
        if batch.last is not None:
            changes[LAST] = f"{batch.last.offset}:{batch.last.timestamp}".encode()
        changes.update(partition.recent.add(batch.outputs, self._now()))
        return changes

    async def _commit(self, consumer: Consumer) -> None:
        """Commit N. If that fails, the next one does it."""
        live = {one.at: Committed(one.position) for one in self._partitions.values() if one.is_marked}
        if live != self._committed:
            with suppress(Fenced, Unavailable):
                await consumer.commit(live)
                self._committed = live

    # Once a second ----------------------------------------------------------------------------

    async def _tick(self, consumer: Consumer, batches: dict[int, Batch[S]]) -> None:
        """See to what no record brings about."""
        await asyncio.gather(
            *(self._check_state(one) for number, one in self._partitions.items() if number not in batches)
        )
        is_reconnected = consumer.disconnects != self._disconnects
        self._disconnects = consumer.disconnects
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
                await self._show_waiting(partition)
            # Readers can't tell an empty log from a state that was lost, unless this is marked.
            is_new = batch.position >= partition.live_from and not partition.is_marked
            if is_new or batch.outputs or batch.again or batch.position > partition.position:
                batches[number] = batch
        await self._commit(consumer)
        self._metrics.lag.set(sum((await consumer.lag()).values()))

    async def _check_state(self, partition: Partition) -> None:
        """See that the state of an idle partition is still there: nobody else would notice that it was lost,
        and readers would wait for ever."""
        (mark,) = await self._read(partition, (LIVE,))
        if partition.is_marked and mark is None:  # it came back from a snapshot of an earlier moment
            raise PartitionLost(f"{partition.at}: its state is not live any more")

    async def _report_waits(self, partition: Partition, batch: Batch[S]) -> None:
        """Report waits that have run out, of states that no record of this turn was about."""
        now, number = self._now(), partition.at.partition
        late = [
            key
            for key, when in partition.due.items()
            if when <= now and key not in batch.states and self._is_unreported(partition, key, when)
        ]
        if late:
            await self._load(partition, dict.fromkeys(late, ()))
        for key in late:
            self._report_wait(partition, key, self._states[number, key], batch)

    async def _send_again(self, partition: Partition, batch: Batch[S]) -> None:
        """Write the outputs of the last minute again: those of the last owner after an assignment, all if a
        broker was lost. It may have lost what it had acknowledged, and nobody asks again for an event."""
        if partition.resend:
            fields, partition.resend = partition.resend, ()
            stored = await self._read(partition, fields)
            batch.again += partition.recent.outputs(stored, self._now())

    async def _show_waiting(self, partition: Partition) -> None:
        """Give the observer the states that were waiting when the partition went live, some at a time. It
        would not know of them before something happens to them."""
        if self._observer is None:
            return
        if partition.unobserved is None:
            partition.unobserved = tuple(partition.due)
        number, count = partition.at.partition, self._limits.observed_at_once
        keys, partition.unobserved = partition.unobserved[:count], partition.unobserved[count:]
        if keys:
            await self._load(partition, dict.fromkeys(keys, ()))
            await self._observer.stored({number: {key: (None, self._states[number, key]) for key in keys}})

    async def _try_skip(self, consumer: Consumer, batches: dict[int, Batch[S]]) -> None:
        """Go on behind a record that an operator has skipped for all replicas, on the log."""
        for at, offset in (await self._stops.skipped()).items():
            partition = self._partitions[at.partition]
            partition.stopped_at = None
            batch = batches.setdefault(at.partition, Batch(partition.position))
            batch.position = offset + 1
            await consumer.seek(at, offset + 1)
