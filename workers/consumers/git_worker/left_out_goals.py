"""Names the earlier goals that a job starts without, although the user may expect them."""

import asyncio
from collections.abc import Collection, Iterable, Sequence

from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.workers.consumers.git_worker.moving.plan import read_jobs
from codeconvoy.workers.consumers.git_worker.read_ledger import read_ledger
from codeconvoy.workers.consumers.git_worker.workspace_access import WorkspaceAccess
from codeconvoy.workers.git.source import Source, ref_tip
from codeconvoy.workers.git.writing.commit_text import subject_from
from codeconvoy.workers.git.writing.publish import branch_tip
from codeconvoy.workers.result.carrying import carried_files
from codeconvoy.workers.result.edited_copies import describe_presumed
from codeconvoy.workers.result.goals import authors_of_changes
from codeconvoy.workers.result.identity import is_abandoned, last_workspaces, read_followed, repository_name
from codeconvoy.workers.runtime.projection.protocol import Change, WorkspaceView

_SHORT_ID = 8
_TITLES_SHOWN = 3
_MAX_SENTENCES = 20


async def describe_left_out(
    access: WorkspaceAccess, task: Task, source: Source, view: WorkspaceView, before: WorkspaceView | None
) -> tuple[str, ...]:
    """Return notes for the user on earlier goals that are missing from the workspace `view` of a new job.

    These are goals that count as applied because a commit of the user has similar content, and pending goals
    of a branch that was deleted. `before` is the workspace that the task names, as it was before the import.
    """
    known = before.applied.presumed if before and before.name == view.name else ()
    sentences = await _describe_presumed(access, task, view, known)
    is_new_successor = view.base.follows and not view.changes
    if is_new_successor and (replaced := await access.workspaces.view(view.base.follows)):
        sentences += await _describe_presumed(access, task, replaced, ())
    for name in await asyncio.to_thread(last_workspaces, source.repo):
        other = await read_followed(access.workspaces, name)
        if other is not None and await asyncio.to_thread(_has_lost_branch, other, view, source):
            sentences += await _describe_pending(access, task, source, other)
    if (more := len(sentences) - _MAX_SENTENCES) > 0:
        return (*sentences[:_MAX_SENTENCES], f"For {more} more, see `convoy status`")
    return tuple(sentences)


async def _describe_presumed(
    access: WorkspaceAccess, task: Task, view: WorkspaceView, known: Collection[int]
) -> list[str]:
    if not (numbers := set(view.applied.presumed).difference(known)):
        return []
    changes = [change for change in await access.workspaces.changes(view.name) if change.number in numbers]
    titles = _titles_by_goal(changes, await read_jobs(access, task, view.name))
    return [describe_presumed(title, goal_id[:_SHORT_ID]) for goal_id, title in titles.items()]


def _has_lost_branch(other: WorkspaceView, own: WorkspaceView, source: Source) -> bool:
    """Return whether another result of the same owner and repository follows a branch that is gone."""
    base = other.base
    if other.has_pull_request or base.ref == base.commit or base.owner not in (None, own.base.owner):
        return False
    if ref_tip(source, base.ref) is not None and (is_abandoned(own) or not is_abandoned(other)):
        return False
    return repository_name(base.repository) == repository_name(own.base.repository, own.base.identity)


async def _describe_pending(
    access: WorkspaceAccess, task: Task, source: Source, view: WorkspaceView
) -> list[str]:
    base = view.base
    tip = await asyncio.to_thread(branch_tip, source, base.branch)
    ledger = await read_ledger(access, view, source, tip)
    if not ledger.pending:
        return []
    jobs = await read_jobs(access, task, view.name)
    carried = carried_files(state for job in jobs for state in job.tasks.values())
    pending = [
        change
        for change in ledger.pending
        if not (change.commit or change.reverts)
        and any((view.name, change.number, path) not in carried for path in ledger.kept_paths(change))
    ]
    if not (titles := [f"“{title}”" for title in _titles_by_goal(pending, jobs).values()]):
        return []
    return [
        f"Not included, since the branch {base.ref} is gone: {first_names(titles, _TITLES_SHOWN)}. "
        f"Delete {base.branch} to drop that work, or get it: convoy apply {pending[-1].job_id[:_SHORT_ID]}"
    ]


def _titles_by_goal(changes: Iterable[Change], jobs: Sequence[JobState]) -> dict[str, str]:
    authors = authors_of_changes(jobs)
    tasks = (authors[change.task_id].task for change in changes if change.task_id in authors)
    return {task.goal_id: subject_from(task.goal) or task.path for task in tasks}
