"""Opens a job's workspace if it is new, checks that the job fits it, and brings it up to the job's ref.

Conflicting files get the ref's version. The edits that this displaces are then carried like any others, so
the branch only gains commits, and needs no force push.
"""

import asyncio
from collections.abc import Mapping, Sequence
from typing import NamedTuple

import pygit2
from msgspec.structs import replace

from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import BadInput, CheckedOut, GitUnavailable, Unavailable
from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.gate_records import GateConfigured, GateSettings
from codeconvoy.schemas.job_spec import TASK_SECONDS
from codeconvoy.schemas.named_checks import is_same_check
from codeconvoy.schemas.paths import is_normal
from codeconvoy.schemas.tasks import ImportWork, Task
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.git.contents import read_blob
from codeconvoy.workers.git.incoming import Lineage, contains
from codeconvoy.workers.git.publish import check_name_free, check_not_checked_out, confirm_tip
from codeconvoy.workers.git.source import Source
from codeconvoy.workers.git.trailers import of_commit
from codeconvoy.workers.git.trees import files_of
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.text_merge import merge_text
from codeconvoy.workers.project_settings.choice import (
    directory_check,
)
from codeconvoy.workers.result.identity import repository_name
from codeconvoy.workers.result.included_work import fork_point
from codeconvoy.workers.result.merges import displacement_id, read_merges
from codeconvoy.workers.runtime.projection.protocol import Change, WorkspaceView
from codeconvoy.workers.tasks.git_work.incoming_folders import follow_folders
from codeconvoy.workers.tasks.git_work.list_tree import list_tree
from codeconvoy.workers.tasks.git_work.removed_work import take_out_removed_work
from codeconvoy.workers.tasks.git_work.result_branch import read_branch, take_in_branch
from codeconvoy.workers.tasks.git_work.workspace_access import STILL_MERGING, WorkspaceAccess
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
) -> Entered:
    """Make the task's workspace ready for its job. If it is new, it gets the base `asked`.

    If the ref conflicts with a workspace that `is_replaceable`, the caller carries the work to a new one.

    Raises:
        BadInput: the job doesn't fit the workspace, or its ref can't be merged into it.
        Unavailable: the repository can't be read, or the workspace does not open in time.
    """
    name = task.workspace
    await access.workspaces.catch_up(name)
    before = await access.follow(name)
    if before is not None:
        access.allowed.check_branch(before.base.branch)
        await asyncio.to_thread(check_job, before, work, source)
    if before is None or before.base.missing:  # the worker that began to open it may have died
        opened = await open_workspace(access, name, before.base if before else asked, source)
        await asyncio.to_thread(check_job, opened, work, source)
    view, tip = await read_branch(access, name, source)
    lineage = await access.lineage(view, source)
    branch = view.base.branch
    await asyncio.to_thread(_check_unused, source, branch, tip, lineage)
    # The branch comes first: a person may have resolved a conflict with the ref there.
    conflict = await take_in_branch(access, task, view, source, tip)
    displaces = work.follows_ref and not is_replaceable
    await take_in_ref(access, await access.view(name), source, asked.ref, displaces=displaces)
    # A pull request is merged on its forge, so trying its goals in a clone does not apply them.
    if displaces and view.published and not view.has_pull_request and asked.ref == view.base.ref != branch:
        await take_out_removed_work(access, name, source)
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
    seconds = base.gate.seconds if base.gate else TASK_SECONDS
    settings = work.gate or GateSettings(
        prepare=work.prepare or "", directory=task.directory, services=task.services, seconds=seconds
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


async def take_in_ref(
    access: WorkspaceAccess, view: WorkspaceView, source: Source, ref: str, *, displaces: bool
) -> None:
    """Merge the commit of `source` into a workspace. If it `displaces`, it wins in conflicting files.

    Raises:
        RefConflict: it can't be merged.
        Unavailable: no merge worker has answered in time.
    """
    conflict = await access.take_in(source, await access.lineage(view, source), source.commit, ref)
    if displaces and conflict not in ("", STILL_MERGING):
        conflict = await merge_displacing(access, await access.view(view.name), source, ref)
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
    """Write the tree that the workspace begins with. If another job is first, its workspace counts."""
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
    """Refuse a job that asks for something else than its workspace has.

    Raises:
        BadInput: names what differs.
    """
    base = view.base
    if repository_name(work.repository) != repository_name(base.repository, base.identity):
        raise BadInput("repository", f"its workspace {view.name!a} is one of {base.repository!a}", _OWN)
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


async def merge_displacing(access: WorkspaceAccess, view: WorkspaceView, source: Source, ref: str) -> str:
    """Take in the commit of `source`, which conflicts with the workspace. Return the reason if that fails."""
    lineage = await access.lineage(view, source)
    differences, held = await access.incoming(source, lineage, source.commit)
    if differences is None:
        return ""
    followed = await follow_folders(access.workspaces, source.repo, lineage, source.commit, differences)
    if unplaced := sorted(followed.conflicts.keys() - followed.left_behind.keys()):  # no agent wrote them
        return f"{unplaced[0]}: {followed.conflicts[unplaced[0]]}"
    differences = followed.differences
    files = (await access.workspaces.snapshot(view.name, [*filter(is_normal, differences)])).files
    conflicting = await asyncio.to_thread(
        lambda: [
            file
            for file in files.values()
            if not _merges(source, file.entry, file.content, *differences[file.path])
        ]
    )
    if view.has_pull_request:  # its branch is pushed, whether or not all edits can be carried
        changes = await access.workspaces.changes(view.name)
        theirs = {file.path: differences[file.path][1] for file in conflicting}
        if path := await asyncio.to_thread(_find_persons_conflict, source, view, changes, theirs):
            return f"{path}: the merge would drop an edit that a person has pushed"
    displacing = {file.path: (file.entry, differences[file.path][1]) for file in conflicting}
    displacing |= {path: (entry, None) for path, entry in followed.left_behind.items()}
    task_id = displacement_id(view.name, source.commit)
    # They come last: only the last record of a large commit has this task id.
    ordered = {path: sides for path, sides in differences.items() if path not in displacing} | displacing
    reason = await access.propose_commit(source, lineage, task_id, ordered, source.commit, ref, held=held)
    if not reason:
        await access.withdraw_conflicts(source, lineage, source.commit)
    return reason


def _find_persons_conflict(
    source: Source, view: WorkspaceView, changes: Sequence[Change], theirs: Mapping[str, Entry | None]
) -> str:
    """Return a file in which a person's edit does not fit the ref's version. No agent would redo it."""
    added = read_merges(source.repo, view, changes, source.commit).added
    for change in changes:
        paths = theirs.keys() & added.get(change.number, ())
        for path, before, after in change.files:
            # git lacks a version that the workspace has merged, and not published yet.
            if path in paths and not (
                all(entry is None or entry.blob in source.repo for entry in (before, after))
                and _merges(source, after, None, before, theirs[path])
            ):
                return path
    return ""


def _merges(
    source: Source, own: Entry | None, content: bytes | None, base: Entry | None, theirs: Entry | None
) -> bool:
    if own in (base, theirs):
        return True
    if own is None or base is None or theirs is None:
        return False
    if any(entry.mode in (Mode.SYMLINK, Mode.SUBMODULE) for entry in (own, base, theirs)):
        return False
    ours = read_blob(source.repo, own.blob) if content is None else content
    sides = Sides(read_blob(source.repo, base.blob), ours, read_blob(source.repo, theirs.blob))
    return merge_text(sides) is not None
