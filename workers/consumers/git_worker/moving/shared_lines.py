"""Refuses to undo a goal whose lines a person has resolved together with those of other goals.

Suppose that goals A and B edit the same lines, and that the user resolves a conflict there by hand. Nothing
shows which part of the new lines is whose, so carrying gives them all to A. An undo of A would then remove
B's work too, and an undo of B would leave B's work in place.
"""

import asyncio
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import TaskState
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.consumers.git_worker.moving.plan import read_jobs
from codeconvoy.workers.consumers.git_worker.moving.resolution import read_edit, read_file
from codeconvoy.workers.consumers.git_worker.workspace_access import WorkspaceAccess
from codeconvoy.workers.git.incoming import Lineage
from codeconvoy.workers.git.source import Source, ref_tip
from codeconvoy.workers.result.goals import authors_of_changes
from codeconvoy.workers.result.ledger import ResultLedger
from codeconvoy.workers.result.resolutions import Resolution, read_resolution
from codeconvoy.workers.result.resolved_lines import TextEdit, is_separable
from codeconvoy.workers.runtime.projection.protocol import Change, WorkspaceView
from codeconvoy.workers.snapshots.snapshots import Snapshots


@dataclass(frozen=True, slots=True)
class _ResolvedFile:
    """A file that a person has resolved in `commit`, on top of the user's commit `onto`."""

    path: str
    commit: str
    onto: str
    workspace: str
    numbers: Sequence[int]
    """The changes of `workspace` that the resolution holds."""
    undone: Collection[int]
    is_whole: bool = False
    """All of them were carried as one change."""


async def check_separable(
    access: WorkspaceAccess,
    snapshots: Snapshots,
    task: Task,
    ledger: ResultLedger,
    own: Sequence[Change],
    paths: Collection[str],
) -> None:
    """Refuse to undo the `own` changes if a person has resolved their lines together with other goals'.

    Only the files in `paths` are examined, or all files if that is empty. The error is `BadInput`.
    """
    view = ledger.view
    source = (await snapshots.read(view.name, own[-1].number)).repositories.source
    resolution = await asyncio.to_thread(_read_resolution, source, view, await access.lineage(view, source))
    authors = authors_of_changes(await read_jobs(access, task, view.name))
    for file in (*_resolved_here(ledger, resolution, own), *_resolved_before_carrying(authors, own)):
        is_shared = {number in file.undone for number in file.numbers} == {True, False}
        if is_shared and (not paths or file.path in paths) and not await _divides(snapshots, source, file):
            reason = (
                f"commit {file.commit[:12]} has resolved {file.path} for this work and other goals at once"
            )
            raise BadInput("resolution", reason, 'Have its agent remove the work: convoy tell GOAL "…"')


def _read_resolution(source: Source, view: WorkspaceView, lineage: Lineage) -> Resolution:
    tip = ref_tip(source, view.base.branch) or (view.published.commit if view.published else "")
    heads = [change.commit for change in lineage.changes if change.taken_from == view.base.ref]
    return read_resolution(
        source.repo, lineage, tip, [*heads, ref_tip(source, view.base.ref) or source.commit]
    )


def _resolved_here(
    ledger: ResultLedger, resolution: Resolution, own: Sequence[Change]
) -> Iterator[_ResolvedFile]:
    held = [change for change in ledger.changes if change.number in resolution.changes and not change.commit]
    undone = {change.number for change in own}
    # The undo has recorded its drop already.
    kept = [change for change in held if change.number in undone or ledger.kept_paths(change)]
    for path in sorted(resolution.paths | resolution.further):
        editors = [change for change in kept if any(file.path == path for file in change.files)]
        numbers = [change.number for change in editors or kept]
        yield _ResolvedFile(path, resolution.commit, resolution.onto, ledger.view.name, numbers, undone)


def _resolved_before_carrying(
    authors: Mapping[str, TaskState], own: Sequence[Change]
) -> Iterator[_ResolvedFile]:
    goal_ids = {authors[change.task_id].task.goal_id for change in own if change.task_id in authors}
    tasks = [state.task for state in authors.values() if state.task.goal_id in goal_ids]
    copies = [task.carried for task in tasks if task.carried]
    for copy in copies:
        if (resolution := copy.resolution) is None:
            continue
        undone = {number for other in copies if other.workspace == copy.workspace for number in other.numbers}
        for file in resolution.files:
            if file.is_resolved or resolution.is_whole:
                place = (file.path, resolution.commit, resolution.onto, copy.workspace)
                yield _ResolvedFile(*place, file.lacking, undone, resolution.is_whole)


async def _divides(snapshots: Snapshots, source: Source, file: _ResolvedFile) -> bool:
    """Return whether each resolved line belongs only to undone changes, or only to others."""
    if file.is_whole or file.commit not in source.repo:
        return False
    before = await asyncio.to_thread(read_file, source.repo, file.onto, file.path)
    after = await asyncio.to_thread(read_file, source.repo, file.commit, file.path)
    if before.content is None or after.content is None:
        return False
    edits = {number: await read_edit(snapshots, file.workspace, number, file.path) for number in file.numbers}
    return await asyncio.to_thread(is_separable, file.undone, TextEdit(before.content, after.content), edits)
