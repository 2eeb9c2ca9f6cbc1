"""Carries one pending change onto the newest snapshot of a workspace by a merge, without its agent."""

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.parts.carried import CarriedChange
from codeconvoy.schemas.parts.meetings import Meeting, join_meetings
from codeconvoy.schemas.parts.merge_rules import MergeRule
from codeconvoy.schemas.proposals import IN_GIT, Edit, Proposed
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import CarryWork, Task
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.workers.consumers.git_worker.moving.resolution import as_resolved
from codeconvoy.workers.meetings.shared_functions import SharedFunction, name_functions
from codeconvoy.workers.runtime.projection.protocol import Records, WorkspaceFiles
from codeconvoy.workers.snapshots.draft_rebase import edits_between, merge_edits
from codeconvoy.workers.snapshots.snapshots import Snapshots, SnapshotTree
from codeconvoy.workers.snapshots.update import FileChange, with_edits

_NAMED_FILES = 5


@dataclass(frozen=True, slots=True)
class MergedChange:
    """The result of carrying one pending change onto a workspace's newest snapshot: edits and conflicts."""

    proposed: Proposed
    """Its edits, with markers in the conflicting files."""
    conflicts: Sequence[str]
    old: SnapshotTree
    """The snapshot on which the change had landed."""
    new: SnapshotTree
    unmarked: Mapping[str, str]
    """See `Move.unmarked`."""
    edited: SnapshotTree
    """`old` with the change."""
    to_read: Sequence[SharedFunction]
    """The shared functions that its author has to read. `proposed` does not record those as meetings."""


async def merge_change(
    workspaces: WorkspaceFiles,
    snapshots: Snapshots,
    task: Task,
    carried: CarriedChange,
    queued: Sequence[FileChange] = (),
) -> MergedChange:
    """Merge the edits of an earlier change, `carried`, into the newest snapshot of the task's workspace.

    The merge is the same as for a retry's draft, and the change keeps its author and its commit message. The
    `queued` edits, which wait at the gate, count as a part of the newest snapshot.

    Raises:
        AgentError, BadInput, Unavailable: a snapshot can't be read.
    """
    span = await workspaces.changes(carried.workspace, carried.numbers[0] - 1, carried.change)
    change, *revisions = (one for one in span if one.number in carried.numbers)
    old = await snapshots.read(carried.workspace, change.number - 1)
    edited = await snapshots.read(carried.workspace, carried.change)
    newest = (await workspaces.snapshot(task.workspace, (), task.after)).number
    new = with_edits(await snapshots.read(task.workspace, newest), queued)
    wanted = set(carried.paths)
    edits = [edit for edit in await asyncio.to_thread(edits_between, old, edited) if edit.path in wanted]
    old, edits = await as_resolved(snapshots, carried, old, edits)
    # An approval does not cover a merge by the rules that need a check.
    all_rules = (
        task.terms.is_gated and not change.reviewed_by and Strategy.STRUCTURAL in task.terms.strategies
    )
    move, merged = await asyncio.to_thread(merge_edits, edits, old, new, all_rules, follows_moves=all_rules)
    message = change.summary if change.commit else change.message
    if revisions:
        message = "\n\n".join(dict.fromkeys(one.message or one.summary for one in (change, *revisions)))
    shared = move.to_confirm if carried.commits and not (carried.follows_choice or change.commit) else ()
    to_read = shared if carried.reads_meetings and carried.author.role else ()
    unread = (
        Meeting(
            path=function.path,
            function=function.title,
            task_id=task.task_id,
            other_task_id="",
            other_title=carried.commits,
        )
        for function in shared
        if not (to_read or function.path in move.conflicts)  # else its author reads that file
    )
    proposed = Proposed(
        snapshot=newest,
        began=newest,
        edits=tuple([await _edit_of(workspaces, task.workspace, edit) for edit in merged]),
        # Reviewers and the rules of its own job have accepted the change.
        terms=replace(task.terms, hold=False, quota=None, protect=(), may_be_slow=True),
        result=Worked(delivered=carried.delivered),
        agent_id=change.agent_id,
        role=change.role,
        summary=change.summary,
        message=message,
        rules=(MergeRule.MOVES.value,) if move.moved_code else (),
        weakened=tuple(finding for one in (change, *revisions) for finding in one.weakened),
        meetings=join_meetings(unread),
    )
    return MergedChange(proposed, sorted(move.conflicts), old, new, move.unmarked, edited, to_read)


async def carry_change(
    workspaces: WorkspaceFiles, records: Records | None, snapshots: Snapshots, task: Task, work: CarryWork
) -> Proposed:
    """Return a proposal that repeats an earlier change on the workspace's newest snapshot, like a rebase.

    Raises: AgentError: the change conflicts, or both sides have changed one function, so its agent is needed.
    """
    queued = await _read_queued_edits(records, task.workspace, work.stacked_on)
    merged = await merge_change(workspaces, snapshots, task, work.carried, queued)
    if merged.conflicts:
        raise AgentError(f"it conflicts in {first_names(merged.conflicts, _NAMED_FILES)}")
    if merged.to_read:
        raise AgentError(f"both sides changed {name_functions(merged.to_read)}")
    return replace(merged.proposed, is_stacked=bool(work.stacked_on))


async def _read_queued_edits(
    records: Records | None, workspace: str, offsets: Sequence[int]
) -> list[FileChange]:
    """Return the last edit of each file in some proposals of `carry_change`."""
    edits: dict[str, Edit] = {}
    for offset in offsets:
        record = await records.proposal(workspace, offset) if records else None
        if record is None or not isinstance(record.payload, Proposed):
            raise AgentError("the change before it can't be read")
        edits |= {edit.path: edit for edit in record.payload.edits}
    return [FileChange(edit.path, edit.base, edit.result, edit.content) for edit in edits.values()]


async def _edit_of(workspaces: WorkspaceFiles, workspace: str, change: FileChange) -> Edit:
    versions = await workspaces.versions(workspace, change.path)
    offsets = (version.offset for version in reversed(versions) if version.entry == change.before)
    return Edit(
        path=change.path,
        base=change.before,
        result=change.after,
        found_at=next(offsets, IN_GIT),
        content=change.content,
    )
