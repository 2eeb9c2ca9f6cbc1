"""Loads the states of a fold engine from Redis, caches them in memory, and stores their changes."""

import asyncio
import logging
import uuid
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from contextlib import asynccontextmanager
from functools import partial

import msgspec

from codeconvoy.schemas.errors import PartitionLost, TornState, Unavailable
from codeconvoy.workers.runtime.bus.forgotten import ForgetMarks
from codeconvoy.workers.runtime.bus.protocol import Committed, Reader, Record, TopicPartition
from codeconvoy.workers.runtime.bus.ranges import read_range
from codeconvoy.workers.runtime.engine.archive import ArchivingFold
from codeconvoy.workers.runtime.engine.archiver import Archiver
from codeconvoy.workers.runtime.engine.context import EngineContext
from codeconvoy.workers.runtime.engine.fold_consumer import FoldConsumer, FoldLimits, Observer, Silent, Wanted
from codeconvoy.workers.runtime.engine.fold_partition import LAST, Batch, Partition
from codeconvoy.workers.runtime.engine.recent_outputs import RecentOutputs
from codeconvoy.workers.runtime.engine.start_offsets import readable, watermarks
from codeconvoy.workers.runtime.engine.state_cache import StateCache
from codeconvoy.workers.runtime.store.partition_state import LIVE, StateStore, Write
from codeconvoy.workers.runtime.store.reads import in_parts

logger = logging.getLogger(__name__)


class FoldStates[S]:
    """The partitions that one fold engine owns, with their states in Redis and a cache of those in memory."""

    def __init__(
        self,
        fold: FoldConsumer[S],
        context: EngineContext,
        store: StateStore,
        limits: FoldLimits,
        observer: Observer[S] | None,
    ) -> None:
        self._fold = fold
        self._context = context
        self._store = store
        self._limits = limits
        self._observer = observer
        self._owner = f"{context.instance}/{uuid.uuid4().hex[:12]}"
        self._cache = StateCache[S](limits.states, limits.state_bytes, fold.weigh)
        self.partitions: dict[int, Partition] = {}
        self.marks = ForgetMarks(context.dead_letters)
        fold.note_marks(self.marks)
        self._reader: Reader | None = None
        self._reading = asyncio.Lock()

    async def take(
        self, committed: Mapping[TopicPartition, Committed | None]
    ) -> Mapping[TopicPartition, int]:
        """Make this process the owner of partitions in Redis, and return the Kafka offsets to read from.

        Reading resumes at the offset that is stored with the states, whatever Kafka's committed offset is.
        """
        starts = {at: await self._store.take(at.partition, self._owner) for at in committed}
        # Only now: the last owner might be ahead, and `convoy forget` takes partitions after it has marked.
        limits = await watermarks(self._context.bus, [*committed, self.marks.at])
        await self.marks.read_up_to(limits[self.marks.at][1], self._read_log)
        for at, offsets in committed.items():
            position = starts[at]
            (_, end) = limits[at]
            if position > end:
                logger.warning(
                    "%s/%s: the broker has lost offsets %s to %s", at.topic, at.partition, end, position
                )
                # The state holds records that are on no log any more, so it is folded again.
                await self.discard(at.partition)
                position = await self._store.take(at.partition, self._owner)
                starts[at] = position
            live_from = max(min(offsets.offset, end) if offsets else 0, position)
            partition = Partition(at, position, live_from, RecentOutputs(self._limits.resend_seconds), end)
            await self._take_over(partition)
            if partition.last is not None and partition.last[0] >= limits[at][0]:
                starts[at] = partition.last[0]  # read again, to check that it is still the same
            self.forget(at.partition)
            self.partitions[at.partition] = partition
            logger.info("assigned %s/%s from %s, live at %s", at.topic, at.partition, position, live_from)
        return readable(starts, limits)

    async def _take_over(self, partition: Partition) -> None:
        """Read the engine's own fields, as the last owner has left them."""
        number = partition.at.partition
        if isinstance(self._fold, ArchivingFold):
            partition.archiver = Archiver(self._fold, self._store, number, self._read_log)
        elif isinstance(self._fold, Silent):  # its hash grows with history, and has no waits or outputs
            if (last := (await self._store.load(number, [LAST])).fields[0]) is not None:
                partition.take_over(LAST, last)
            return
        async with self._discarding_damage(number):
            async for name, value in self._store.scan(number, "!"):
                partition.take_over(name, value)

    async def _read_log(self, at: TopicPartition, start: int, end: int) -> AsyncIterator[Record]:
        async with self._reading:
            self._reader = self._reader or self._context.bus.reader()
            async for record in read_range(self._reader, at, start, end):
                yield record

    async def close(self) -> None:
        if self._reader is not None:
            await self._reader.close()

    @asynccontextmanager
    async def _discarding_damage(self, number: int) -> AsyncIterator[None]:
        try:
            yield
        except (TornState, msgspec.DecodeError) as damage:
            await self.discard(number)
            raise PartitionLost(f"partition {number}: {damage}") from damage

    async def update_ends(self) -> None:
        """Ask Kafka again for the end offsets of the partitions that are still catching up.

        A broker that has crashed may have lost its last records. Readers would otherwise wait for them for
        ever.
        """
        if behind := [
            partition
            for partition in self.partitions.values()
            if not partition.is_marked and partition.position < partition.end
        ]:
            limits = await watermarks(self._context.bus, [partition.at for partition in behind])
            for lagging in behind:
                lagging.end = min(lagging.end, limits[lagging.at][1])
                lagging.live_from = min(lagging.live_from, lagging.end)

    def forget(self, number: int) -> None:
        self._cache.forget(number)
        if self._observer is not None:
            self._observer.revoked(number)

    async def discard(self, number: int) -> None:
        """Delete the stored states of a partition, so that its log is folded again."""
        await self._store.discard(number, self._owner)

    def loaded(self, partition: Partition, key: str) -> S:
        """Return a key's state from the cache. `load` must have been called for it since the last `store`."""
        return self._cache[partition.at.partition, key]

    async def load(self, partition: Partition, records: Mapping[str, Sequence[Record]]) -> None:
        """Load the states that these records need, by key.

        Raises:
            PartitionLost: the stored states are damaged, or another process has taken them.
        """
        number = partition.at.partition
        if self._fold.starts_jobs:
            await self._check_not_pruning(partition)
        wanted = {key: Wanted(self._cache.get((number, key)), some) for key, some in records.items()}
        read = in_parts(partial(self.read, partition))
        async with self._discarding_damage(number):
            if partition.archiver is not None:
                read = await partition.archiver.restore(records, read)
            states = await self._fold.load(wanted, read)
        for key, state in states.items():
            self._cache[number, key] = state

    async def _check_not_pruning(self, partition: Partition) -> None:
        await self.read(partition, (LIVE,))  # `convoy prune` takes the partitions once it has opened a run
        if self.marks.open_runs:
            limits = await watermarks(self._context.bus, [self.marks.at])
            await self.marks.read_up_to(limits[self.marks.at][1], self._read_log)
        if self.marks.open_runs:
            raise Unavailable(
                self._fold.name, "`convoy prune` is erasing old work", "Jobs continue when it has finished"
            )

    async def read(self, partition: Partition, fields: Sequence[str]) -> Sequence[bytes | None]:
        """Read a partition's fields from Redis. Raise `PartitionLost` if its owner or offset has changed."""
        loaded = await self._store.load(partition.at.partition, fields)
        if (loaded.offset, loaded.owner) != (partition.position, self._owner):
            raise PartitionLost(
                f"{partition.at}: the state is at {loaded.offset} of {loaded.owner!r}, "
                f"this process is at {partition.position}"
            )
        return loaded.fields

    async def check_idle(self, busy: Collection[int]) -> None:
        """Check that Redis still has the states of all partitions not in `busy`, or raise `PartitionLost`.

        No write would reveal the loss of an idle partition, and its readers would wait for ever.
        """
        await asyncio.gather(
            *(self._check(partition) for number, partition in self.partitions.items() if number not in busy)
        )

    async def _check(self, partition: Partition) -> None:
        (mark,) = await self.read(partition, (LIVE,))
        if partition.is_marked and mark is None:  # Redis came back from a snapshot of an earlier moment
            raise PartitionLost(f"{partition.at}: its state is no longer live")

    async def store(self, batches: Mapping[int, Batch[S]]) -> None:
        """Store the states and the next offsets in one request, and then give the changes to the observer."""
        writes = [
            Write(number, self.partitions[number].position, batch.position, self._changes(number, batch))
            for number, batch in batches.items()
        ]
        if writes:
            await self._store.commit(self._owner, writes)
        changed: dict[int, dict[str, tuple[S | None, S]]] = {}
        for number, batch in batches.items():
            partition = self.partitions[number]
            if partition.position >= partition.live_from:
                changed[number] = {key: (batch.before[key], state) for key, state in batch.states.items()}
            partition.position = batch.position
            partition.is_marked |= partition.needs_mark(batch.position)
            for key, state in batch.states.items():
                self._cache[number, key] = state
            self._context.metrics.records.inc(sum(map(len, batch.offsets.values())))
        self._cache.shrink()
        if self._observer is not None and changed:
            await self._observer.stored(changed)

    def _changes(self, number: int, batch: Batch[S]) -> Mapping[str, bytes | None]:
        partition = self.partitions[number]
        changes = partition.archiver.note_batch(batch.offsets) if partition.archiver else {}
        for key, state in batch.states.items():
            changes.update(self._fold.dump(key, batch.before[key], state))
            changes.update(partition.note_wait(key, self._fold.wait(state)))
        if partition.position == 0:
            changes.update(self._fold.dump_marks(self.marks.hidden, number))
        for key in batch.forgotten:
            changes.update(self._fold.dump_forgotten(key, self.marks.hidden.ends_of(self._fold.topic, key)))
        if partition.needs_mark(batch.position):
            changes[LIVE] = b"1"
        if batch.last is not None:
            changes[LAST] = f"{batch.last.offset}:{batch.last.timestamp}".encode()
        changes.update(partition.recent.add(batch.outputs, self._context.now()))
        return changes

    async def archive(self) -> None:
        """Remove idle states from Redis (see `archiver`), in each partition in which that is due.

        A partition that readers use does one step per call. One that is still catching up does all steps.
        """
        now = asyncio.get_running_loop().time()
        for number, partition in self.partitions.items():
            archiver = partition.archiver
            is_overdue = now - partition.swept_at >= self._limits.sweep_seconds
            if archiver and partition.sweep is None and archiver.needs_sweep(is_overdue=is_overdue):
                partition.sweep = archiver.sweep(partition.due)
                partition.swept_at = now
            while partition.sweep is not None:
                async with self._discarding_damage(number):
                    step = await anext(partition.sweep, None)
                if step is None:
                    partition.sweep = None
                    break
                keys, changes = step
                await self._store.commit(
                    self._owner, [Write(number, partition.position, partition.position, changes)]
                )
                for key in keys:
                    self._cache.pop((number, key), None)
                if partition.is_marked:
                    break

    async def show_waiting(self, partition: Partition) -> None:
        """Pass the observer the next few states that already had a deadline when the partition had caught up.

        The observer would otherwise not learn of these states until they change.
        """
        if self._observer is None:
            return
        if partition.unobserved is None:
            partition.unobserved = tuple(partition.due)
        number = partition.at.partition
        count = self._limits.observed_at_once
        keys = partition.unobserved[:count]
        partition.unobserved = partition.unobserved[count:]
        if keys:
            await self.load(partition, dict.fromkeys(keys, ()))
            await self._observer.stored({number: {key: (None, self._cache[number, key]) for key in keys}})
