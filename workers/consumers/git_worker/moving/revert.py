"""Takes the changes of a job or a goal out of a workspace, by an ordinary change.

If later edits of others can't be separated from the job's, the file is left as it is and reported.
"""

import asyncio
from collections.abc import Mapping, Sequence
from functools import partial

import msgspec

from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.errors import AgentError, BadInput
from codeconvoy.schemas.job.state import GIT_ROLE, TaskState
from codeconvoy.schemas.parts.merge_rules import MergeRule
from codeconvoy.schemas.proposals import MAX_EDITS, Edit, Proposed
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import RevertWork, Task
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.workers.consumers.git_worker.moving.moved_lines import revert_moved_lines
from codeconvoy.workers.consumers.git_worker.moving.shared_lines import check_separable
from codeconvoy.workers.consumers.git_worker.workspace_access import MERGE_SECONDS, WorkspaceAccess, parts_of
from codeconvoy.workers.git.attributes import names_above
from codeconvoy.workers.git.contents import read_contents
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.git.rebase.operation import MergeTerms
from codeconvoy.workers.git.rebase.versions import Version, replay_without
from codeconvoy.workers.git.writing.commit_text import subject_from
from codeconvoy.workers.result.file_versions import own_steps, reverted
from codeconvoy.workers.result.goals import authors_of_changes
from codeconvoy.workers.result.ledger import ResultLedger
from codeconvoy.workers.result.resets import taken_out
from codeconvoy.workers.runtime.projection.protocol import Change, SeenFile, WorkspaceView
from codeconvoy.workers.runtime.projection.undoes import (
    is_undo,
    is_undo_across_moves,
    moves_of,
    undone_by_path,
)
from codeconvoy.workers.snapshots.snapshots import Snapshots

_NAMED = 5
"""The most files that a summary names."""


async def revert(access: WorkspaceAccess, snapshots: Snapshots, task: Task, work: RevertWork) -> Proposed:
    """Return a proposal that undoes the changes of a job, or of some of its goals, in the task's workspace.

    A file on which others have built stays as it is, and the proposal's summary names it. If the edits don't
    fit into one record, all but the last part are landed here. A repeated task undoes only what is left.

    Raises:
        AgentError: one of several changes has not landed.
        BadInput: the workspace is not open, or a user's goal can't be taken back as a whole.
        Unavailable: a content can't be read.
    """
    view = await access.workspaces.view(task.workspace)
    if view is None:
        raise BadInput("workspace", f"{task.workspace!a} is not open", "Name the workspace of the job")
    changes = await access.workspaces.changes(task.workspace)
    last_out = taken_out(changes)
    own = [
        change
        for change in changes
        if not change.commit  # a person's commit is taken in under the id of the job that finds it
        and work.covers(change.job_id, change.task_id)
        and (change.number > last_out or change.number in view.applied)
    ]
    if own and not task.job_id:
        await check_separable(access, snapshots, task, ResultLedger(view, changes), own, work.paths)
    tasks = tuple(dict.fromkeys(change.task_id for change in own)) if work.rescues else work.tasks
    followed: Mapping[str, Version | None] = {}
    if task.terms.is_gated and not (task.job_id or work.paths):
        followed = await revert_moved_lines(snapshots, task.workspace, own, changes)
    take_out = partial(_take_out, access, task, work, view, changes, own)
    snapshot, edits, stayed, obstacles = await take_out(followed)
    if stayed and followed and not work.tasks:  # an undo across moves counts for all files of its changes
        followed = {}
        snapshot, edits, stayed, obstacles = await take_out(followed)
    later = await _describe_later(access, [change for change in changes if change.number in obstacles])
    if stayed and work.tasks and not work.paths and not task.job_id:  # half a goal is of no use
        reason = f"others have built on {first_names(stayed, _NAMED)}{later}"
        raise BadInput("TASK", reason, "Drop the later work first, or single files: --file PATH")
    whole = Proposed(
        snapshot=snapshot,
        terms=task.terms,
        result=Worked(reverts=work.job_id, reverted_tasks=tasks, stayed=tuple(stayed)),
        role=GIT_ROLE,
        rules=(MergeRule.MOVES.value,) if followed else (),
        summary=_summary(work, len(edits), stayed, titles="" if task.job_id else task.goal) + later,
    )
    if own and not task.job_id:
        message = _message(own, whole.summary, is_whole=not (stayed or work.paths))
        whole = msgspec.structs.replace(whole, message=message)
    *parts, last = parts_of(edits, MAX_EDITS)
    for part in parts:
        await _land(access, task, msgspec.structs.replace(whole, edits=tuple(part)))
    return msgspec.structs.replace(whole, edits=tuple(last))


async def _take_out(
    access: WorkspaceAccess,
    task: Task,
    work: RevertWork,
    view: WorkspaceView,
    changes: Sequence[Change],
    own: Sequence[Change],
    followed: Mapping[str, Version | None],
) -> tuple[int, list[Edit], list[str], set[int]]:
    """Return a snapshot, the edits that undo `own` in it, the files that stay, and the changes in the way."""
    changed = dict.fromkeys(path for change in own for path, _, _ in change.files)
    moves = _later_moves(changes, own)
    histories: dict[str, Sequence[SeenFile]] = {}
    for path in {**changed, **followed}:
        if not work.paths or path in work.paths:
            history = await _history(access, task.workspace, path, moves)
            histories.setdefault(history[-1].path, history)
    paths = list(histories)
    now = await access.workspaces.snapshot(task.workspace, paths, max(task.after, view.changes))
    edits: list[Edit] = []
    stayed: list[str] = []
    obstacles: set[int] = set()
    numbers = {change.number for change in own}
    is_drop = not task.job_id and not any(number in view.applied for number in numbers)
    removal = _Removal(changes, numbers, await _read_terms(access, task, paths) if is_drop else None)
    for path in paths:
        # The file may have changed between the reading of its history and the snapshot.
        latest = await access.workspaces.versions(task.workspace, path)
        versions = [*histories[path], *(one for one in latest if one.change > histories[path][-1].change)]
        known = await read_contents(access.workspaces, task.workspace, versions, view.base, access.cache)
        file = now.files[path]
        known = [version for version in known if version.change <= now.number]
        if path in followed:
            # If the file has changed since, the proposal is merged like any other.
            file = next((one for one in reversed(known) if one.change <= changes[-1].number), SeenFile(path))
            without = followed[path]
        else:
            without = await asyncio.to_thread(removal.apply, known)
        if without is None:
            stayed.append(path)
            if not task.job_id and len(stayed) <= _NAMED:
                obstacles.add(await asyncio.to_thread(removal.find_obstacle, known))
        elif without.entry != file.entry:
            edits.append(_edit(file, without))
    return now.number, edits, stayed, obstacles - numbers


async def _read_terms(access: WorkspaceAccess, task: Task, paths: Sequence[str]) -> MergeTerms:
    snapshot = await FileReader(access.workspaces, access.cache).snapshot(task.workspace, names_above(paths))
    return MergeTerms(task.terms.is_gated, {path: file.content for path, file in snapshot.files.items()}.get)


class _Removal:
    """Takes the `own` changes of a workspace out of its files."""

    def __init__(self, changes: Sequence[Change], own: set[int], drop_terms: MergeTerms | None) -> None:
        """Without `drop_terms`, the changes are reverted."""
        self._own = own
        # An undo that has followed moved code changes other lines than its goal did, so it is replayed.
        exact = [change for change in changes if not is_undo_across_moves(change)]
        self._undone = undone_by_path(exact)
        self._undoes = {change.number for change in exact if is_undo(change)}
        self._taken_out = taken_out(changes)
        self._drop_terms = drop_terms

    def apply(self, versions: Sequence[SeenFile]) -> Version | None:
        """Return a file's last version without the `own` changes; None if later changes build on them."""
        last = versions[-1]
        undone = {one.change for one in versions if one.change in self._undone.get(one.path, ())}
        if self._drop_terms is None:
            return reverted(Version(last.entry, last.content), own_steps(versions, self._own, undone))
        left_out = set(self._own)
        # An undo can't be replayed without these changes, so its work is left out instead.
        if any(one.change in self._undoes and one.change > min(self._own) for one in versions):
            left_out |= {number for number in undone | self._undoes if number > self._taken_out}
        return replay_without(versions, left_out, self._drop_terms)

    def find_obstacle(self, versions: Sequence[SeenFile]) -> int:
        """Return the number of the later change to a file that prevents undoing the `own` changes."""
        for index in reversed(range(1, len(versions))):
            if self.apply(versions[:index]) is not None:
                return versions[index].change
        return versions[0].change


async def _describe_later(access: WorkspaceAccess, changes: Sequence[Change]) -> str:
    """Return a clause that names the work in the way of an undo, the latest first; empty for none."""
    job_ids = {change.job_id for change in changes if change.job_id}
    jobs = [await access.jobs.job(job_id) for job_id in job_ids] if access.jobs else []
    authors = authors_of_changes(filter(None, jobs))
    names = dict.fromkeys(_name_of(change, authors.get(change.task_id)) for change in reversed(changes))
    return f"; the later work is {', '.join(names)}" if names else ""


def _name_of(change: Change, author: TaskState | None) -> str:
    if change.commit:
        return f"in the commits up to {change.commit[:12]}"
    text = author.task.goal if author and not author.task.path else change.message or change.summary
    title = f"“{subject_from(text) or change.role}”"
    goal_id = author.task.goal_id if author else change.task_id
    return f"{goal_id[:8]} {title}" if change.job_id else title


def _later_moves(changes: Sequence[Change], own: Sequence[Change]) -> dict[int, Mapping[str, str]]:
    """Return the moves of the files of `own` changes that others have made since, by change."""
    numbers = {change.number for change in own}
    paths: set[str] = set()
    moves: dict[int, Mapping[str, str]] = {}
    for change in changes:
        if change.number in numbers:
            paths.update(file.path for file in change.files)
        elif moved := {
            old: new for old, new in moves_of(change).items() if old in paths and not change.reverts
        }:
            moves[change.number] = moved
            paths.update(moved.values())
    return moves


async def _history(
    access: WorkspaceAccess, workspace: str, path: str, moves: Mapping[int, Mapping[str, str]]
) -> Sequence[SeenFile]:
    """Return the versions of a file, and after each move those of its new path."""
    versions = await access.workspaces.versions(workspace, path)
    for number, moved in moves.items():
        if path in moved and versions[-1].change == number:  # else another file has taken the old path
            path = moved[path]
            later = await access.workspaces.versions(workspace, path)
            versions = [*versions[:-1], *(version for version in later if version.change >= number)]
    return versions


async def _land(access: WorkspaceAccess, task: Task, part: Proposed) -> None:
    # Named by its files: if the task comes again, fewer are left, and another part is another proposal.
    part_id = ids.derived("revert", task.task_id, task.round, *(edit.path for edit in part.edits))
    answer = await access.writer.answer(access.writer.further(task, part_id, part), MERGE_SECONDS)
    if answer is None or answer.kind is not AnswerKind.LANDED:
        reason = answer.reason if answer else "it is still being merged"
        raise AgentError(
            f"{part.edits[0].path} and {len(part.edits) - 1} more stay: {reason}", retryable=True
        )


def _edit(file: SeenFile, without: Version) -> Edit:
    is_same_content = file.entry and without.entry and file.entry.blob == without.entry.blob
    new_content = None if is_same_content else without.content
    return Edit(
        path=file.path,
        base=file.entry,
        result=without.entry,
        found_at=file.offset,
        content=new_content,
    )


def _message(own: Sequence[Change], summary: str, *, is_whole: bool) -> str:
    """Return the commit message of a user's undo, which names the work as `git revert` does."""
    more = f" and {len(own) - 1} more" if own[1:] else ""
    title = f'Revert {"" if is_whole else "a part of "}"{own[0].summary or own[0].role}"{more}'
    return f"{title}\n\n{summary[:1].upper()}{summary[1:]}."


def _summary(work: RevertWork, count: int, stayed: Sequence[str], *, titles: str) -> str:
    files = "1 file" if count == 1 else f"{count} files"
    owner = titles or f"job {work.job_id[:8]}"
    done = f"undo {files} of {owner}" if count else "nothing to undo"
    if not stayed:
        return done
    named = ", ".join(stayed[:_NAMED]) + (" …" if len(stayed) > _NAMED else "")
    return f"{done}; others have built on {named}, which stay"
