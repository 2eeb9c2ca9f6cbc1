"""A workspace as it would be after some queued proposals have landed.

The proposals are folded by the workspace's own fold. So a stack obeys the same rules for names, sizes and
consistency as the batch that lands later.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple, override

import msgspec

from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.parts.gate_records import Basis, Stamp
from codeconvoy.schemas.parts.project_setup import CheckCounts
from codeconvoy.schemas.proposals import IN_GIT, NOT_QUEUED, ProposalRecord, Proposed
from codeconvoy.schemas.workspace.landing import Changed, RequiredKeys, fold, required_keys
from codeconvoy.schemas.workspace.state import QueueEntry, Round, Workspace
from codeconvoy.workers.consumers.projector import change_of
from codeconvoy.workers.runtime.bus.forgotten import Ends
from codeconvoy.workers.runtime.projection.contents import contents_of
from codeconvoy.workers.runtime.projection.protocol import (
    Change,
    SeenFile,
    Snapshot,
    WorkspaceFiles,
    WorkspaceView,
)


class Stacked(NamedTuple):
    """A queued proposal as part of a stack: its queue entry, and its edits merged with those below it."""

    entry: QueueEntry
    record: ProposalRecord
    """The queued record."""
    proposed: Proposed
    merged: tuple[str, ...] = ()
    """The files in which it was merged to fit."""
    changed: tuple[Changed, ...] = ()

    def dequeued(self, stamp: Stamp | None) -> ProposalRecord:
        proposed = msgspec.structs.replace(self.proposed, dequeues=self.entry.proposal, stamp=stamp)
        return msgspec.structs.replace(self.record, payload=proposed)


@dataclass(frozen=True, slots=True)
class Stack(WorkspaceFiles):
    """A workspace's head with queued proposals merged on top, as if they had landed.

    It has the interface of the projection, `WorkspaceFiles`, so merges work on it unchanged. If the real head
    moves, reads may mix both heads. That does no harm: the stack can't land any more.
    """

    below: WorkspaceFiles
    head: WorkspaceView
    state: Workspace
    """The parts of the workspace that the stacked proposals have looked at, as these have left them."""
    items: tuple[Stacked, ...] = ()
    landed: tuple[Change, ...] = ()
    blobs: Mapping[str, bytes] = field(default_factory=dict)
    """The contents that the stacked proposals bring, by blob id."""
    is_fresh: bool = False
    """The prefix that is about to land has passed a run without caches."""
    is_warm: bool = False
    """See `Stamp.is_warm`."""
    red_output: str = ""
    """See `Stamp.red_output`."""
    red_cause: str = ""
    red_counts: CheckCounts | None = None

    @classmethod
    def on(cls, below: WorkspaceFiles, head: WorkspaceView) -> Stack:
        return cls(below, head, Workspace(name=head.name, base=head.base, changes=head.changes))

    async def push(self, item: Stacked) -> Stack | None:
        """Return the stack with one more proposal; None if the fold would not land it there."""
        stamp = Stamp(head=self.state.changes, batch="", position=1, size=1)
        record = item.record if item.entry.proposal == NOT_QUEUED else item.dequeued(stamp)
        state, verdict = fold(await self.load(self.state, required_keys(record)), record, IN_GIT)
        if verdict.is_repeat or verdict.answer is None or verdict.answer.kind is not AnswerKind.LANDED:
            return None
        change = change_of(record, verdict, IN_GIT)
        landed = (*self.landed, change) if change else self.landed
        return replace(
            self,
            state=state,
            items=(*self.items, item._replace(changed=verdict.changed)),
            landed=landed,
            blobs={**self.blobs, **dict(contents_of(record))},
        )

    async def with_commit(self, record: ProposalRecord, blobs: Mapping[str, bytes]) -> Stack | None:
        """Push a proposal that is not queued, such as a person's commit."""
        proposed = record.payload
        assert isinstance(proposed, Proposed), "a commit is proposed as edits"
        entry = QueueEntry(
            job_id=record.job_id,
            task_id=record.task_id,
            round=record.round,
            proposal=NOT_QUEUED,
            since=record.timestamp,
        )
        return await replace(self, blobs=blobs).push(Stacked(entry, record, proposed))

    def edited(self, prefix: int) -> Mapping[str, Entry | None]:
        """Map each path that the first `prefix` proposals change to its last version; None if deleted."""
        return {path: after for item in self.items[:prefix] for path, _, after in item.changed}

    def batch(self, size: int, basis: Basis) -> list[ProposalRecord]:
        head = self.head.changes
        items = self.items[:size]
        batch = ids.sha256(
            msgspec.json.encode((head, [(item.entry.proposal, item.changed) for item in items]))
        )
        return [
            item.dequeued(
                Stamp(
                    head=head,
                    batch=batch,
                    position=n,
                    size=size,
                    basis=basis,
                    merged=item.merged,
                    is_fresh=self.is_fresh,
                    is_warm=self.is_warm,
                    red_output=self.red_output if n == size else "",
                    red_cause=self.red_cause if n == size else "",
                    red_counts=self.red_counts if n == size else None,
                )
            )
            for n, item in enumerate(items, 1)
        ]

    @override
    async def entries(self, workspace: str, paths: Sequence[str]) -> Snapshot:
        state = await self.load(self.state, RequiredKeys(files=frozenset(paths)))
        files = ((path, state.file(path)) for path in paths)
        seen = {path: SeenFile(path, file.entry, file.change, file.offset) for path, file in files}
        return Snapshot(state.changes, seen)

    @override
    async def snapshot(self, workspace: str, paths: Sequence[str], after: int = 0) -> Snapshot:
        listed = await self.entries(workspace, paths)
        file_contents = await self.contents(workspace, list(listed.files.values()))
        return Snapshot(listed.number, {file.path: file for file in file_contents})

    @override
    async def contents(self, workspace: str, files: Sequence[SeenFile]) -> Sequence[SeenFile]:
        own = [self.blobs.get(file.entry.blob) if file.entry else None for file in files]
        others = [file for file, content in zip(files, own, strict=True) if content is None]
        contents_below = iter(await self.below.contents(workspace, others))
        return [
            next(contents_below) if content is None else replace(file, content=content)
            for file, content in zip(files, own, strict=True)
        ]

    @override
    async def changes(self, workspace: str, since: int = 0, until: int | None = None) -> Sequence[Change]:
        last = self.state.changes if until is None else until
        earlier = await self.below.changes(workspace, since, min(last, self.head.changes))
        return [*earlier, *(change for change in self.landed if since < change.number <= last)]

    @override
    async def view(self, workspace: str) -> WorkspaceView:
        return replace(self.head, changes=self.state.changes)

    @override
    async def load(self, workspace: Workspace, needs: RequiredKeys) -> Workspace:
        lacking = (key for key in needs.names if key not in workspace.names)
        stacked = {key: self.state.names[key] for key in lacking if key in self.state.names}
        known = msgspec.structs.replace(workspace, names=workspace.names.updated(stacked))
        return await self.below.load(known, needs)

    @override
    async def versions(self, workspace: str, path: str) -> Sequence[SeenFile]:
        stacked = (
            SeenFile(path, file.after, change.number)
            for change in self.landed
            for file in change.files
            if file.path == path
        )
        return [*await self.below.versions(workspace, path), *stacked]

    # No merge needs the following to include the stacked proposals.

    @override
    async def catch_up(self, workspace: str) -> None:
        await self.below.catch_up(workspace)

    @override
    async def forgotten_at(self, workspace: str) -> Ends:
        return await self.below.forgotten_at(workspace)

    @override
    async def round(self, workspace: str, task_id: str) -> Round:
        return await self.below.round(workspace, task_id)

    @override
    async def cache_contents(self, record: ProposalRecord) -> None:
        await self.below.cache_contents(record)

    @override
    async def has_ended(self, workspace: str, job_id: str) -> bool:
        return await self.below.has_ended(workspace, job_id)
