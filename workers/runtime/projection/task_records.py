"""Reads a task's stored results, drafts and proposals from Kafka. Redis has the results' offsets."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import override

from codeconvoy.schemas import ids
from codeconvoy.schemas.parts.attachments import Attachment
from codeconvoy.schemas.proposals import ProposalRecord, StoredResult
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.topics import partition_of
from codeconvoy.workers.runtime.projection.draft_parts import join_draft
from codeconvoy.workers.runtime.projection.fields import Stored, results_field, results_in
from codeconvoy.workers.runtime.projection.protocol import Records
from codeconvoy.workers.runtime.projection.record_reader import RecordReader
from codeconvoy.workers.runtime.projection.stored_fields import LogEnds, StoredFields


@dataclass(frozen=True, slots=True)
class TaskRecords(Records):
    fields: StoredFields
    """The index of results."""
    ends: LogEnds
    """The ends of `results`."""
    log: RecordReader

    @override
    async def results(self, workspace: str, task_id: str, round_: int) -> Sequence[ProposalRecord]:
        stored = await self._stored(task_id)
        results = await self._read(task_id, stored.offsets) if stored.round == round_ else []
        return [result.proposal for result in results]

    @override
    async def draft(self, task_id: str) -> StoredResult | None:
        return join_draft(await self._read(task_id, (await self._stored(task_id)).draft))

    async def _stored(self, task_id: str) -> Stored:
        """Return the offsets of a task's results, as of now or later."""
        partition = partition_of(task_id, self.log.topics.partitions)
        end = await self.ends.end(partition)
        (raw,) = await self.fields.read(
            partition, [results_field(task_id)], lambda offset, _: offset >= end, f"offset {end} of results"
        )
        return results_in(raw)

    async def _read(self, task_id: str, offsets: Sequence[int]) -> list[StoredResult]:
        results = [await self.log.result(task_id, offset) for offset in offsets]
        return [result for result in results if result is not None]

    @override
    async def proposal(self, workspace: str, offset: int) -> ProposalRecord | None:
        return await self.log.proposal(workspace, offset)


def task_ids(task: Task) -> tuple[str, ...]:
    """Return the id of a task, and its ids in the jobs that it continues, the latest first."""
    return task.task_id, *task.continues


async def latest_draft(records: Records, task: Task) -> StoredResult | None:
    """Return the task's own draft, else the latest one of the tasks that it continues."""
    for task_id in task_ids(task):
        if (draft := await records.draft(task_id)) is not None:
            return draft
    return None


async def read_attachment(records: Records, attachment: Attachment) -> bytes | None:
    """Return the content of an attachment; None if it has expired, or was forgotten."""
    stored = await records.draft(attachment.key)
    content = stored.attached if stored else None
    if content is not None and ids.sha256(content) == attachment.sha256:
        return content
    return None
