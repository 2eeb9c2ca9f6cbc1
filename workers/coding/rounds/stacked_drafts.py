"""Lets an agent work on top of proposals that still wait at the gate, and rebases its draft afterwards.

Such a draft is called stacked. `gate.queued_base` has an example.
"""

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from typing import override

import msgspec

from codeconvoy.schemas.proposals import ProposalRecord, Proposed, StoredResult
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.workspace.stacked_reworks import renumber
from codeconvoy.workers.checkouts.checkouts import Checkouts, file_change, has_landed
from codeconvoy.workers.coding.rounds.others_work import change_title
from codeconvoy.workers.coding.wording.first_message import paragraphs
from codeconvoy.workers.coding.wording.messages import rebased_message, unstacked_message
from codeconvoy.workers.consumers.gate.queued_base import (
    QueuedBase,
    find_landed,
    read_proposed,
    read_queued_base,
)
from codeconvoy.workers.runtime.projection.protocol import Change, Records
from codeconvoy.workers.snapshots.draft_rebase import (
    edits_between,
    merge_edits,
    rebase_draft,
    with_known_files,
)
from codeconvoy.workers.snapshots.snapshots import Snapshots, SnapshotTree
from codeconvoy.workers.snapshots.update import FileChange, with_edits


class _StackedSnapshots(Snapshots):
    """Reads snapshots as if the proposals that wait at the gate had landed after the head.

    The numbers of these snapshots hold only in one round, so they never enter the cache of the reader below.
    """

    def __init__(self, below: Checkouts, base: QueuedBase) -> None:
        super().__init__(below.files)
        self._below = below.snapshots
        self._base = base

    @override
    async def read(self, workspace: str, number: int) -> SnapshotTree:
        tree = await self._below.read(workspace, min(number, self._base.head.changes))
        for change in self._base.landed[: number - tree.number]:
            edits = [
                FileChange(path, before, after, self._read_blob(tree, after.blob) if after else None)
                for path, before, after in change.files
            ]
            tree = replace(await asyncio.to_thread(with_edits, tree, edits), number=change.number)
        return tree

    def _read_blob(self, tree: SnapshotTree, blob: str) -> bytes:
        return self._base.blobs[blob] if blob in self._base.blobs else tree.contents.read(blob)


def stack_checkouts(checkouts: Checkouts, base: QueuedBase) -> Checkouts:
    return Checkouts(replace(checkouts.files, workspaces=base), _StackedSnapshots(checkouts, base))


async def read_draft_base(
    checkouts: Checkouts, records: Records, workspace: str, draft: Proposed
) -> QueuedBase:
    offsets = [below.proposal for below in draft.stacked_on]
    return await read_queued_base(checkouts.files.workspaces, records, workspace, draft.snapshot, offsets)


def with_payload(stored: StoredResult, draft: Proposed) -> StoredResult:
    return msgspec.structs.replace(stored, proposal=msgspec.structs.replace(stored.proposal, payload=draft))


async def _read_missing_parts(
    records: Records, draft: ProposalRecord, base: QueuedBase, changes: Sequence[Change]
) -> list[Proposed]:
    """Return a task's own parts that are in the joint change below its draft, but in none of `changes`."""
    own = (part for joint in base.landed for part in joint.parts if part.task_id == draft.task_id)
    parts = [await read_proposed(records, draft.workspace, part.proposal) for part in own]
    return [proposed for record, proposed in parts if not has_landed(record, changes)]


async def _replay(
    checkouts: Checkouts, records: Records, workspace: str, parts: Sequence[Proposed], onto: SnapshotTree
) -> list[FileChange]:
    """Merge parts into a snapshot one after the other, and return the edits. Conflicts get markers."""
    tree = onto
    for part in parts:
        base = await read_draft_base(checkouts, records, workspace, part)
        old = await _StackedSnapshots(checkouts, base).read(workspace, base.state.changes)
        edits = [file_change(edit, old) for edit in part.edits]
        _, merged = await asyncio.to_thread(merge_edits, edits, old, tree)
        tree = await asyncio.to_thread(with_edits, tree, merged)
    return await asyncio.to_thread(edits_between, onto, tree)


async def unstack_draft(checkouts: Checkouts, records: Records, stored: StoredResult) -> StoredResult:
    """Rebase a draft that was made on top of queued proposals onto a snapshot of landed changes only.

    The edits of queued proposals that have not landed are taken out, and the agent gets a message about them.
    Any other draft is returned unchanged.
    """
    workspace = stored.proposal.workspace
    draft = stored.proposal.payload
    if not isinstance(draft, Proposed) or not draft.stacked_on:
        return stored
    workspaces = checkouts.files.workspaces
    await workspaces.catch_up(workspace)
    landed = await find_landed(workspaces, workspace, draft)
    changes = await workspaces.changes(workspace, draft.snapshot)
    top = draft.snapshot + len(draft.stacked_on)
    plain = renumber(draft, list(landed.values()))
    if plain.snapshot == top or has_landed(stored.proposal, changes):
        seen = max(landed.values(), default=draft.snapshot)
        return with_payload(stored, msgspec.structs.replace(plain, snapshot=seen))
    base = await read_draft_base(checkouts, records, workspace, draft)
    unlanded = (
        change for below, change in zip(draft.stacked_on, base.landed, strict=True) if below not in landed
    )
    gone = [
        change for change in unlanded if not change.parts
    ]  # a set's parts return in its next joint change
    if isinstance(result := plain.result, Worked) and gone:
        overlaps = tuple(overlap for overlap in result.overlaps if overlap.change <= plain.snapshot)
        plain = msgspec.structs.replace(plain, result=msgspec.structs.replace(result, overlaps=overlaps))
    old = await _StackedSnapshots(checkouts, base).read(workspace, top)
    new = await checkouts.snapshots.read(workspace, draft.snapshot + len(changes))
    edits = [file_change(edit, old) for edit in draft.edits]
    if missing := await _read_missing_parts(records, stored.proposal, base, changes):
        edits = await _replay(checkouts, records, workspace, [*missing, draft], new)
        old = new
    rebased = await asyncio.to_thread(rebase_draft, with_payload(stored, plain), edits, old, new, workspace)
    moved = rebased.draft
    if gone:  # the agent may still write their lines from memory
        paths = {file.path for change in gone for file in change.files}
        held = await checkouts.read_start(stored.proposal)
        arrived = await asyncio.to_thread(edits_between, held, old)
        held = with_edits(held, (edit for edit in arrived if edit.path in paths))
        moved = await asyncio.to_thread(with_known_files, moved, held, new)
    news = (
        unstacked_message(list(map(change_title, gone))),
        rebased_message(rebased.conflicts, rebased.changed),
    )
    is_unjudged = stored.is_unjudged and not rebased.conflicts
    return msgspec.structs.replace(
        moved, is_unjudged=is_unjudged, objection=paragraphs(*news, stored.objection)
    )
