"""Begins a job that has a pull request. All that could refuse its push is checked before an agent is paid."""

import asyncio
from collections.abc import Mapping
from dataclasses import replace

import msgspec

from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.parts.pull_records import PullRequestState
from codeconvoy.schemas.tasks import ImportWork, Task
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.consumers.git_worker.choose_workspace import (
    choose_workspace,
    enter_last_or_next,
    unused_branch,
)
from codeconvoy.workers.consumers.git_worker.enter_workspace import (
    Entered,
    enter_workspace,
    take_out_removed_work,
)
from codeconvoy.workers.consumers.git_worker.merged_early import has_missed_merge
from codeconvoy.workers.consumers.git_worker.moving.open_reset import has_open_reset
from codeconvoy.workers.consumers.git_worker.pull_request_remote import PullRequestRemote
from codeconvoy.workers.consumers.git_worker.read_settings import read_own_spec, with_present_check
from codeconvoy.workers.consumers.git_worker.result_branch import read_branch
from codeconvoy.workers.consumers.git_worker.workspace_access import WorkspaceAccess
from codeconvoy.workers.forge.base_branch import fetch_base
from codeconvoy.workers.git.incoming import contains
from codeconvoy.workers.git.remote.remotes import branch_on_server
from codeconvoy.workers.git.source import Source, open_source, ref_name, ref_tip
from codeconvoy.workers.runtime.projection.protocol import WorkspaceView

_STEM_CHARS = 80


async def open_target(
    access: WorkspaceAccess, task: Task, work: ImportWork, environment: Mapping[str, str]
) -> tuple[Source, str]:
    """Open the repository of one job of a group, and return it with the name of the ref to start from.

    For the ref `HEAD`, that is the pull request's base branch on the remote.

    Raises:
        BadInput: there is no such repository, or its server has no default branch.
        Unavailable: a server can't be reached.
    """
    wanted = work.pull_request
    assert wanted is not None, "the job has a pull request"
    try:
        source = await asyncio.to_thread(open_source, work.repository, work.ref, access.cache)
    except BadInput as error:
        if error.field != "ref":
            raise
        # git may have pruned the ref while the job waited.
        return await asyncio.to_thread(open_source, work.repository, "HEAD", access.cache), work.ref
    if work.ref != "HEAD":
        return source, await asyncio.to_thread(ref_name, source, work.ref)
    if not work.chooses_workspace:
        await access.workspaces.catch_up(task.workspace)
        if (known := await access.workspaces.view(task.workspace)) is not None:
            return source, known.base.ref
    base = await asyncio.to_thread(
        fetch_base,
        source,
        wanted,
        environment,
        follows_user=access.identity.follows_user,
        allowed=access.allowed,
    )
    return base.source, base.wanted.base


async def enter_for_pull_request(
    remote: PullRequestRemote, task: Task, work: ImportWork, asked: Base
) -> Entered:
    """Choose and prepare the workspace of a job that is to open or update a pull request.

    The workspace takes in the new commits of the remote's base branch, and those that people have pushed to
    the pull request.

    Raises:
        BadInput: a right is missing, the branch may not be pushed, or the named workspace's pull request has
            ended.
        Unavailable: a server can't be reached.
    """
    await remote.check_rights(asked.branch)
    await _check_ref_of_group(remote, task, work, asked.ref)
    await _check_ref_was_pushed(remote, task, work, asked.ref)
    if work.chooses_workspace and not work.only_if_merged:
        source = remote.newest_source
        asked = msgspec.structs.replace(asked, commit=source.commit)
        chosen = await choose_workspace(remote.access, task, work, source, asked, remote)
        commit = chosen.commit or source.commit
        note = _describe_ref(remote, asked.ref)
        if commit != source.commit:
            note = f"; {asked.ref} lacks that merge, so the remote's {remote.target.base} is used instead"
        entered = Entered(chosen.view, chosen.start + note, commit)
    else:
        entered = await _enter_named(remote, task, work, asked)
    view = entered.view
    if not view.has_pull_request:  # an open one still gets its fixes, since a person can merge it
        await remote.check_merging(remote.access.identity)
    await remote.pull(view)  # the remote may have a branch of that name with other commits
    _, tip = await read_branch(remote.access, view.name, remote.source)
    for commit in dict.fromkeys(filter(None, (entered.commit, tip))):
        await remote.check_branch(view, commit)
    # Only the remote's base counts: a goal that was tried and reverted in a clone stays in the pull request.
    if work.follows_ref and view.has_pull_request and entered.commit == remote.base_tip:
        moved = msgspec.structs.replace(task, workspace=view.name)
        await take_out_removed_work(remote.access, moved, remote.base_source)
    only_pushed = "; the remote is not on a forge with a token, so the branch will only be pushed"
    start = entered.start + only_pushed if remote.forge is None else entered.start
    return entered._replace(view=await remote.access.view(view.name), start=start)


async def _check_ref_of_group(remote: PullRequestRemote, task: Task, work: ImportWork, ref: str) -> None:
    """Refuse a ref whose commits a group would leave out, unless it is a clone's copy of the same branch."""
    source = remote.source
    start = remote.group_start
    if start is None or branch_on_server(source.repo, ref) == start.branch:
        return
    commit = await asyncio.to_thread(ref_tip, source, ref)
    if commit is None or contains(source.repo, start.tip, commit):
        return
    if not work.chooses_workspace:
        await remote.access.workspaces.catch_up(task.workspace)
        if await remote.access.workspaces.view(task.workspace) is not None:
            return  # it has begun, and `check_branch` judges what it builds on
    reason = (
        f"{ref!a} has commits that the remote's {start.branch} lacks, and a group pushes only its own work"
    )
    raise BadInput("ref", reason, "Name a branch that the remote has, or leave `ref` out")


async def _check_ref_was_pushed(remote: PullRequestRemote, task: Task, work: ImportWork, ref: str) -> None:
    """Refuse new goals on a branch that was never pushed, since they would lack all of its commits."""
    if remote.group_start or work.is_again or remote.pushed_start == remote.source.commit:
        return
    name = branch_on_server(remote.source.repo, ref.removeprefix("refs/heads/"))
    if name in remote.base_branches or name in remote.branches:
        return
    if not (await read_own_spec(remote.access, task)).purpose.is_continuation:
        reason = f"{ref!a} has commits that the remote lacks, and a job pushes only its own work"
        raise BadInput("ref", reason, "Push them first, or switch to a branch that is pushed")


async def _enter_named(remote: PullRequestRemote, task: Task, work: ImportWork, asked: Base) -> Entered:
    access = remote.access
    source = remote.newest_source
    start = ""
    await access.workspaces.catch_up(task.workspace)
    if (known := await access.workspaces.view(task.workspace)) is not None and known.changes:
        if over := await remote.why_over(known):
            pull = await remote.find(known) if work.replaces_closed else None
            is_replaced = pull is not None and pull.state is PullRequestState.CLOSED
            if work.follows_ref and (is_replaced or await has_missed_merge(remote, known)):
                entered = await _enter_after_merge(remote, task, work, asked, known)
                start = f"{over}, so the rest goes to {entered.view.base.branch}"
                return Entered(entered.view, start, remote.base_tip, is_after_merge=True)
            raise BadInput("workspace", over, "A workspace has one pull request: use another workspace")
        await remote.pull(known)
        work = await with_present_check(access, task, work, known)
        if work.is_update or work.is_again or await has_open_reset(access, known):
            return await _merge_base(remote, task, work, asked, known)
        source = remote.source_to_merge(known, is_update=False)
        if remote.wanted.feedback:
            start = f"continues {known.base.branch} as it is, to fix the feedback on its pull request"
        elif source.commit != remote.newest_source.commit:
            start = f"continues {known.base.branch} as it is: the remote's base lacks its first commit"
    asked = msgspec.structs.replace(asked, commit=source.commit)
    entered = await enter_workspace(access, task, work, source, asked)
    return Entered(entered.view, start or entered.start + _describe_ref(remote, asked.ref), source.commit)


async def _enter_after_merge(
    remote: PullRequestRemote, task: Task, work: ImportWork, asked: Base, merged: WorkspaceView
) -> Entered:
    """Enter the workspace for the work that has missed a merge. It begins at the remote's base."""
    access = remote.access
    source = remote.base_source
    work = msgspec.structs.replace(work, branch="", is_again=True)
    asked = msgspec.structs.replace(asked, commit=source.commit, prepare=merged.base.prepare)
    entered = await enter_last_or_next(access, task, work, source, asked, remote)
    if entered.view.name != merged.name:
        return entered
    # The user has named the workspace, and may have other plans for NAME-2.
    name = f"{merged.name[:_STEM_CHARS]}.rest.{ids.sha256(merged.name.encode())[:6]}"
    task = msgspec.structs.replace(task, workspace=name)
    await access.workspaces.catch_up(name)
    if (known := await access.workspaces.view(name)) is not None and known.changes:
        return await _enter_named(remote, task, work, asked)
    branch = await asyncio.to_thread(unused_branch, source, name, remote.branches)
    asked = msgspec.structs.replace(
        asked, branch=branch, follows=merged.name, carried_by=task.job_id, carries_from=merged.name
    )
    return await enter_workspace(access, task, work, source, asked)


async def _merge_base(
    remote: PullRequestRemote, task: Task, work: ImportWork, asked: Base, view: WorkspaceView
) -> Entered:
    """Merge the remote's base branch. The job's ref may have commits that its user has not pushed."""
    access = remote.access
    base = remote.base_source
    await enter_workspace(access, task, work, replace(base, commit=view.base.commit), asked, merged=base)
    start = f"continues {view.base.branch}, up to date with the remote's {remote.target.base}"
    return Entered(await access.view(view.name), start, base.commit)


def _describe_ref(remote: PullRequestRemote, ref: str) -> str:
    if start := remote.group_start:
        return f"; a group builds on the remote's {start.branch}, at {start.tip[:12]}"
    if not remote.is_local or remote.source.commit == remote.base_tip:
        return ""
    if remote.pushed_start != remote.source.commit:
        return f"; the unpushed commits of {ref} are left out, so push them first if the agents need them"
    if remote.newest_source.commit == remote.base_tip:
        return f"; {ref} is behind the remote's {remote.target.base}, which is used instead"
    return (
        f"; {ref} has commits that the remote's {remote.target.base} lacks, which the pull request gets, too"
    )
