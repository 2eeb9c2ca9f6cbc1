"""Folds a partition of a log again, as the fold engines do: for audits and rebuilds."""

import uuid
from collections.abc import Callable, Container, Sequence

from codeconvoy.orchestrator.fleet.log_reader import LogReader
from codeconvoy.schemas.errors import Unavailable, Undecodable
from codeconvoy.workers.runtime.bus.forgotten import MarkedKeys
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Record, TopicPartition
from codeconvoy.workers.runtime.engine.archive import ArchivingFold
from codeconvoy.workers.runtime.engine.archiver import Archiver
from codeconvoy.workers.runtime.engine.fold_consumer import FoldConsumer, Wanted
from codeconvoy.workers.runtime.engine.state_cache import StateCache
from codeconvoy.workers.runtime.engine.stopped_partitions import UPGRADE
from codeconvoy.workers.runtime.store.partition_state import LIVE, StateStore, Write
from codeconvoy.workers.runtime.store.reads import in_parts

BATCH = 500
STATES = 4_000
"""The most states that are kept in memory."""
STATE_BYTES = 2**28
"""About the most bytes of states that are kept in memory."""


type OnOutputs = Callable[[Record, Sequence[Outgoing]], None]
"""Called with each record and the outputs that follow from it."""


def ignore_outputs(record: Record, outputs: Sequence[Outgoing]) -> None: ...


class Refold[S]:
    """Folds one partition of a topic again from its first record, into a store apart from the live one."""

    def __init__(
        self,
        log: LogReader,
        consumer: FoldConsumer[S],
        partition: int,
        store: StateStore,
        on_outputs: OnOutputs = ignore_outputs,
        spared: Container[str] | None = None,
    ) -> None:
        """`store` must be empty for this partition, and have no other writer.

        Idle states are archived, except those of the `spared` keys. None spares all.
        """
        self.position = 0
        """The next offset to fold."""
        self._log = log
        self._consumer = consumer
        self._store = store
        self._on_outputs = on_outputs
        self._at = TopicPartition(consumer.topic, partition)
        self._owner = f"refold/{uuid.uuid4().hex[:12]}"
        self._states = StateCache[S](STATES, STATE_BYTES, consumer.weigh)
        self._spared = spared
        self._archiver = (
            Archiver(consumer, store, partition, log.reread) if isinstance(consumer, ArchivingFold) else None
        )

    async def up_to(self, end: int) -> None:
        """Fold all records below this offset.

        Raises:
            Unavailable: the log can't be read, or holds a record of an unknown schema.
        """
        if self.position == 0:
            await self._store.take(self._at.partition, self._owner)
        hidden = (await self._log.marks()).hidden
        batch: list[Record] = []
        async for record in self._log.records(self._at, self.position, end):
            batch.append(record)
            if len(batch) == BATCH:
                await self._fold(batch, record.offset + 1, hidden)
                batch = []
        await self._fold(batch, max(end, self.position), hidden)

    async def _fold(self, records: Sequence[Record], offset: int, hidden: MarkedKeys) -> None:
        number = self._at.partition
        batch = [record for record in records if not hidden.covers(record)]
        await self._load(batch)
        after: dict[str, S] = {}
        folded: dict[str, list[int]] = {}
        for record in batch:
            before = after[record.key] if record.key in after else self._states[number, record.key]
            try:
                after[record.key], outputs = self._consumer.step(before, record, 0)
            except Undecodable as undecodable:
                await self._check_passed(record, undecodable)
            else:
                folded.setdefault(record.key, []).append(record.offset)
                self._on_outputs(record, hidden.remaining(record, outputs))
        changes = self._archiver.note_batch(folded) if self._archiver else {}
        changes[LIVE] = b"1"
        forgotten = {record.key for record in records if hidden.covers(record)}
        if self.position == 0:
            changes.update(self._consumer.dump_marks(hidden, number))
        for key in forgotten:
            changes.update(self._consumer.dump_forgotten(key, hidden.ends_of(self._at.topic, key)))
        for key, state in after.items():
            changes.update(self._consumer.dump(key, self._states[number, key], state))
        await self._store.commit(self._owner, [Write(number, self.position, offset, changes)])
        self.position = offset
        for key, state in after.items():
            self._states[number, key] = state
        self._states.shrink()
        if self._archiver and self._spared is not None and self._archiver.needs_sweep():
            async for keys, archiving in self._archiver.sweep(self._spared):
                await self._store.commit(self._owner, [Write(number, offset, offset, archiving)])
                for key in keys:
                    self._states.pop((number, key), None)

    async def _load(self, batch: Sequence[Record]) -> None:
        number = self._at.partition
        records: dict[str, list[Record]] = {}
        for record in batch:
            records.setdefault(record.key, []).append(record)
        wanted = {key: Wanted(self._states.get((number, key)), some) for key, some in records.items()}
        read = in_parts(self._read)
        if self._archiver is not None:
            read = await self._archiver.restore(records, read)
        for key, state in (await self._consumer.load(wanted, read)).items():
            self._states[number, key] = state

    async def _read(self, fields: Sequence[str]) -> Sequence[bytes | None]:
        return (await self._store.load(self._at.partition, fields)).fields

    async def _check_passed(self, record: Record, undecodable: Undecodable) -> None:
        """Check that the fold engines skip this record, too."""
        if not undecodable.is_garbage and not await self._log.is_skipped(record):
            raise Unavailable(f"{record.topic}/{record.partition}/{record.offset}", str(undecodable), UPGRADE)
