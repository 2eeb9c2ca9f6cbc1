"""Brings a person's edits of a result branch into its workspace: added commits, or rewritten history."""

import asyncio
from itertools import takewhile

import msgspec
import pygit2

from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import BadInput, GitUnavailable
from codeconvoy.schemas.job.state import GIT_ROLE
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.results import Published
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.consumers.git_worker.workspace_access import WorkspaceAccess, differences_to
from codeconvoy.workers.git.incoming import Differences, Lineage, contains
from codeconvoy.workers.git.merged import is_merged
from codeconvoy.workers.git.source import Source, ref_tip
from codeconvoy.workers.git.trees import changed_files
from codeconvoy.workers.git.writing.publish import confirm_tip
from codeconvoy.workers.runtime.projection.protocol import WorkspaceView

_TRIES = 10


async def read_branch(access: WorkspaceAccess, name: str, source: Source) -> tuple[WorkspaceView, str | None]:
    """Read a workspace and the tip of its branch, with no publication recorded in between.

    Otherwise another worker's publication could look like a person's reset or rewrite.

    Raises:
        Unavailable: the remote can't be reached, or publications keep coming.
    """
    view = await access.view(name)
    for _ in range(_TRIES):
        published = view.published.commit if view.published else None
        tip = await asyncio.to_thread(confirm_tip, source, view.base.branch, published)
        before = view
        view = await access.view(name)
        if view.published == before.published:
            return view, tip
    raise GitUnavailable("git", f"branch {view.base.branch!a} keeps moving", "Try again")


async def take_in_branch(
    access: WorkspaceAccess, task: Task, view: WorkspaceView, source: Source, tip: str | None
) -> str:
    """Merge what people have committed to the result branch, up to `tip`, into its workspace.

    Return an empty string, or the reason why that conflicts with unpublished work.

    Raises:
        BadInput: the branch has lost all that was published.
    """
    if tip is None:
        return ""
    known = view.published
    lineage = await access.unpublished(view, source)
    if known is None or not known.change or contains(source.repo, tip, known.commit):
        return await access.take_in(source, lineage, tip, view.base.branch)
    await asyncio.to_thread(check_not_reset, source, view, known, tip)
    rewritten = await asyncio.to_thread(_rewritten_files, source.repo, lineage, known, tip)
    task_id = ids.derived("rewrite", view.name, known.commit, known.change, tip)
    if reason := await access.propose_commit(source, lineage, task_id, rewritten, tip, view.base.branch):
        return reason
    await _adopt(access, task, known, tip)
    return ""


def check_not_reset(source: Source, view: WorkspaceView, known: Published, tip: str) -> None:
    """Raise `BadInput` if a person has reset the result branch, so that it has lost the published work.

    A rewrite that keeps the work, such as a rebase, is accepted.
    """
    repo = source.repo
    base = view.base
    ref = ref_tip(source, base.ref) if base.ref != base.branch else None
    is_related = repo.merge_base(pygit2.Oid(hex=tip), pygit2.Oid(hex=base.commit)) is not None
    if is_related and not contains(repo, ref or base.commit, tip):
        return
    if known.commit not in repo or not is_merged(repo, known.commit, tip):
        short = known.commit[:12]
        reason = f"{base.branch!a} no longer contains {short}, which was published"
        remedy = f"Restore it (git branch -f {base.branch} {short}), or delete it to have it recreated"
        raise BadInput("branch", reason, remedy)


def _rewritten_files(repo: pygit2.Repository, lineage: Lineage, known: Published, tip: str) -> Differences:
    """Return the files that differ between the last publication and the commit that has replaced it."""
    if known.commit in repo:
        return changed_files(repo, known.commit, tip)
    return differences_to(repo, lineage, known.change, tip)


async def _adopt(access: WorkspaceAccess, task: Task, known: Published, tip: str) -> None:
    """Record a rewritten branch as the last publication, so that the replaced commits don't come back."""
    unpublished = await access.workspaces.changes(task.workspace, known.change)
    number = known.change + len(list(takewhile(lambda change: change.commit == tip, unpublished)))
    adopted = msgspec.structs.replace(known, commit=tip, commits=number, change=number, rewritten=number)
    task_id = ids.derived("adopt", task.task_id, task.round, tip)
    proposed = Proposed(snapshot=number, result=adopted, role=GIT_ROLE)
    await access.record(access.writer.ownerless(task.workspace, task_id, proposed))
