"""Opens a job's workspace if it is new, checks that the job fits it, and merges the job's ref into it.

If the workspace's changes conflict with the ref, and its result branch must not be rewritten, the workspace
is reset to the ref, and its changes are carried onto that: see `workers.result.resets`.
"""

import asyncio
from typing import NamedTuple

import pygit2
from msgspec.structs import replace

from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import BadInput, CheckedOut, GitUnavailable, Unavailable
from codeconvoy.schemas.job_spec import TASK_SECONDS
from codeconvoy.schemas.parts.choices import NO_CHOICES
from codeconvoy.schemas.parts.gate_records import GateConfigured, GateSettings
from codeconvoy.schemas.parts.named_checks import is_same_check
from codeconvoy.schemas.tasks import ImportWork, Task
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.consumers.git_worker.joining import check_meant_for_forge
from codeconvoy.workers.consumers.git_worker.list_tree import list_tree
from codeconvoy.workers.consumers.git_worker.moving.open_reset import read_open_reset, wait_for_other_carrier
from codeconvoy.workers.consumers.git_worker.moving.reset import reset_to_base, rewind_for_push
from codeconvoy.workers.consumers.git_worker.read_ledger import record_ledger
from codeconvoy.workers.consumers.git_worker.result_branch import read_branch, take_in_branch
from codeconvoy.workers.consumers.git_worker.workspace_access import STILL_MERGING, WorkspaceAccess
from codeconvoy.workers.git.incoming import Lineage, contains
from codeconvoy.workers.git.source import Source
from codeconvoy.workers.git.trailers import of_commit
from codeconvoy.workers.git.trees import files_of
from codeconvoy.workers.git.writing.publish import check_name_free, check_not_checked_out, confirm_tip
from codeconvoy.workers.project_settings.choice import directory_check
from codeconvoy.workers.result.identity import repository_name
from codeconvoy.workers.result.included_work import fork_point
from codeconvoy.workers.result.ledger import ResultLedger
from codeconvoy.workers.result.observing import ResultBranch, returning_paths
from codeconvoy.workers.result.resets import is_rewind, taken_out
from codeconvoy.workers.runtime.projection.protocol import WorkspaceView
from codeconvoy.workers.tasks.proposal_writer import wait_for

_OPEN_SECONDS = 60.0
_OWN = "Give the job a workspace of its own: `workspace` in the job file, or --workspace NAME"


class RefConflict(BadInput):
    """The job's ref can't be merged into its workspace, so its agents would not see it."""


class Entered(NamedTuple):
    """A workspace that is ready for a job's agents."""

    view: WorkspaceView
    start: str
    """A sentence for the user on the job's starting point."""
    commit: str = ""
    """The commit that it starts from, if that is not the one that its ref names."""
    is_after_merge: bool = False
    """It replaces the job's workspace, whose pull request was merged."""


async def enter_workspace(
    access: WorkspaceAccess,
    task: Task,
    work: ImportWork,
    source: Source,
    asked: Base,
    *,
    is_replaceable: bool = False,
    merged: Source | None = None,
) -> Entered:
    """Open the task's workspace if it is new, and merge the new commits of the job's ref into it.

    A new workspace gets the base `asked`. With `is_replaceable`, a conflict with the ref never resets the
    workspace, since the caller carries the work to a new one. `merged` is the commit to merge, if that is not
    the commit of `source`.

    Raises:
        BadInput: the job doesn't fit the workspace, or its ref can't be merged into it.
        Unavailable: the repository can't be read, or the workspace does not open in time.
    """
    name = task.workspace
    await access.workspaces.catch_up(name)
    before = await access.follow(name)
    if before is not None:
        access.allowed.check_branch(before.base.branch)
        await check_meant_for_forge(access, task, work, before)
        await asyncio.to_thread(check_job, before, work, source)
    if before is None or before.base.missing:  # the worker that began to open it may have died
        opened = await open_workspace(access, name, before.base if before else asked, source)
        await asyncio.to_thread(check_job, opened, work, source)
    view, tip = await read_branch(access, name, source)
    lineage = await access.lineage(view, source)
    branch = view.base.branch
    await asyncio.to_thread(_check_unused, source, branch, tip, lineage)
    may_reset = work.follows_ref and not is_replaceable
    if may_reset:
        await wait_for_other_carrier(access, task, view)
        if await rewind_for_push(access, task, view, source, tip):
            view = await access.view(name)
    # The branch comes first: a person may have resolved a conflict with the ref there.
    conflict = await take_in_branch(access, task, view, source, tip)
    # Only a job with the pull request knows which commits of the ref are pushed.
    if work.pull_request is not None or not view.is_for_forge:
        await _take_in_ref(access, task, work, merged or source, asked.ref, may_reset=may_reset)
    # A pull request is merged on its forge, so trying its goals in a clone does not apply them.
    if may_reset and view.published and not view.has_pull_request and asked.ref == view.base.ref != branch:
        await take_out_removed_work(access, task, source)
    start = _describe_start(before, work, branch, asked.ref)
    if work.gate is not None and view.base.gate is None:
        start += "; its workspace was opened without a gate, so the check runs only at the end"
    await _configure(access, task, work, view)
    if conflict:
        start += f"; the branch's new commits are left out until `convoy conflicts` resolves: {conflict}"
    return Entered(await access.view(name), start)


async def _configure(access: WorkspaceAccess, task: Task, work: ImportWork, view: WorkspaceView) -> None:
    """Give a workspace the settings of a job. Its gate keeps the checks of all other directories."""
    if (configured := _new_settings(view.base, task, work)) is None:
        return
    if (gate := view.base.gate) is not None:
        checks = (*gate.other_checks, directory_check(view.base.check, gate))
        others = tuple(check for check in checks if check.directory != configured.settings.directory)
        configured = replace(configured, settings=replace(configured.settings, other_checks=others))
        if configured == GateConfigured(settings=gate):
            return
    await access.record(access.writer.ownerless(view.name, "", configured))


def _new_settings(base: Base, task: Task, work: ImportWork) -> GateConfigured | None:
    """Return the record that gives a workspace the settings of a job; None if it keeps its own."""
    if is_same_check(work.check, base.check):
        if work.gate is None or base.gate in (None, work.gate):
            return None
        return GateConfigured(settings=work.gate)
    if not work.replaces_check:  # such as a campaign without a check of its own
        return None
    limits = base.gate or GateSettings(seconds=TASK_SECONDS)
    settings = work.gate or GateSettings(
        prepare=work.prepare or "",
        directory=task.directory,
        services=task.services,
        seconds=limits.seconds,
        quiet_seconds=limits.quiet_seconds,
    )
    return GateConfigured(settings=settings, replaces_check=True, check=work.check)


def _describe_start(before: WorkspaceView | None, work: ImportWork, branch: str, ref: str) -> str:
    if before is None or not before.changes:
        return f"starts {branch} from {ref}"
    if not work.chooses_workspace:
        why = "the job names its workspace"
    elif work.branch:
        why = "the job names this branch"
    elif before.published is None or before.published.change < before.changes:
        why = "it has work that is not published yet"
    else:
        why = "it is not merged yet (delete it to start afresh)"
    return f"continues {branch}, up to date with {ref}: {why}"


async def _take_in_ref(
    access: WorkspaceAccess, task: Task, work: ImportWork, source: Source, ref: str, *, may_reset: bool
) -> None:
    """Merge the commit of `source` into a workspace, or else reset the workspace to it.

    Raises:
        RefConflict: it can't be merged.
        Unavailable: no merge worker has answered in time.
    """
    view = await access.view(task.workspace)
    if may_reset and await _needs_reset(access, task, work, view, source):
        conflict = await reset_to_base(access, task, source, ref, is_update=work.is_update)
    else:
        conflict = await access.take_in(source, await access.lineage(view, source), source.commit, ref)
        has_failed = conflict not in ("", STILL_MERGING)
        if may_reset and (has_failed or (not conflict and await _must_read_merge(access, work, view))):
            conflict = await reset_to_base(access, task, source, ref, is_update=work.is_update)
    _check_merged(view, source, ref, conflict)


async def _must_read_merge(access: WorkspaceAccess, work: ImportWork, view: WorkspaceView) -> bool:
    """Return whether an update has merged commits that meet a pull request's goals in a function."""
    if not (work.is_update and view.has_pull_request and view.published):
        return False
    changes = await access.workspaces.changes(view.name)
    unpublished = changes[max(view.published.change, taken_out(changes)) :]
    return any(change.commit and change.meetings for change in unpublished)


async def _needs_reset(
    access: WorkspaceAccess, task: Task, work: ImportWork, view: WorkspaceView, source: Source
) -> bool:
    """Return whether a clean merge of the commit of `source` would not be enough."""
    if view.choices != NO_CHOICES:
        ledger = ResultLedger(view, await access.workspaces.changes(view.name))
        if any(change.number > taken_out(ledger.changes) for change in ledger.unsettled):
            return True
    if (reset := await read_open_reset(access, task, source)) is not None:
        if is_rewind(reset.change):
            return True
        if contains(source.repo, reset.change.commit, source.commit):
            # Without another reset, a copy behind new work would repeat the commit of its original.
            return reset.lacks_work and reset.has_new_work and not work.is_again
        if reset.lacks_work:  # else the work that is back could fail with it, and count as a red base
            return True
    # Only a gate finds the goal that is at fault.
    return bool(work.check_failure and view.changes) and view.base.gate is not None


async def take_out_removed_work(access: WorkspaceAccess, task: Task, source: Source) -> None:
    """Reset a workspace to the user's branch if the user has copied a goal there, and then removed it.

    After a cherry-pick and a revert, for example, a plain merge of that branch would leave the goal's code in
    the workspace.
    """
    view, tip = await read_branch(access, task.workspace, source)
    ledger = await record_ledger(access, view, source, tip)
    if not (ledger.seen.has_copies and ledger.applied_paths):
        return
    result = await asyncio.to_thread(ResultBranch.of, source.repo, view, tip)
    if await asyncio.to_thread(returning_paths, source.repo, result, source.commit, ledger.applied_paths):
        ref = view.base.ref
        _check_merged(view, source, ref, await reset_to_base(access, task, source, ref))


def _check_merged(view: WorkspaceView, source: Source, ref: str, conflict: str) -> None:
    at = f"{ref} at {source.commit[:12]}"
    branch = view.base.branch
    if conflict == STILL_MERGING:
        raise GitUnavailable("git", f"{at} is still being merged", "Is `convoy worker merge` running?")
    if conflict:
        remedy = (
            f"Merge {ref} into {branch} with git or `convoy conflicts`, or use a new workspace and branch"
        )
        raise RefConflict("ref", f"{at} conflicts with the work for {branch}: {conflict}", remedy)


async def open_workspace(access: WorkspaceAccess, name: str, base: Base, source: Source) -> WorkspaceView:
    """Open a workspace: write the file list of its base commit to the log, and wait until it can be read.

    If another job has opened a workspace of this name first, that workspace is returned.
    """
    access.allowed.check_branch(base.branch)
    await asyncio.to_thread(_check_new_branch, source, name, base)
    files = await asyncio.to_thread(files_of, source.repo, base.commit)
    for opened in await list_tree(access.workspaces, name, base, files, access.writer.now()):
        task_id = ids.derived("open", name, base.commit, opened.part)
        await access.writer.append(access.writer.ownerless(name, task_id, opened))

    async def look() -> WorkspaceView | None:
        view = await access.workspaces.view(name)
        if view is not None and not view.base.missing:
            return view
        return None

    view = await wait_for(look, _OPEN_SECONDS)
    if view is None:
        reason = f"workspace {name!a} was not open after {_OPEN_SECONDS:.0f} seconds"
        raise Unavailable("projection", reason, "See `convoy doctor`")
    return view


def check_job(view: WorkspaceView, work: ImportWork, source: Source) -> None:
    """Refuse a job whose repository, branch, check or ref does not fit the workspace that it is to use.

    Raises:
        BadInput: names what differs.
    """
    base = view.base
    if repository_name(work.repository) != repository_name(base.repository, base.identity):
        reason = f"workspace {view.name!a} belongs to another repository, {base.repository!a}"
        raise BadInput("repository", reason, _OWN)
    for field, asked, has, is_same in (
        ("branch", work.branch, base.branch, work.branch == base.branch),
        ("check", work.check, base.check, work.replaces_check or is_same_check(work.check, base.check)),
    ):
        if asked and not is_same:
            raise BadInput(field, f"{asked!a} differs from {has!a}, which workspace {view.name!a} has", _OWN)
    if work.needs_gate and base.gate is None:
        raise BadInput("until", f"a campaign needs a gate, and workspace {view.name!a} has none", _OWN)
    # A pull request may have begun ahead of the clone. The choice has compared it with the remote's base.
    is_compared = work.chooses_workspace and view.has_pull_request and not work.branch
    if not (is_compared or contains(source.repo, source.commit, fork_point(source.repo, base))):
        reason = (
            f"{work.ref!a} no longer contains {base.commit[:12]}, which workspace {view.name!a} began with"
        )
        raise BadInput("ref", reason, _OWN)
    check_name_free(source, base.branch)


def _check_new_branch(source: Source, workspace: str, base: Base) -> None:
    """Refuse a new workspace's branch if it can't be created, or if it is in use."""
    check_name_free(source, base.branch)
    try:
        check_not_checked_out(source, base.branch)
    except CheckedOut as used:
        raise BadInput(
            "branch", used.reason, "Choose another branch, or check out another one there"
        ) from used
    tip = confirm_tip(source, base.branch, None)
    # Commits of a workspace of this name may be those of a job that has just opened it.
    trailers = of_commit(source.repo[tip].peel(pygit2.Commit)) if tip else None
    if trailers is not None and trailers.workspace != workspace:
        _check_unused(source, base.branch, tip, Lineage(workspace, base.commit, ()))


def _check_unused(source: Source, branch: str, tip: str | None, lineage: Lineage) -> None:
    """Refuse a branch that another workspace has published to, or a forgotten one of the same name.

    Raises:
        BadInput: names the workspace.
    """
    if tip is None or contains(source.repo, lineage.base, tip):
        return
    commit = source.repo[tip].peel(pygit2.Commit)
    trailers = of_commit(commit)
    if trailers is None or lineage.number_of(commit):
        return
    which = "another" if trailers.workspace != lineage.workspace else "a forgotten"
    reason = f"{branch!a} holds the changes of {which} workspace {trailers.workspace!a}"
    remedy = "Choose another branch, or delete this one"
    if trailers.workspace != lineage.workspace:
        remedy += ". To build on it, name that workspace"
    raise BadInput("branch", reason, remedy)
