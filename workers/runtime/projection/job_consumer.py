"""The base class of the two consumers of the `jobs` topic: the orchestrator, and the projector of jobs."""

from typing import override

from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.topics import Topics, is_group_key
from codeconvoy.workers.runtime.engine.archive import ArchivingFold
from codeconvoy.workers.runtime.projection import job_layout as job_states


class JobConsumer[S](ArchivingFold[S]):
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
    def archives(self, key: str) -> bool:
        return not is_group_key(key)  # `convoy prune` moves those records to other offsets
