"""Resets a workspace to a new base, so that its work is carried within it. See `workers.result.resets`."""

import asyncio
from collections.abc import Sequence

import pygit2
from msgspec.structs import replace

from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.errors import GitUnavailable
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.consumers.git_worker.moving.open_reset import unpublished_changes
from codeconvoy.workers.consumers.git_worker.result_branch import check_not_reset
from codeconvoy.workers.consumers.git_worker.workspace_access import (
    PEOPLE,
    WorkspaceAccess,
    differences_to,
    parts_of,
)
from codeconvoy.workers.git.incoming import Lineage, contains
from codeconvoy.workers.git.merged import conflicts_of
from codeconvoy.workers.git.picks import scratch_commit, with_files_of
from codeconvoy.workers.git.pruned import protect
from codeconvoy.workers.git.source import Source
from codeconvoy.workers.git.trees import changed_files
from codeconvoy.workers.git.trial_merges import merge_commits
from codeconvoy.workers.result.resets import (
    former_bases,
    is_reset,
    is_rewind,
    last_reset,
    reset_id,
    underlying_changes,
)
from codeconvoy.workers.runtime.projection.protocol import WorkspaceView

_UNMERGED = replace(PEOPLE, strategies=(Strategy.FIRST_WRITER_WINS,))
"""A merge with a change that has just landed would keep a part of that change."""


async def reset_to_base(
    access: WorkspaceAccess, task: Task, source: Source, ref: str, *, is_update: bool = False
) -> str:
    """Reset a workspace's files to the commit of `source`, so that its goals can be carried onto that.

    Return an empty string, or the reason why the reset is not possible.

    Raises:
        Unavailable: other work has landed in between.
    """
    view = await access.view(task.workspace)
    lineage = await access.lineage(view, source)
    await access.withdraw_conflicts(source, lineage, source.commit)
    await asyncio.to_thread(protect, source, source.commit, access.cache)
    base = source.commit
    carried: list[str] = []
    # A former base that the new one lacks, such as a user's unpushed commit, is nobody's change.
    for commit in former_bases(view.base, lineage.changes):
        if commit not in source.repo or any(contains(source.repo, one, commit) for one in (base, *carried)):
            continue
        task_id = _underlying_id(source.repo, lineage, commit)
        answer = (await access.workspaces.round(view.name, task_id)).answer
        if answer is None or answer.kind is not AnswerKind.LANDED:
            merged, conflicts = await asyncio.to_thread(_merge_former, source.repo, base, commit)
            if not (conflicts and view.has_pull_request):
                base = merged
                continue
            if not is_update:  # `source` may be a clone's commit, and `commit` the forge's own base
                return f"{conflicts[0]}: the pull request builds on a commit that its base lacks"
            if reason := await _land_underlying(access, task, source, task_id, base, commit):
                return reason
        carried.append(commit)
    await _reset(access, task, source, source.commit, base, ref)
    return ""


def _merge_former(repo: pygit2.Repository, base: str, former: str) -> tuple[str, Sequence[str]]:
    """Return the merge of two bases, and its conflicting files, which get the version of the new base."""
    merged = merge_commits(repo, base, former)
    paths = conflicts_of(merged)
    for path in paths:
        del merged.conflicts[path]
    rest = repo[merged.write_tree(repo)].peel(pygit2.Tree)
    tree = with_files_of(repo, rest, repo[base].peel(pygit2.Tree), paths)
    return scratch_commit(repo, tree, [base, former]), paths


def _underlying_id(repo: pygit2.Repository, lineage: Lineage, commit: str) -> str:
    """Return the task id under which a former base lands. A reset onto it makes it nobody's change again."""
    resets = (one for one in lineage.changes if is_reset(one) and not is_rewind(one) and one.commit in repo)
    onto = (reset.number for reset in resets if contains(repo, reset.commit, commit))
    return ids.derived("underlying", lineage.workspace, commit, *onto)


async def _land_underlying(
    access: WorkspaceAccess, task: Task, source: Source, task_id: str, base: str, commit: str
) -> str:
    """Make a change of what `commit` has and `base` lacks. Return the reason if it has not landed."""
    fork = source.repo.merge_base(pygit2.Oid(hex=base), pygit2.Oid(hex=commit))
    if fork is None:
        return f"it shares no history with commit {commit[:12]}"
    await _reset(access, task, source, str(fork), str(fork), "")
    view = await access.view(task.workspace)
    edited = await asyncio.to_thread(changed_files, source.repo, str(fork), commit)
    lineage = await access.lineage(view, source)
    return await access.propose_commit(source, lineage, task_id, edited, commit, view.base.branch)


async def tip_before_push(
    access: WorkspaceAccess, view: WorkspaceView, source: Source, tip: str | None
) -> str:
    """Return the result branch's previous tip if a person has pushed to it during an unpublished reset.

    `tip` is the branch's tip now. The result is empty if there is no such reset, or no new push.
    """
    published = view.published
    if tip is None or published is None or view.base.branch == view.base.ref:
        return ""
    changes = await unpublished_changes(access, view)
    if (reset := last_reset(changes)) is None:
        return ""
    underlying = underlying_changes(view.base, await access.workspaces.changes(view.name))
    pushes = (change for change in reversed(changes) if change.taken_from == view.base.branch)
    known = next((push.commit for push in pushes if push.number not in underlying), published.commit)
    if known == tip or known not in source.repo:
        return ""
    lineage = await access.unpublished(view, source)
    own, number = await asyncio.to_thread(lineage.newest_in, source.repo, tip)
    if number > published.change and (own == tip or number >= reset.number):
        return ""  # a worker has moved the branch, and the log does not show that yet
    # A push that changes no file has only this answer.
    taken = await access.workspaces.round(view.name, _push_id(view, known, tip))
    return "" if taken.answer else known


async def rewind_for_push(
    access: WorkspaceAccess, task: Task, view: WorkspaceView, source: Source, tip: str | None
) -> bool:
    """Merge a person's push to the result branch into a workspace whose reset is not published yet.

    The person has built on the branch and not on the reset files, so the workspace's files are first set back
    to the branch. Return False if there is no such push.

    Raises:
        BadInput: the branch has lost all that was published.
        Unavailable: other work has landed in between.
    """
    known = await tip_before_push(access, view, source, tip)
    if not known or tip is None or view.published is None:
        return False
    if not contains(source.repo, tip, view.published.commit):
        await asyncio.to_thread(check_not_reset, source, view, view.published, tip)
    await _reset(access, task, source, known, known, "")
    lineage = await access.lineage(await access.view(view.name), source)
    await access.withdraw_conflicts(source, lineage, tip)
    pushed = await asyncio.to_thread(changed_files, source.repo, known, tip)
    await access.propose_commit(source, lineage, _push_id(view, known, tip), pushed, tip, view.base.branch)
    return True


def _push_id(view: WorkspaceView, known: str, tip: str) -> str:
    return ids.derived("push", view.name, known, tip)


async def _reset(
    access: WorkspaceAccess, task: Task, source: Source, commit: str, wanted: str, origin: str
) -> None:
    """Take in `commit` with the files of the commit `wanted`. What fits into no record takes several."""
    while True:
        lineage = await access.lineage(await access.view(task.workspace), source)
        differences = await asyncio.to_thread(differences_to, source.repo, lineage, lineage.last, wanted)
        edits, *further = parts_of(await access.edits(source, lineage, differences))
        proposed = access.proposed(source, lineage, commit, commit, edits, "" if further else origin)
        task_id = reset_id(task.task_id, commit, lineage.last)
        if reason := await access.propose(task.workspace, task_id, replace(proposed, terms=_UNMERGED)):
            reason = f"the workspace was not reset to commit {commit[:12]}: {reason}"
            raise GitUnavailable("git", reason, "It is retried")
        if not further:
            return
