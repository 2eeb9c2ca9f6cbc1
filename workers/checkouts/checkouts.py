"""Makes checkouts of workspaces. One object serves all agents of a process."""

import asyncio
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.proposals import Edit, ProposalRecord, Proposed, StoredResult
from codeconvoy.workers.checkouts.checkout import Checkout
from codeconvoy.workers.checkouts.overlay import Overlay
from codeconvoy.workers.checkouts.sandboxed_git import GitRunner
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.git.linked_worktrees import existing_worktree, main_worktree
from codeconvoy.workers.merge.lines.markers import has_conflict, original_of
from codeconvoy.workers.runtime.projection.protocol import Change, WorkspaceFiles, WorkspaceView
from codeconvoy.workers.snapshots.draft_rebase import (
    Rebased,
    cherry_pick,
    edits_between,
    rebase_draft,
    with_known_files,
)
from codeconvoy.workers.snapshots.snapshots import Snapshots, SnapshotTree
from codeconvoy.workers.snapshots.update import FileChange, with_edits

_AT_ONCE = 2
"""The most checkouts written at once. Without a limit, all agents would start as late as the last."""


class Checkouts:
    """Opens checkouts. None of them sees what is written to another."""

    def __init__(self, files: FileReader, snapshots: Snapshots | None = None) -> None:
        self._files = files
        self.snapshots = snapshots or Snapshots(files)
        self._writing = asyncio.Semaphore(_AT_ONCE)

    @property
    def files(self) -> FileReader:
        return self._files

    async def open(
        self,
        workspace: str,
        path: Path,
        number: int | None = None,
        overlay: Overlay | None = None,
        git: GitRunner | None = None,
        outdated: Collection[str] = (),
    ) -> Checkout:
        """Write a snapshot of a workspace to an empty directory.

        Args:
            number: the last change that the snapshot holds, which the projection has reached; None: the
                newest one.
            overlay: what `mount_snapshot` has mounted at the directory.
            git: reads the commits that a program makes there.
            outdated: the files that must look newer than the build caches which will be added.

        Raises:
            AgentError: the workspace is not open.
            BadInput: its tree is too large, or its repository can't be read.
            Unavailable: the projection is too far behind, or a content can't be read.
        """
        if number is None:
            number = (await self._files.workspaces.snapshot(workspace, ())).number
        tree = await self.snapshots.read(workspace, number)
        newer = _Newer(self._files.workspaces, self.snapshots, workspace)
        async with self._writing:
            return await asyncio.to_thread(Checkout, path, tree, newer, overlay, git, outdated)

    async def reopen(
        self,
        path: Path,
        left: StoredResult,
        number: int,
        overlay: Overlay | None = None,
        git: GitRunner | None = None,
        all_rules: bool = False,
        outdated: Collection[str] = (),
        follows_moves: bool = False,
    ) -> tuple[Checkout, Mapping[str, str]]:
        """Make a checkout in the empty directory `path` in which an agent continues its draft, `left`.

        Its edits are on top, unless they have landed.

        Args:
            left: the draft of the last time that the program has worked on its task.
            number: the last change that the snapshot holds, unless the program has seen a later one.
            overlay, git, outdated: as for `open`.
            all_rules, follows_moves: as for `Checkout.move_to`.

        Returns:
            The checkout, and its files with conflicts, with the reason.

        Raises:
            AgentError, BadInput, Unavailable: as for `open`.
        """
        record = left.proposal
        workspace = record.workspace
        draft = record.payload
        if not isinstance(draft, Proposed):
            return await self.open(workspace, path, number, overlay, git, outdated), {}
        number = max(number, draft.snapshot)
        if has_landed(record, await self._files.workspaces.changes(workspace, draft.snapshot, number)):
            return await self.open(workspace, path, number, overlay, git, outdated), {}
        checkout = await self.open(workspace, path, draft.snapshot, overlay, git, outdated)
        edits = [file_change(edit, checkout.tree) for edit in draft.edits]
        await asyncio.to_thread(checkout.write_edits, edits)
        moved = await checkout.move_to(number, all_rules=all_rules, follows_moves=follows_moves)
        held = {edit.path: "it holds conflict markers" for edit in edits if has_conflict(edit.content or b"")}
        aside = (original_of(edit.path) for edit in edits if edit.before is None)
        held |= dict.fromkeys(filter(None, aside), "your version was set aside")
        return checkout, {**held, **moved.conflicts}

    async def rebase(
        self, left: StoredResult, workspace: str, number: int, follows_moves: bool = False
    ) -> Rebased:
        """Rebase the draft of another workspace onto a snapshot of this one.

        Raises:
            BadInput: the draft belongs to another repository.
            AgentError, Unavailable: as for `open`.
        """
        record = left.proposal
        draft = left.proposal.payload
        views = [await self._files.workspaces.view(name) for name in (record.workspace, workspace)]
        if not isinstance(draft, Proposed) or not _share_repository(*views):
            raise BadInput(
                "retry", f"task {record.task_id} has no draft of this repository", "Use `convoy retry`"
            )
        old = await self.snapshots.read(record.workspace, draft.snapshot)
        new = await self.snapshots.read(workspace, number)
        edits = [file_change(edit, old) for edit in draft.edits]
        changes = await self._files.workspaces.changes(record.workspace, draft.start)
        if has_landed(record, changes):
            old = with_edits(old, edits)
            edits = []  # people may have changed or dropped that work since
        rebased = await asyncio.to_thread(rebase_draft, left, edits, old, new, workspace, follows_moves)
        if workspace == record.workspace:
            return rebased
        held = await self.read_start(record)
        # Work may have reached the agent during its turn, and have been dropped since.
        arrived = await asyncio.to_thread(edits_between, held, old)
        held = with_edits(held, (edit for edit in arrived if edit.before == new.files.get(edit.path)))
        moved = await asyncio.to_thread(with_known_files, rebased.draft, held, new)
        return rebased._replace(draft=moved)

    async def read_start(self, record: ProposalRecord) -> SnapshotTree:
        """Return the snapshot that a draft's agent began with, plus only its own landed changes."""
        draft = record.payload
        assert isinstance(draft, Proposed), "a draft holds edits"
        held = await self.snapshots.read(record.workspace, draft.start)
        for change in await self._files.workspaces.changes(record.workspace, draft.start):
            if change.task_id in (record.task_id, *draft.authors):
                before = await self.snapshots.read(record.workspace, change.number - 1)
                after = await self.snapshots.read(record.workspace, change.number)
                held = await asyncio.to_thread(cherry_pick, held, before, after)
        return held


@dataclass(frozen=True, slots=True)
class _Newer:
    """Reads newer snapshots of a workspace, for its checkouts."""

    workspaces: WorkspaceFiles
    snapshots: Snapshots
    workspace: str

    async def read(self, number: int) -> SnapshotTree:
        return await self.snapshots.read(self.workspace, number)

    async def changed_paths(self, since: int, number: int) -> set[str]:
        changes = await self.workspaces.changes(self.workspace, since, number)
        return {path for change in changes for path, _, _ in change.files}


def file_change(edit: Edit, tree: SnapshotTree) -> FileChange:
    content = edit.content
    if content is None and edit.result is not None:  # only the mode has changed
        content = tree.contents.read(edit.result.blob)
    return FileChange(edit.path, edit.base, edit.result, content)


def has_landed(draft: ProposalRecord, changes: Sequence[Change]) -> bool:
    # A conflict is resolved in the same round, or by a person in a later one.
    return any(change.has_work_of(draft.task_id, draft.round) for change in changes)


def _share_repository(one: WorkspaceView | None, other: WorkspaceView | None) -> bool:
    if one is None or other is None:
        return one is other
    paths = (existing_worktree(base.repository, base.identity) for base in (one.base, other.base))
    return len({main_worktree(Path(path)) for path in paths}) == 1
