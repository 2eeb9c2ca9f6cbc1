"""Rebuilds the projection in Redis from the logs, beside the live one.

A partition at a time: its log is folded into a shadow of the partition's hash. Once both are at the same
offset they are compared byte for byte. If they differ, the shadow replaces the live state in one atomic step.
Readers and the projector go on meanwhile. If there is no live state, or if it has not reached the end of its
log, the rebuilt one takes its place as it is.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial

from codeconvoy.orchestrator.admin.audit.refold import Refold
from codeconvoy.orchestrator.fleet.fleet import PROJECTORS, Fleet
from codeconvoy.orchestrator.fleet.log_reader import LogReader
from codeconvoy.orchestrator.fleet.projection_copy import projected_topics
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.runtime.bus.dead_letter import skipped_points
from codeconvoy.workers.runtime.bus.ranges import Progress
from codeconvoy.workers.runtime.engine.archive import RESIDENT, differing_fields
from codeconvoy.workers.runtime.engine.fold_consumer import FoldConsumer
from codeconvoy.workers.runtime.store.partition_state import INDEX, LIVE, OFFSET

ATTEMPTS = 200
"""Tries to switch to the rebuilt state, since the live state may advance before each switch."""
MAX_LISTED = 20
"""The most differing fields that are listed. All are counted."""


@dataclass(frozen=True, slots=True)
class Rebuilt:
    """The outcome of rebuilding one partition of one projection."""

    projection: str
    partition: int
    offset: int
    """The offset of the state that is live now."""
    compared: bool
    """False if there was no live state to compare with."""
    differences: int = 0
    fields: tuple[str, ...] = ()
    """The first `MAX_LISTED` fields that differed."""


async def rebuild(fleet: Fleet, progress: Progress) -> Sequence[Rebuilt]:
    """Fold the logs again, and replace each partition of the projections in Redis that differs.

    Raises:
        Unavailable: broker or log can't be read, or a record is of an unknown schema.
    """
    skipped = partial(skipped_points, fleet.bus, fleet.topics.dead_letters)
    async with fleet.bus.reader() as reader:
        log = LogReader(reader, fleet.codec, fleet.topics, progress, skipped)
        return [
            await _Rebuild(fleet, log, projector(fleet.codec, fleet.topics), number).run()
            for projector in PROJECTORS.values()
            for number in range(fleet.topics.partitions)
        ]


async def length(fleet: Fleet) -> int:
    """Return the approximate number of offsets that a rebuild will read."""
    topics = projected_topics(fleet.topics).values()
    async with fleet.bus.reader() as reader:
        log = LogReader(reader, fleet.codec, fleet.topics)
        return sum([sum((await log.ends(topic)).values()) for topic in topics])


class _Rebuild[S]:
    """The rebuild of one partition of one projection."""

    def __init__(self, fleet: Fleet, log: LogReader, consumer: FoldConsumer[S], partition: int) -> None:
        self._log = log
        self._consumer = consumer
        self._number = partition
        self._live = fleet.store(consumer.name)
        self._shadow = self._live.shadow()
        self._resident: set[str] = set()
        """The states that the live hash has. The shadow keeps them, so that they can be compared."""
        self._mark_count = 0
        self._refold = Refold(log, consumer, partition, self._shadow, spared=self._resident)

    async def run(self) -> Rebuilt:
        await self._shadow.drop(self._number)
        self._mark_count = (await self._log.marks()).count
        end = (await self._log.ends(self._consumer.topic))[self._number]
        live = await self._live.load(self._number, [LIVE, INDEX])  # reading the index reveals its loss
        if end == 0 and live.offset == 0:
            return self._result(compared=False)
        if live.fields[0] is None:
            await self._fold_to(end)
            if await self._live.put(self._number):
                return self._result(compared=False)
            live = await self._live.load(self._number, [LIVE])  # it has caught up meanwhile
        async for name, _ in self._live.scan(self._number, RESIDENT):
            self._resident.add(name.removeprefix(RESIDENT))
        # The shadow first catches up, so that the live state does not get far ahead of the copy of it.
        await self._fold_to(live.offset)
        there = await self._live.fields(self._number)
        await self._fold_to(int(there[OFFSET]))
        differing = differing_fields(self._consumer, there, await self._shadow.fields(self._number))
        if not differing:
            await self._shadow.drop(self._number)
            return self._result(compared=True)
        for _ in range(ATTEMPTS):
            ahead = await self._live.switch(self._number)
            if ahead is None:
                return self._result(compared=True, differing=differing)
            await self._fold_to(ahead)
        reason = "new records arrive faster than the rebuild can catch up"
        raise Unavailable("projection", reason, "Try again when the fleet is less busy")

    async def _fold_to(self, offset: int) -> None:
        """Fold the shadow up to the offset of the live state.

        Raises:
            Unavailable: its log or Redis was exchanged, or the shadow may hold what is forgotten by now.
        """
        if offset < self._refold.position:
            reason = f"the live state of {self._consumer.topic}/{self._number} went back to {offset}"
            raise Unavailable("projection", reason, "Try again")
        await self._refold.up_to(offset)
        if (await self._log.marks()).count != self._mark_count:
            raise Unavailable("projection", "a workspace was forgotten during the rebuild", "Try again")

    def _result(self, *, compared: bool, differing: Sequence[str] = ()) -> Rebuilt:
        return Rebuilt(
            projection=self._consumer.name,
            partition=self._number,
            offset=self._refold.position,
            compared=compared,
            differences=len(differing),
            fields=tuple(differing[:MAX_LISTED]),
        )
