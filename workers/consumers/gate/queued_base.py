"""Lets an agent rework its change on top of proposals that are still in the gate's queue.

The agent sees these proposals as if they had landed. On head 7 with two proposals, it works on "snapshot 9",
and all rules for checkouts and for others' work apply as usual. The number 9 holds only inside the agent's
round. Its draft and its proposal name snapshot 7 and the two proposals. `schemas.workspace.stacked_reworks`
decides on which proposals an agent builds.
"""

from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import override

import msgspec

from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.proposals import ProposalRecord, Proposed, QueuedRound
from codeconvoy.schemas.workspace.landing import Changed, Verdict
from codeconvoy.schemas.workspace.state import Workspace
from codeconvoy.workers.consumers.gate.stack import Stack
from codeconvoy.workers.consumers.projector import change_of
from codeconvoy.workers.runtime.projection.contents import contents_of
from codeconvoy.workers.runtime.projection.protocol import Change, Records, SeenFile, Snapshot, WorkspaceFiles


class QueuedBase(Stack):
    """The files on which an agent works: a snapshot with queued proposals on top, as if they had landed.

    Unlike a plain `Stack`, it does not change when the workspace's real head moves.
    """

    def mark(self, proposed: Proposed) -> Proposed:
        """Return a proposal that was made on this stack, with snapshot numbers that exist on the log.

        For head 7 with two queued proposals, "snapshot 9" becomes snapshot 7, and `stacked_on` lists the two.
        """
        head = self.head.changes
        below = (
            QueuedRound(task_id=one.task_id, round=one.round, proposal=one.offset) for one in self.landed
        )
        earlier = (msgspec.structs.replace(one, snapshot=min(one.snapshot, head)) for one in proposed.earlier)
        return msgspec.structs.replace(
            proposed,
            snapshot=head,
            began=min(proposed.began, head),
            earlier=tuple(earlier),
            stacked_on=tuple(below),
        )

    @override
    async def entries(self, workspace: str, paths: Sequence[str]) -> Snapshot:
        files = {path: [SeenFile(path), *await self.versions(workspace, path)][-1] for path in paths}
        return Snapshot(self.state.changes, files)

    @override
    async def versions(self, workspace: str, path: str) -> Sequence[SeenFile]:
        versions = [
            one for one in await self.below.versions(workspace, path) if one.change <= self.head.changes
        ]
        for change in self.landed:
            for _, before, after in (file for file in change.files if file.path == path):
                keeps_content = before and after and before.blob == after.blob
                offset = versions[-1].offset if keeps_content else change.offset
                versions.append(SeenFile(path, after, change.number, offset))
        return versions


async def find_queued_base(
    workspaces: WorkspaceFiles, records: Records, workspace: str, offsets: Collection[int]
) -> QueuedBase | None:
    """Return the workspace's head with those proposals at `offsets` on top that are still queued.

    Return None if none of them is queued, or if their edits no longer apply to the head's files.
    """
    await workspaces.catch_up(workspace)
    view = await workspaces.view(workspace)
    if view is None:
        return None
    queued = [entry.proposal for entry in view.gate.queue if entry.proposal in offsets]
    base = await read_queued_base(workspaces, records, workspace, view.changes, queued)
    return base if await _fits_head(base) else None


async def find_joint_base(
    workspaces: WorkspaceFiles, records: Records, workspace: str, offset: int
) -> QueuedBase | None:
    """Return the head with the joint proposal at `offset` on top: the work of tasks that land together.

    If its edits no longer apply to the head, it is put on the snapshot on which it was made. Return None if
    the proposal changes no file.
    """
    await workspaces.catch_up(workspace)
    _, joint = await read_proposed(records, workspace, offset)
    newest = (await workspaces.entries(workspace, ())).number
    base = await read_queued_base(workspaces, records, workspace, newest, [offset])
    if not await _fits_head(base):
        base = await read_queued_base(workspaces, records, workspace, joint.last_seen, [offset])
    return base if base.landed else None


async def _fits_head(base: QueuedBase) -> bool:
    workspace = base.head.name
    files = [file for change in base.landed for file in change.files]
    seen = await replace(base, landed=()).entries(workspace, sorted({file.path for file in files}))
    entries = {path: file.entry for path, file in seen.files.items()}
    for path, before, after in files:
        if entries[path] not in (before, after):
            return False
        entries[path] = after
    return bool(files)


async def read_proposed(records: Records, workspace: str, offset: int) -> tuple[ProposalRecord, Proposed]:
    """Return the record at an offset with its proposal, or raise `Unavailable`."""
    record = await records.proposal(workspace, offset)
    if record is None or not isinstance(record.payload, Proposed):
        raise Unavailable("log", f"the proposal at offset {offset} is gone", "Cancel the job")
    return record, record.payload


async def read_queued_base(
    workspaces: WorkspaceFiles, records: Records, workspace: str, head: int, offsets: Sequence[int]
) -> QueuedBase:
    """Return snapshot `head` with the proposals at `offsets` on top, whether or not they are still queued.

    Raises:
        Unavailable: the workspace or a proposal can't be read.
    """
    view = await workspaces.view(workspace)
    if view is None:
        raise Unavailable("projection", "it was lost, and is being rebuilt", "Wait a moment")
    changes: list[Change] = []
    blobs: dict[str, bytes] = {}
    for offset in offsets:
        record, proposed = await read_proposed(records, workspace, offset)
        files = tuple(Changed(edit.path, edit.base, edit.result) for edit in proposed.edits)
        answer = Answer(kind=AnswerKind.LANDED, change=head + len(changes) + 1)
        if change := change_of(record, Verdict(answer, files), offset):
            # A joint change has the work of others, so its carrier must not take it for its own.
            changes.append(msgspec.structs.replace(change, task_id="") if change.parts else change)
        blobs.update(contents_of(record))
    state = Workspace(name=workspace, base=view.base, changes=head + len(changes))
    return QueuedBase(workspaces, replace(view, changes=head), state, landed=tuple(changes), blobs=blobs)


async def find_landed(
    workspaces: WorkspaceFiles, workspace: str, proposed: Proposed
) -> dict[QueuedRound, int]:
    """Map each proposal in `proposed.stacked_on` that has landed by now to the number of its change."""
    if not proposed.stacked_on:
        return {}
    changes = await workspaces.changes(workspace, proposed.snapshot)
    numbers = {(change.task_id, change.round): change.number for change in changes}
    return {one: number for one in proposed.stacked_on if (number := numbers.get((one.task_id, one.round)))}
