"""The projector of jobs. Reads `jobs`."""

from collections.abc import Mapping, Sequence

from typing_extensions import override

from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.job import fold as job_fold
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobFact
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.runtime.bus.forgotten import GROUPS, MarkedKeys
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Record
from codeconvoy.workers.runtime.bus.records import decoded
from codeconvoy.workers.runtime.engine.archive import ArchivingFold
from codeconvoy.workers.runtime.engine.fold_consumer import Silent, Wanted, not_loaded
from codeconvoy.workers.runtime.projection import job_index
from codeconvoy.workers.runtime.projection import job_layout as job_states
from codeconvoy.workers.runtime.store.reads import ReadFields

JOBS = "jobs"
"""The name of the projection: part of its Redis keys and group."""


class JobConsumer(ArchivingFold[JobState]):
    """Base of the consumers of `jobs`, which all store a job's state in the same fields."""

    def __init__(self, codec: Codec, topics: Topics) -> None:
        self._codec = codec
        self._topics = topics
        self.topic = topics.jobs
        self.partitions = topics.partitions

    @override
    def key_of(self, field: str) -> str | None:
        if field[1] == ":":
            return job_states.key_of(field)
        return None

    @override
    def shows_open_work(self, field: str, value: bytes, age: int) -> bool:
        return field.startswith(job_states.job_field("")) and job_states.header_in(value).is_open

    @override
    def empty(self, key: str) -> JobState:
        return JobState(job_id=key)

    @override
    async def load(self, wanted: Mapping[str, Wanted[JobState]], read: ReadFields) -> Mapping[str, JobState]:
        return await job_states.load_all(not_loaded(wanted), read)

    @override
    def dump(self, key: str, before: JobState | None, after: JobState) -> Mapping[str, bytes | None]:
        return job_states.dump(before, after)

    @override
    def weigh(self, state: JobState) -> int:
        return job_states.weight_of(state)


class JobProjector(JobConsumer, Silent[JobState]):
    """The projection of jobs."""

    name = JOBS

    @override
    def is_in_row(self, field: str) -> bool:
        return True

    @override
    def dump(self, key: str, before: JobState | None, after: JobState) -> Mapping[str, bytes | None]:
        return {**super().dump(key, before, after), **job_index.dump(before, after)}

    @override
    def dump_marks(self, hidden: MarkedKeys, partition: int) -> Mapping[str, bytes]:
        return job_index.dump_erased(hidden.keys_on(GROUPS), partition, self.partitions)

    @override
    def step(self, state: JobState, record: Record, now: int) -> tuple[JobState, Sequence[Outgoing]]:
        return job_fold.fold(state, decoded(self._codec, record, JobFact))[0], ()
