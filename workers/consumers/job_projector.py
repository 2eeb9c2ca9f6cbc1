"""The projector of jobs and groups. Reads `jobs`."""

from collections.abc import Mapping, Sequence
from typing import override

from codeconvoy.schemas.group import fold as group_fold
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import GroupFact, JobFact
from codeconvoy.schemas.parts.group_records import GroupRecord
from codeconvoy.schemas.topics import is_group_key
from codeconvoy.workers.job_projection import group_index, pull_index
from codeconvoy.workers.runtime.bus.forgotten import GROUPS, MarkedKeys
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Record
from codeconvoy.workers.runtime.bus.records import decoded
from codeconvoy.workers.runtime.engine.fold_consumer import Silent, Wanted, not_loaded
from codeconvoy.workers.runtime.projection import job_index, job_layout
from codeconvoy.workers.runtime.projection.job_consumer import JobConsumer
from codeconvoy.workers.runtime.store.reads import ReadFields
lazy from codeconvoy.schemas.job import fold as job_fold

JOBS = "jobs"
"""The name of the projection: part of its Redis keys and group."""
State = JobState | GroupRecord


def dump_index(before: JobState | None, after: JobState) -> dict[str, bytes | None]:
    """Return the Redis index entries, of jobs, groups and pull requests, that a job's new state changes."""
    entries = job_index.dump(before, after)
    for list_entries in (group_index.list_entries, pull_index.list_entries):
        entries |= job_index.diff_fields(list_entries(before) if before else {}, list_entries(after))
    return entries


class JobProjector(JobConsumer[State], Silent[State]):
    """The projection of jobs, and of the records of their groups."""

    name = JOBS

    @override
    def is_in_row(self, field: str) -> bool:
        return True

    @override
    def empty(self, key: str) -> State:
        return GroupRecord() if is_group_key(key) else JobState(job_id=key)

    @override
    async def load(self, wanted: Mapping[str, Wanted[State]], read: ReadFields) -> Mapping[str, State]:
        keys = not_loaded(wanted)
        states: dict[str, State] = {}
        states |= await job_layout.load_all([key for key in keys if not is_group_key(key)], read)
        for key in filter(is_group_key, keys):
            (raw,) = await read([group_index.record_entry(key)])
            states[key] = group_index.record_in(raw)
        return states

    @override
    def dump(self, key: str, before: State | None, after: State) -> Mapping[str, bytes | None]:
        if isinstance(after, GroupRecord):
            return group_index.dump_record(key, after)
        assert not isinstance(before, GroupRecord), "the key is a job's"
        return job_layout.dump(before, after) | dump_index(before, after)

    @override
    def weigh(self, state: State) -> int:
        return job_layout.weight_of(state) if isinstance(state, JobState) else job_layout.TASK_BYTES

    @override
    def dump_marks(self, hidden: MarkedKeys, partition: int) -> Mapping[str, bytes]:
        return group_index.dump_erased(hidden.keys_on(GROUPS), partition, self.partitions)

    @override
    def step(self, state: State, record: Record, now: int) -> tuple[State, Sequence[Outgoing]]:
        fact = decoded(self._codec, record, JobFact)
        if isinstance(state, JobState):
            return job_fold.fold(state, fact)[0], ()
        if isinstance(fact.payload, GroupFact):
            return group_fold.fold(state, fact.payload), ()
        return state, ()
