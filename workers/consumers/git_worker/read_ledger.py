"""Finds out for the git worker which changes of a result are applied, pending or dropped.

The answer for one workspace is a `ResultLedger`. Newly applied changes are also recorded on `proposals`.
"""

import asyncio
from collections.abc import Sequence
from dataclasses import replace

from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.proposals import ChangesApplied
from codeconvoy.workers.consumers.git_worker.workspace_access import WorkspaceAccess
from codeconvoy.workers.git.incoming import Lineage
from codeconvoy.workers.git.pruned import borrow
from codeconvoy.workers.git.source import Source
from codeconvoy.workers.git.writing.publish import branch_tip, confirm_tip
from codeconvoy.workers.result.carrying import KeptChanges, kept_changes
from codeconvoy.workers.result.directories import latest_by_directory
from codeconvoy.workers.result.goals import authors_of_changes, origins_of
from codeconvoy.workers.result.ledger import ResultLedger
from codeconvoy.workers.result.merges import read_merges
from codeconvoy.workers.result.observing import ResultBranch, observe
from codeconvoy.workers.result.resets import last_reset
from codeconvoy.workers.result.resolutions import read_resolution
from codeconvoy.workers.runtime.projection.protocol import WorkspaceView


async def read_ledger(
    access: WorkspaceAccess, view: WorkspaceView, source: Source, tip: str | None
) -> ResultLedger:
    """Return which changes of a workspace are applied, pending or dropped, compared with the user's branch.

    `source` has the commit of the user's branch, and `tip` is that of the result branch.
    """
    lineage = await access.lineage(view, source)

    def read() -> ResultLedger:
        taken = [change.commit for change in lineage.changes if change.commit]
        borrow(source, [view.base.commit, *taken], access.cache)
        result = ResultBranch.of(source.repo, view, tip)
        seen = observe(source.repo, result, source.commit)
        merges = read_merges(source.repo, view, lineage.changes, source.commit, result.former_heads)
        of_ref = (one.commit for one in lineage.changes if one.commit and one.taken_from == view.base.ref)
        heads = [source.commit, *result.former_heads, *of_ref]
        resolution = read_resolution(source.repo, lineage, tip or result.published, heads)
        is_red_discarded = _is_red_discarded(source, lineage, tip)
        return ResultLedger(view, lineage.changes, seen, merges, is_red_discarded, resolution)

    return await asyncio.to_thread(read)


async def record_ledger(
    access: WorkspaceAccess, view: WorkspaceView, source: Source, tip: str | None
) -> ResultLedger:
    """Return `read_ledger`'s result, and write `ChangesApplied` if the user has applied further changes."""
    ledger = await read_ledger(access, view, source, tip)
    if ledger.needs_record:
        applied = ChangesApplied(applied=ledger.seen.applied)
        await access.record(access.writer.ownerless(view.name, "", applied))
    return ledger


async def read_kept_changes(
    access: WorkspaceAccess,
    view: WorkspaceView,
    source: Source,
    jobs: Sequence[JobState],
    *,
    is_continued: bool = False,
) -> KeptChanges:
    """Return the pending changes of a workspace, and of those that it has replaced.

    A workspace that `is_continued` keeps its work if its branch was deleted, since that is written again.
    """
    ledgers = []
    for one in reversed([view, *await predecessors(access, view)]):
        published = one.published.commit if one.published else None
        tip = await asyncio.to_thread(confirm_tip, source, one.base.branch, published)
        ledger = await read_ledger(access, one, source, tip)
        if is_continued and one is view and last_reset(ledger.changes):
            ledger = replace(ledger, seen=replace(ledger.seen, is_exhausted=False), is_red_discarded=False)
        ledgers.append(ledger)
    return kept_changes(ledgers, jobs)


async def predecessors(access: WorkspaceAccess, view: WorkspaceView) -> list[WorkspaceView]:
    """Return the earlier workspaces whose pending changes are carried into this one, the latest first."""
    oldest = view.base.carries_from
    found = []
    while view.base.carried_by and view.name != oldest:
        if (earlier := await access.workspaces.view(view.base.follows)) is None:
            break
        found.append(earlier)
        view = earlier
    return found


def _is_red_discarded(source: Source, lineage: Lineage, tip: str | None) -> bool:
    """Return whether the user has deleted the branch of a failed check without merging it."""
    published = lineage.published
    if published is None or not published.red_branch or branch_tip(source, published.red_branch):
        return False
    kept = filter(None, (source.commit, tip))
    return all(lineage.newest_in(source.repo, commit)[1] <= published.change for commit in kept)


async def read_pending_jobs(
    access: WorkspaceAccess, view: WorkspaceView, source: Source, jobs: Sequence[JobState], directory: str
) -> list[JobState]:
    """Return the jobs that have unapplied goals in a result, so that their directories' checks run too.

    Return an empty list if no job has a check outside `directory`.
    """
    if latest_by_directory(jobs).keys() <= {directory}:
        return []
    authors = authors_of_changes(jobs)
    pending = (await read_kept_changes(access, view, source, jobs)).pending
    states = filter(None, (authors.get(kept.change.task_id) for kept in pending))
    job_ids = {state.task.origin_job_id for state in states}
    changes = await access.workspaces.changes(view.name)
    return [*origins_of(view, changes, jobs), *(job for job in jobs if job.job_id in job_ids)]
