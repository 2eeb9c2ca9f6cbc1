"""The projector of jobs. Reads `jobs`."""

from collections.abc import Mapping, Sequence

from typing_extensions import override

from codeconvoy.schemas.job import fold as job_fold
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobFact
from codeconvoy.workers.job_projection import group_index, pull_index
from codeconvoy.workers.runtime.bus.forgotten import GROUPS, MarkedKeys
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Record
from codeconvoy.workers.runtime.bus.records import decoded
from codeconvoy.workers.runtime.engine.fold_consumer import Silent
from codeconvoy.workers.runtime.projection import job_index
from codeconvoy.workers.runtime.projection.job_consumer import JobConsumer

JOBS = "jobs"
"""The name of the projection: part of its Redis keys and group."""


def dump_index(before: JobState | None, after: JobState) -> dict[str, bytes | None]:
    """Return the entries of all indexes that differ between two states of a job."""
    entries = job_index.dump(before, after)
    for list_entries in (group_index.list_entries, pull_index.list_entries):
        entries |= job_index.diff_fields(list_entries(before) if before else {}, list_entries(after))
    return entries


class JobProjector(JobConsumer, Silent[JobState]):
    """The projection of jobs."""

    name = JOBS

    @override
    def is_in_row(self, field: str) -> bool:
        return True

    @override
    def dump(self, key: str, before: JobState | None, after: JobState) -> Mapping[str, bytes | None]:
        return {**super().dump(key, before, after), **dump_index(before, after)}

    @override
    def dump_marks(self, hidden: MarkedKeys, partition: int) -> Mapping[str, bytes]:
        return group_index.dump_erased(hidden.keys_on(GROUPS), partition, self.partitions)

    @override
    def step(self, state: JobState, record: Record, now: int) -> tuple[JobState, Sequence[Outgoing]]:
        return job_fold.fold(state, decoded(self._codec, record, JobFact))[0], ()
