"""Reads jobs from the projection."""

from collections.abc import Sequence
from dataclasses import dataclass

from typing_extensions import override

from codeconvoy.schemas.budget import Ledger
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.messages import UserMessage
from codeconvoy.schemas.results import Imported
from codeconvoy.schemas.topics import partition_of
from codeconvoy.workers.runtime.projection import job_layout as job_states
from codeconvoy.workers.runtime.projection.protocol import Jobs
from codeconvoy.workers.runtime.projection.stored_fields import Fields, StoredFields
from codeconvoy.workers.runtime.store.reads import ReadFields


@dataclass(frozen=True, slots=True)
class StoredJobs(Jobs):
    """`Jobs`, as the projector has stored them."""

    fields: StoredFields
    """The stored fields of the projection of jobs."""
    partitions: int

    @override
    async def job(self, job_id: str) -> JobState | None:
        state = await job_states.load(job_id, self._reading(job_id))
        return state if state.facts else None

    @override
    async def jobs(self) -> Sequence[JobState]:
        names = await self.fields.scan(self.partitions, job_states.job_field(""))
        states = [await self.job(job_states.key_of(name)) for name in names]
        # Older workers have reported on tasks without a job, under an empty id.
        jobs = [job for job in states if job is not None and job.job_id]
        return sorted(jobs, key=lambda job: (job.submitted_at, job.job_id), reverse=True)

    @override
    async def spec(self, job_id: str) -> JobSpec | None:
        (raw,) = await self._reading(job_id)([job_states.spec_field(job_id)])
        return job_states.spec_in(raw)

    @override
    async def imported(self, job_id: str) -> Imported | None:
        (raw,) = await self._reading(job_id)([job_states.imported_field(job_id)])
        return job_states.imported_in(raw)

    @override
    async def messages(self, job_id: str, task_id: str) -> Sequence[UserMessage]:
        (raw,) = await self._reading(job_id)([job_states.messages_field(job_id, task_id)])
        return job_states.messages_in(raw)

    @override
    async def ledger(self, job_id: str, after: int) -> Ledger:
        (raw,) = await self.fields.read(
            partition_of(job_id, self.partitions),
            [job_states.ledger_field(job_id)],
            lambda offset, _: offset > after,
            f"offset {after} of jobs",
        )
        return job_states.ledger_in(raw)

    def _reading(self, job_id: str) -> ReadFields:
        async def read(names: Sequence[str]) -> Fields:
            return await self.fields.read(partition_of(job_id, self.partitions), names)

        return read
