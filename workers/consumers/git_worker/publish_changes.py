"""Publishes the changes of a workspace: one commit each, in their order, on the workspace's branch."""

import asyncio
import logging
from collections.abc import Iterator, Sequence
from contextlib import nullcontext, suppress
from dataclasses import dataclass

import msgspec
import pygit2

from codeconvoy.schemas.errors import BadInput, CheckedOut, GitUnavailable, NoAccess, Outage, Unavailable
from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.job.state import GIT_ROLE
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.results import UNKNOWN_SNAPSHOT, Published
from codeconvoy.schemas.tasks import PublishWork, Task
from codeconvoy.workers.consumers.git_worker.moving.open_reset import (
    OpenReset,
    has_open_reset,
    read_open_reset,
)
from codeconvoy.workers.consumers.git_worker.result_branch import read_branch, take_in_branch
from codeconvoy.workers.consumers.git_worker.workspace_access import WorkspaceAccess
from codeconvoy.workers.consumers.git_worker.write_changes import how_to_get, write_changes
from codeconvoy.workers.git.incoming import Lineage, contains, walk
from codeconvoy.workers.git.pruned import open_base, restore
from codeconvoy.workers.git.remote.outgoing import check_outgoing
from codeconvoy.workers.git.remote.partial_clones import NotFetched
from codeconvoy.workers.git.remote.push import WorkflowRefused
from codeconvoy.workers.git.source import Remote, Source, ref_tip, refresh
from codeconvoy.workers.git.trailers import base_of
from codeconvoy.workers.git.trees import entry_at
from codeconvoy.workers.git.writing.publish import (
    branch_tip,
    check_branch,
    check_not_checked_out,
    move_branch,
)
from codeconvoy.workers.result.included_work import fork_point
from codeconvoy.workers.result.resets import is_reset, last_reset
from codeconvoy.workers.runtime.projection.protocol import Change, WorkspaceView

_TRIES = 5
"""The task is put off after this many tries during which somebody else has moved the branch."""

logger = logging.getLogger(__name__)


def last_publishable(view: WorkspaceView, lineage: Lineage, number: int, pushed: str | None) -> int | None:
    """Return the number of the last change to write to the result branch; None to leave the branch alone.

    That is the workspace's last change or, with a gate, the last one that may be published. `number` is the
    last change that the branch already has. `pushed` is the branch's tip, if a person has put it there.
    """
    last = view.publishable
    if last is None or last == view.changes:
        return view.changes
    passed = [change for change in lineage.after(number) if change.number <= last]
    if pushed is not None and all(change.commit != pushed for change in passed):
        # The new tip must descend from the push. With the files of `last`, it would erase its edits.
        return None
    return max(number, last)


def awaits_check(view: WorkspaceView, lineage: Lineage, published: int, wanted: int) -> bool:
    """Return whether publishing is held up only because the workspace's head has not been checked yet.

    The branch has the changes up to `published`. It is held up if it lacks the change `wanted`, a change that
    has passed the gate, or a person's commit.
    """
    if view.gate.green is None or view.changes in (view.gate.green, view.gate.red):
        return False
    is_held = published < max(wanted, view.gate.green)
    return is_held or any(change.commit for change in lineage.after(published))


def commit_of(repo: pygit2.Repository, lineage: Lineage, tip: str, number: int) -> str:
    """Return the commit on a branch whose files are exactly those of a snapshot; empty if there is none."""
    if number == 0:
        return lineage.base
    own = (commit for held, commit in _snapshots_on(repo, lineage, tip) if held == number)
    commit = next(own, "") if number > lineage.rewritten else ""
    # Commits go on top of a person's rewrite of the branch, even if that was taken in later.
    later = (change.commit for change in lineage.after(number) if change.taken_from)
    if not commit or any(contains(repo, commit, other) for other in later):
        return ""
    return commit


def _snapshots_on(repo: pygit2.Repository, lineage: Lineage, tip: str) -> Iterator[tuple[int, str]]:
    for commit in walk(repo, tip, [lineage.base]):
        if number := lineage.number_of(commit):
            yield number, str(commit.id)
            if base := base_of(commit):
                yield number - 1, base


async def publish_changes(access: WorkspaceAccess, task: Task, work: PublishWork) -> Proposed:
    """Bring the workspace's branch up to its last change or, with a gate, to the last green one.

    Raises:
        BadInput: the branch can't be moved without losing something; names what to do.
        Unavailable: the repository can't be reached or written, or the branch is checked out or keeps moving.
    """
    await access.workspaces.snapshot(task.workspace, (), task.after)  # waits until it is there
    await access.workspaces.catch_up(task.workspace)
    await access.follow(task.workspace)
    view = await access.view(task.workspace)
    source = await _open(access, view)
    for _ in range(_TRIES):
        view, tip = await read_branch(access, view.name, source)
        # Only a job's end publishes a reset: until then, it may have to take in a push, or a newer base.
        if work.is_interim and await has_open_reset(access, view):
            return _left_as_it_is(view)
        reset = await read_open_reset(access, task, source)
        if reset is not None and reset.lacks_work:
            return _left_as_it_is(view)
        if conflict := await take_in_branch(access, task, view, source, tip):
            reason = f"commit {str(tip)[:12]} on {view.base.branch!a} could not be merged: {conflict}"
            raise BadInput(
                "branch", reason, "Resolve it (convoy conflicts), or move the commit to another branch"
            )
        view = await access.view(view.name)
        ref: str | None = None
        left_out = ""
        if _takes_in_ref(view, work):
            ref, left_out = await _take_in_ref(access, view, source)
        view = await access.view(view.name)
        try:
            published = await _publish(access, task, work, view, source, tip, ref, reset)
        except WorkflowRefused:
            if reset is not None or not await _take_in_workflows(access, view, work, source):
                raise
            if view.gate.green is None:
                continue
            return _left_as_it_is(await access.view(view.name), needs_check=True)
        if published is not None:
            if published.withheld and view.gate.red is not None and not work.is_interim:
                red_branch = await _publish_red(access, view, work, source, published, reset)
                published = msgspec.structs.replace(published, red_branch=red_branch)
            return Proposed(snapshot=view.changes, result=published, role=GIT_ROLE, summary=left_out)
    raise GitUnavailable("git", f"branch {view.base.branch!a} keeps moving", "Publish again")


async def _take_in_workflows(
    access: WorkspaceAccess, view: WorkspaceView, work: PublishWork, source: Source
) -> bool:
    """Take in a remote's ref, which may have newer workflows. Return whether that has changed anything."""
    can_be_checked = view.gate.green is None or work.checked != UNKNOWN_SNAPSHOT
    if work.is_interim or work.skips_ref or view.gate.queue or not can_be_checked:
        return False
    await asyncio.to_thread(refresh, source)
    await _take_in_ref(access, view, source)
    return (await access.view(view.name)).changes > view.changes


def _left_as_it_is(view: WorkspaceView, *, needs_check: bool = False) -> Proposed:
    """Return the last publication again, since the workspace lacks a check, or some work of its branch."""
    base = view.base
    known = view.published or Published(
        branch=base.branch, commit=base.commit, base_commit=base.commit, commits=0, change=0
    )
    published = msgspec.structs.replace(
        known,
        checked_commit="",
        needs_check=needs_check,
        red_branch="",
        withheld=view.changes - known.change,
        awaits_update=not needs_check,
    )
    return Proposed(snapshot=view.changes, result=published, role=GIT_ROLE)


async def _open(access: WorkspaceAccess, view: WorkspaceView) -> Source:
    """Open the repository, and restore the pruned commits that the unpublished changes build on."""
    published = view.published
    last_published = published.change if published else 0
    changes = await access.workspaces.changes(view.name, last_published)
    try:
        source = await asyncio.to_thread(open_base, view.base, access.cache)
        if published is not None and published.commit not in source.repo:
            changes = await access.workspaces.changes(view.name)
        if changes:
            taken = [change.commit for change in changes if change.commit]
            await asyncio.to_thread(restore, source, [view.base.commit, *taken], access.cache)
    except BadInput as error:
        if not changes:
            raise
        kind = type(error) if isinstance(error, NoAccess) else BadInput
        raise kind(error.field, error.reason, f"{error.remedy}. {how_to_get(view.name, changes)}") from error
    return source


async def _take_in_ref(
    access: WorkspaceAccess, view: WorkspaceView, source: Source
) -> tuple[str | None, str]:
    """Take in the workspace's ref. Returns its commit, or else why the branch goes without it."""
    tip = ref_tip(source, view.base.ref)
    if tip is None or not contains(source.repo, tip, fork_point(source.repo, view.base)):
        return None, ""
    try:
        reason = await access.take_in(source, await access.unpublished(view, source), tip, view.base.ref)
    except NotFetched as error:
        reason = error.reason
    if reason:
        return None, f"without {view.base.ref} at {tip[:12]}: {reason}"
    return tip, ""


def _takes_in_ref(view: WorkspaceView, work: PublishWork) -> bool:
    """Return whether the ref may be taken in now.

    It lands unchecked, which spoils a running step of the gate. With a pull request, it would push what the
    user has committed in the meantime.
    """
    is_for_forge = work.pull_request is not None or view.is_for_forge
    return not (work.is_interim or work.skips_ref or view.gate.queue or is_for_forge)


def _has_only_followed(changes: Sequence[Change]) -> bool:
    """Return whether a workspace has taken in commits, and has no work of its own to propose."""
    return bool(changes) and all(change.commit for change in changes)


async def _publish(
    access: WorkspaceAccess,
    task: Task,
    work: PublishWork,
    view: WorkspaceView,
    source: Source,
    tip: str | None,
    ref: str | None,
    reset: OpenReset | None,
) -> Published | None:
    """Write the changes that the branch may hold and doesn't yet. None if it has moved meanwhile."""
    repo = source.repo
    gate = view.gate
    lineage = await access.unpublished(view, source)
    if tip and view.published and lineage.since and not contains(repo, tip, view.published.commit):
        return None  # another worker has published since the tip was read
    commit, number = await asyncio.to_thread(_start, lineage, source, tip)
    is_first_push = tip is None and number == 0 and isinstance(source.location, Remote)
    if is_first_push and work.pull_request and _has_only_followed(lineage.after(0)):
        link = view.published.pull_request if view.published else None
        return Published(
            branch=view.base.branch,
            commit=commit,
            base_commit=view.base.commit,
            commits=0,
            change=0,
            pull_request=link,
        )
    is_rewritten = number > 0 and number == lineage.rewritten
    is_ours = tip is None or (contains(repo, commit, tip) and not is_rewritten)
    pushed = None if is_ours else tip
    until = last_publishable(view, lineage, number, pushed)
    recorded = view.published.change if view.published else 0
    if newest := last_reset(lineage.after(max(number, recorded))):
        if reset is None or reset.change != newest:
            return None  # another job has just made it
        if until is not None and until < reset.end:  # the check has passed only a part of the work
            until = None
    if work.is_interim and not number and _has_only_followed(lineage.after(0)[:until]):
        until = None  # the first work begins on these commits, without a merge
    if until is not None and not (work.is_interim and gate.green is None):
        # A running job does not wait for a user who looks at the branch: it publishes again at its end.
        with suppress(CheckedOut) if work.is_interim else nullcontext():
            changes = lineage.after(number)[: until - number]
            merged = ref if until == view.changes else None  # its edits may be in any change
            writer = _BranchWriter(access, view, work, source, lineage, reset)
            moved = await writer.advance(view.base.branch, tip, commit, changes, merged)
            if moved is None:
                return None
            commit = moved
            number = until
    checked = commit
    if work.checked != until:
        checked = await _find_commit(access, view, source, commit, work.checked)
    pull_request = view.published.pull_request if view.published else None
    is_check_outdated = gate.green is None and work.checked != UNKNOWN_SNAPSHOT and not checked
    return Published(
        branch=view.base.branch,
        commit=commit,
        base_commit=view.base.commit,
        commits=number,
        change=number,
        rewritten=lineage.rewritten,
        checked_commit=checked,
        needs_check=is_check_outdated or awaits_check(view, lineage, number, task.after),
        withheld=view.changes - number,
        is_unchecked=view.base.gate is not None
        and (gate.green is None or gate.green < gate.excused == number),
        pull_request=pull_request,
        is_warm=gate.is_warm_at(number),
    )


@dataclass(frozen=True, slots=True)
class _BranchWriter:
    """Writes the commits of one publication."""

    access: WorkspaceAccess
    view: WorkspaceView
    work: PublishWork
    source: Source
    lineage: Lineage
    reset: OpenReset | None

    async def advance(
        self, branch: str, tip: str | None, start: str, changes: Sequence[Change], ref: str | None = None
    ) -> str | None:
        """Commit `changes` on top of `start`, move the branch there, and return its new tip.

        Return None if somebody else has moved the branch away from `tip` meanwhile.
        """
        access = self.access
        source = self.source
        view = self.view
        wanted = self.work.pull_request
        changes = list(_unwritten(source, start, changes))
        is_deleted = tip is None and start != self.lineage.base
        if not changes and not is_deleted:
            if tip is not None and contains(source.repo, tip, start):
                return tip
            return start
        access.allowed.check_branch(branch)
        check_not_checked_out(source, branch)
        paths = {path for change in changes for path, _, _ in change.files}
        sizes = {"convoy.publish.files": len(paths), "convoy.publish.commits": len(changes)}
        has_pull_request = wanted is not None or bool(view.published and view.published.pull_request)
        originals = self.reset.originals if self.reset else {}
        with access.tracing.span("convoy.publish", sizes):
            commit = await write_changes(
                access,
                source,
                self.lineage,
                start,
                changes,
                tip,
                ref,
                originals,
                base=view.base,
                has_pull_request=has_pull_request,
            )
            if wanted is not None and isinstance(source.location, Remote):  # moving the branch pushes it
                base = ref_tip(source, view.base.ref) or view.base.commit
                await asyncio.to_thread(check_outgoing, source.repo, commit, base, tip, wanted)
            has_moved = await asyncio.to_thread(move_branch, source, branch, tip, commit)
            if not has_moved:
                return None
        if logger.isEnabledFor(logging.DEBUG):
            commits = await asyncio.to_thread(dict, _snapshots_on(source.repo, self.lineage, commit))
            for change in changes:
                about = f"workspace={self.lineage.workspace} task={change.task_id}: change {change.number}"
                logger.debug("%r", f"{about} is in commit {commits.get(change.number, commit)} of {branch}")
        return commit


async def _find_commit(
    access: WorkspaceAccess, view: WorkspaceView, source: Source, tip: str, number: int
) -> str:
    if number == UNKNOWN_SNAPSHOT:
        return ""
    lineage = await access.lineage(view, source, max(number - 1, 0))
    return await asyncio.to_thread(commit_of, source.repo, lineage, tip, number)


async def _publish_red(
    access: WorkspaceAccess,
    view: WorkspaceView,
    work: PublishWork,
    source: Source,
    green: Published,
    reset: OpenReset | None,
) -> str:
    """Put a red head on a branch of its own, and return its name; empty if that can't be done.

    A failure does not fail the task: the result branch is written, and the changes stay in the workspace.
    """
    branch = f"{green.branch}-red"
    lineage = await access.lineage(view, source)
    try:
        tip = await asyncio.to_thread(branch_tip, source, check_branch(branch))
        start, number = await asyncio.to_thread(_start, lineage, source, tip)
        if tip is not None and tip != start and not contains(source.repo, green.commit, tip):
            raise BadInput("branch", "a person has added commits to it", "Merge or delete it")
        if not contains(source.repo, start, green.commit):
            start = green.commit
            number = green.change
        writer = _BranchWriter(access, view, work, source, lineage, reset)
        moved = await writer.advance(branch, tip, start, lineage.after(number))
    except Outage:
        raise
    except (BadInput, Unavailable) as error:
        logger.warning("branch %a was not written: %s", branch, error)
        return ""
    if moved:
        return branch
    return ""


def _unwritten(source: Source, start: str, changes: Sequence[Change]) -> Iterator[Change]:
    """Yield the changes that need a commit after `start`. A person's rewrite of the branch needs none."""
    written: dict[str, Entry | None] = {}

    def held(path: str) -> Entry | None:
        if path in written:
            return written[path]
        return entry_at(source.repo, start, path)

    for change in changes:
        is_there = change.taken_from and contains(source.repo, start, change.commit)
        if is_reset(change) or not is_there or any(held(path) != after for path, _, after in change.files):
            written.update((path, after) for path, _, after in change.files)
            yield change


def _start(lineage: Lineage, source: Source, tip: str | None) -> tuple[str, int]:
    """Return the commit to build on, and its change: the newest on the branch, or the last published one."""
    known = lineage.published
    if tip is not None:
        return lineage.newest_in(source.repo, tip)
    if known and known.commit in source.repo:
        return known.commit, known.change
    return lineage.base, 0
