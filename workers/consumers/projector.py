"""The projectors that copy the state of workspaces, and an index of stored results, from Kafka to Redis.

`WorkspaceProjector` folds the topic `proposals`, and `ResultIndex` folds `results`. Neither writes to Kafka.
File contents are not copied: they are read from the log, and cached in Redis for a while (see `contents`).
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import override

import msgspec

from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.proposals import ProposalRecord, Proposed, StoredResult
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.topics import Topics
from codeconvoy.schemas.workspace.landing import Verdict, fold
from codeconvoy.schemas.workspace.state import File, Workspace
from codeconvoy.workers.runtime.bus.forgotten import Ends, MarkedKeys
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Record, TopicPartition
from codeconvoy.workers.runtime.bus.records import ReadAhead, decoded
from codeconvoy.workers.runtime.engine.fold_consumer import Changes, Observer, Silent, Wanted, not_loaded
from codeconvoy.workers.runtime.projection import workspace_layout as workspace_fields
from codeconvoy.workers.runtime.projection.fields import (
    CHANGE,
    CHANGED_AT,
    Stored,
    change_field,
    changed_at_field,
    results_field,
    results_in,
    version_field,
)
from codeconvoy.workers.runtime.projection.protocol import Change
from codeconvoy.workers.runtime.projection.workspace_index import entries_of
from codeconvoy.workers.runtime.projection.workspace_layout import file_field, round_field
from codeconvoy.workers.runtime.store.reads import ReadFields

WORKSPACES = "workspaces"
"""The name of the projection of workspaces, which is a part of its Redis keys and its group."""
RESULTS = "results"
"""The name of the projection of results, which is a part of its Redis keys and its group."""
MAX_RESULTS = 20
"""The most results that are kept of one round, the latest ones. Each merge of its proposal may have one."""
STORED_BYTES = 300
"""The approximate bytes that the index entry of one task takes in memory."""

_pack = msgspec.msgpack.encode


class ProjectedWorkspace(msgspec.Struct, frozen=True, kw_only=True):
    """A workspace's state in the projector, with the changes that have landed since it was last stored."""

    workspace: Workspace
    landed: tuple[Change, ...] = ()
    replaced: tuple[tuple[str, File], ...] = ()
    """Paths with what they held before."""


class WorkspaceProjector(workspace_fields.WorkspaceFold[ProjectedWorkspace], Silent[ProjectedWorkspace]):
    name = WORKSPACES

    def __init__(self, codec: Codec, topics: Topics) -> None:
        self._proposals = ReadAhead(codec, ProposalRecord)
        self.topic = topics.proposals
        self.partitions = topics.partitions

    @override
    def is_kept(self, field: str) -> bool:
        # A job that names no workspace reads the heads of earlier ones of its ref.
        # `why` and `log` ask every workspace when it has changed a file.
        return field.startswith((workspace_fields.head_field(""), CHANGED_AT))

    @override
    def is_in_row(self, field: str) -> bool:
        return field.startswith(CHANGE)

    @override
    def empty(self, key: str) -> ProjectedWorkspace:
        return ProjectedWorkspace(workspace=Workspace(name=key))

    @override
    async def load(
        self, wanted: Mapping[str, Wanted[ProjectedWorkspace]], read: ReadFields
    ) -> Mapping[str, ProjectedWorkspace]:
        known = {key: request.state.workspace if request.state else None for key, request in wanted.items()}
        asked = {key: Wanted(known[key], request.records) for key, request in wanted.items()}
        loaded = {**known, **await workspace_fields.load_for(self._proposals, asked, read)}
        # What has landed is written by now.
        return {
            key: ProjectedWorkspace(workspace=workspace)
            for key, workspace in loaded.items()
            if workspace is not None
        }

    @override
    def dump(
        self, key: str, before: ProjectedWorkspace | None, after: ProjectedWorkspace
    ) -> Mapping[str, bytes | None]:
        changes = workspace_fields.dump(before.workspace if before else None, after.workspace)
        if before is None or before.workspace.base is not after.workspace.base:
            changes |= dict.fromkeys(entries_of(key, before.workspace.base if before else None))
            changes |= dict.fromkeys(entries_of(key, after.workspace.base), b"")
        for change in after.landed:
            changes[change_field(key, change.number)] = _pack(change)
            if not change.commit:
                for path in ("", *(file.path for file in change.files)):
                    changes[changed_at_field(key, path)] = b"%d" % change.timestamp
        for path, file in after.replaced:
            changes[version_field(key, path, file.versions)] = _pack(file)
        return changes

    @override
    def dump_marks(self, hidden: MarkedKeys, partition: int) -> Mapping[str, bytes]:
        return workspace_fields.dump_marks(hidden, TopicPartition(self.topic, partition), self.partitions)

    @override
    def dump_forgotten(self, key: str, ends: Ends) -> Mapping[str, bytes]:
        return workspace_fields.dump_forgotten(key, ends)

    @override
    def weigh(self, state: ProjectedWorkspace) -> int:
        return workspace_fields.weight_of(state.workspace)

    @override
    def step(
        self, state: ProjectedWorkspace, record: Record, now: int
    ) -> tuple[ProjectedWorkspace, Sequence[Outgoing]]:
        proposal = self._proposals.take(record)
        before = state.workspace
        after, verdict = fold(before, proposal, record.offset)
        if after is before:
            return state, ()
        landed = change_of(proposal, verdict, record.offset)
        if landed is None:
            return msgspec.structs.replace(state, workspace=after), ()
        replaced = [
            (file.path, before.files[file.path]) for file in landed.files if after.files[file.path].versions
        ]
        return ProjectedWorkspace(
            workspace=after, landed=(*state.landed, landed), replaced=(*state.replaced, *replaced)
        ), ()


def change_of(record: ProposalRecord, verdict: Verdict, offset: int) -> Change | None:
    proposed = record.payload
    if not verdict.changed or verdict.answer is None or not isinstance(proposed, Proposed):
        return None
    approval = proposed.approval
    merged_earlier = approval.merged_by if approval else None
    merged_by = proposed.merge.strategy if proposed.merge else merged_earlier
    reviewed_by = approval.approvers if approval else ()
    reverts = proposed.result.reverts if isinstance(proposed.result, Worked) else ""
    reverted_tasks = proposed.result.reverted_tasks if isinstance(proposed.result, Worked) else ()
    return Change(
        number=verdict.answer.change,
        offset=offset,
        job_id=record.job_id,
        task_id=record.task_id,
        round=record.round,
        role=proposed.role,
        agent_id=proposed.agent_id,
        summary=proposed.summary,
        timestamp=record.timestamp,
        snapshot=proposed.snapshot,
        began=proposed.began,
        commit=proposed.commit,
        taken_from=proposed.taken_from,
        rules=proposed.rules,
        weakened=proposed.weakened,
        meetings=proposed.meetings,
        merged_by=merged_by,
        files=verdict.changed,
        message=proposed.message,
        stamp=proposed.stamp,
        reviewed_by=reviewed_by,
        reverts=reverts,
        reverted_tasks=reverted_tasks,
        parts=proposed.parts,
    )


class ResultIndex(Silent[Stored]):
    """The projector that stores in Redis at which offsets of `results` each task's results and draft are."""

    name = RESULTS

    def __init__(self, codec: Codec, topics: Topics) -> None:
        self._codec = codec
        self.topic = topics.results

    @override
    def empty(self, key: str) -> Stored:
        return Stored()

    @override
    async def load(self, wanted: Mapping[str, Wanted[Stored]], read: ReadFields) -> Mapping[str, Stored]:
        tasks = not_loaded(wanted)
        raws = await read([results_field(task) for task in tasks]) if tasks else ()
        return dict(zip(tasks, map(results_in, raws), strict=True))

    @override
    def dump(self, key: str, before: Stored | None, after: Stored) -> Mapping[str, bytes | None]:
        return {results_field(key): _pack(after)}

    @override
    def weigh(self, state: Stored) -> int:
        return STORED_BYTES

    @override
    def step(self, state: Stored, record: Record, now: int) -> tuple[Stored, Sequence[Outgoing]]:
        result = decoded(self._codec, record, StoredResult)
        if result.is_draft:
            return _with_draft(state, result, record.offset), ()
        round_ = result.proposal.round
        if round_ < state.round:
            return state, ()
        earlier = state.offsets[1 - MAX_RESULTS :] if round_ == state.round else ()
        return msgspec.structs.replace(state, round=round_, offsets=(*earlier, record.offset)), ()


def _with_draft(state: Stored, draft: StoredResult, offset: int) -> Stored:
    """Index a draft or a part of one. Only a complete draft replaces the previous one; a delta extends it."""
    round_ = draft.proposal.round
    part = draft.part
    # A worker that has lost the task stores its draft when it notices, which may be minutes later.
    is_of_former_worker = round_ == state.draft_round and 0 < draft.began_at < state.began_at
    if round_ < state.draft_round or is_of_former_worker:
        return state
    offsets: tuple[int, ...] = (offset,)
    if part is not None:
        earlier = state.parts if part.sha256 == state.incomplete else ()
        if part.number != len(earlier):
            return state
        offsets = (*earlier, offset)
        if len(offsets) < part.count:
            return msgspec.structs.replace(state, incomplete=part.sha256, parts=offsets)
        if part.base:
            if round_ != state.draft_round:
                return state
            offsets = (*state.draft, *offsets)
    return msgspec.structs.replace(
        state, draft_round=round_, draft=offsets, incomplete="", parts=(), began_at=draft.began_at
    )


def changed_fields(states: Mapping[str, tuple[ProjectedWorkspace | None, ProjectedWorkspace]]) -> list[str]:
    """Return the names of the Redis fields, of files and of tasks' rounds, that differ between two states.

    `states` has the old and the new state of each workspace. Tasks wait for changes of these fields.
    """
    fields: list[str] = []
    for name, (before, after) in states.items():
        fields += (file_field(name, file.path) for change in after.landed for file in change.files)
        earlier_rounds = before.workspace.rounds if before else None
        rounds = after.workspace.rounds.changed_since(earlier_rounds)
        fields += (round_field(name, task_id) for task_id in rounds)
    return fields


class ChangePublisher(Observer[ProjectedWorkspace]):
    """Announces which files and rounds have changed, once the projector has stored them in Redis."""

    def __init__(self, publish: Callable[[Sequence[str]], Awaitable[None]]) -> None:
        """`publish` is given the names of fields."""
        self._publish = publish

    @override
    async def stored(self, changes: Changes[ProjectedWorkspace]) -> None:
        await self._publish([field for states in changes.values() for field in changed_fields(states)])
