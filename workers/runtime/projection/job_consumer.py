"""What the orchestrator and the projector of jobs have in common."""

from collections.abc import Mapping

from typing_extensions import override

from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.runtime.engine.archive import ArchivingFold
from codeconvoy.workers.runtime.engine.fold_consumer import Wanted, not_loaded
from codeconvoy.workers.runtime.projection import job_layout as job_states
from codeconvoy.workers.runtime.store.reads import ReadFields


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
