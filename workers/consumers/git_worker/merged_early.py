"""Finds the work that has missed the merge of its pull request. It is carried into a new workspace."""

import asyncio
from collections.abc import Mapping

from codeconvoy.schemas.errors import BadInput, Outage, Unavailable
from codeconvoy.schemas.parts.applied import AppliedChanges
from codeconvoy.schemas.parts.pull_records import PullRequestState
from codeconvoy.schemas.proposals import ChangesApplied
from codeconvoy.schemas.tasks import ImportWork, Task
from codeconvoy.workers.consumers.git_worker.moving.open_reset import has_open_reset, wait_for_other_carrier
from codeconvoy.workers.consumers.git_worker.moving.plan import read_own_job
from codeconvoy.workers.consumers.git_worker.moving.reset import tip_before_push
from codeconvoy.workers.consumers.git_worker.pull_request_remote import (
    PullRequestRemote,
    link_of,
    open_remote,
)
from codeconvoy.workers.consumers.git_worker.read_ledger import predecessors, read_ledger
from codeconvoy.workers.consumers.git_worker.workspace_access import WorkspaceAccess
from codeconvoy.workers.git.incoming import contains
from codeconvoy.workers.git.pruned import open_base
from codeconvoy.workers.git.transport.listings import forget_listings
from codeconvoy.workers.git.writing.publish import branch_tip
from codeconvoy.workers.runtime.projection.protocol import Change, WorkspaceView


async def has_missed_merge(remote: PullRequestRemote, view: WorkspaceView) -> bool:
    """Return whether a workspace's pull request was merged without some of the workspace's changes.

    The changes that it did include are recorded as applied, since git may not recognise them in a squash.
    """
    access = remote.access
    source = remote.base_source
    merged = link_of(view).commit
    pull = await remote.find(view)
    if pull is None or pull.state is not PullRequestState.MERGED:
        return False
    forget_listings()  # the merge may be newer
    if merged and merged in source.repo:
        # The last push may have come too late. A later commit is no evidence: it may be the branch's tip.
        if pull.commit and contains(source.repo, merged, pull.commit):
            merged = pull.commit
        lineage = await access.lineage(view, source)
        _, number = await asyncio.to_thread(lineage.newest_in, source.repo, merged)
        if number > view.applied.through:
            applied = ChangesApplied(applied=AppliedChanges(through=number, commits=(merged,)))
            await access.record(access.writer.ownerless(view.name, "", applied))
    tip = await asyncio.to_thread(branch_tip, source, view.base.branch)
    ledger = await read_ledger(access, await access.view(view.name), source, tip)
    return bool(ledger.pending)


async def has_changed_meanwhile(
    access: WorkspaceAccess, task: Task, work: ImportWork, environment: Mapping[str, str]
) -> bool:
    """Return whether a job must carry its goals again, because its pull request changed while the job ran.

    That is so if the pull request was merged without some of the work. During an unpublished reset, it is
    also so if a person has pushed to the branch, or if the job's list of changes to carry was cut short.
    Return False if the remote refuses or can't be read, except in an outage: publishing then reports that
    error.
    """
    assert work.pull_request is not None, "the job has a pull request"
    await access.workspaces.catch_up(task.workspace)
    view = await access.view(task.workspace)
    await wait_for_other_carrier(access, task, view)
    try:
        source = await asyncio.to_thread(open_base, view.base, access.cache)
        async with open_remote(access, source, view.base.ref, work.pull_request, environment) as remote:
            if await has_missed_merge(remote, view):
                return True
            if not await has_open_reset(access, view):
                return False
            if (job := await read_own_job(access, task)) and job.following.unlisted:
                return True
            tip = await remote.pushed(view)
            return tip != link_of(view).commit and bool(await tip_before_push(access, view, source, tip))
    except Outage:
        raise
    except BadInput, Unavailable:
        return False


async def missed_changes(access: WorkspaceAccess, view: WorkspaceView) -> list[Change]:
    """Return the agents' changes that the pull requests of this workspace's predecessors did not merge."""
    return [
        change
        for earlier in await predecessors(access, view)
        if earlier.has_pull_request
        for change in await access.workspaces.changes(earlier.name)
        if not change.commit and change.number not in earlier.applied
    ]
