"""Reads single records of `proposals` and `results`, by their offsets."""

from dataclasses import dataclass

from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.errors import BusError, Unavailable
from codeconvoy.schemas.proposals import ProposalRecord, StoredResult
from codeconvoy.schemas.topics import Topics, partition_of
from codeconvoy.workers.runtime.bus.protocol import Reader, TopicPartition
from codeconvoy.workers.runtime.bus.records import decoded

READ_SECONDS = 10.0
"""The timeout for reading one record."""


@dataclass(frozen=True, slots=True)
class RecordReader:
    """Reads single records of `proposals` and `results` by offset. Every call may raise Unavailable."""

    reader: Reader
    codec: Codec
    topics: Topics

    async def proposal(self, workspace: str, offset: int) -> ProposalRecord | None:
        return await self._read(self.topics.proposals, workspace, offset, ProposalRecord)

    async def result(self, task_id: str, offset: int) -> StoredResult | None:
        return await self._read(self.topics.results, task_id, offset, StoredResult)

    async def _read[R: (ProposalRecord, StoredResult)](
        self, topic: str, key: str, offset: int, kind: type[R]
    ) -> R | None:
        at = TopicPartition(topic, partition_of(key, self.topics.partitions))
        try:
            records = await self.reader.read(at, offset, 1, READ_SECONDS)
        except BusError:
            first, _ = await self.reader.watermarks(at)
            if offset < first:
                return None
            raise
        if not records:
            reason = f"{topic}/{at.partition} returned no record within {READ_SECONDS:.0f} s"
            raise Unavailable("broker", reason, "See `convoy doctor`")
        if records[0].offset == offset:
            return decoded(self.codec, records[0], kind)
        return None
