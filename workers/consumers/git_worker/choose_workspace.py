"""Chooses the workspace of a job that names none: its owner's last one for its ref, or a new one.

The workspaces of a ref are numbered without gaps: NAME, NAME-2, NAME-3. Workers that choose at the same time
therefore open the same next workspace, and the first record on the log decides its base. The changes of the
previous workspace that the user still wants are then carried into the new one. If the last workspace of the
series belongs to somebody else, the job's owner gets NAME-OWNER, NAME-OWNER-2.

Three kinds of work share these numbers, but never a workspace: work for pull requests, work that is not
pushed to a forge, and work on a deleted branch whose name a new branch has now. A job continues only the last
workspace of its own kind.
"""

import asyncio
from collections.abc import Callable, Container, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import count
from typing import NamedTuple

import msgspec

from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import BadInput, GitUnavailable
from codeconvoy.schemas.job_spec import workspace_for, workspace_of_owner
from codeconvoy.schemas.parts.gate_records import GateSettings
from codeconvoy.schemas.parts.named_checks import is_same_check
from codeconvoy.schemas.proposals import WorkspaceAdopted
from codeconvoy.schemas.tasks import ImportWork, PublishWork, Task
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.consumers.git_worker.enter_workspace import (
    Entered,
    RefConflict,
    enter_workspace,
    open_workspace,
)
from codeconvoy.workers.consumers.git_worker.joining import why_not_joined
from codeconvoy.workers.consumers.git_worker.merged_early import has_missed_merge
from codeconvoy.workers.consumers.git_worker.moving.plan import read_jobs
from codeconvoy.workers.consumers.git_worker.ownership import (
    owned_by,
    owner_of,
    why_red,
    with_shared_check,
    with_successors,
)
from codeconvoy.workers.consumers.git_worker.publish_changes import publish_changes
from codeconvoy.workers.consumers.git_worker.pull_request_remote import PullRequestRemote
from codeconvoy.workers.consumers.git_worker.read_ledger import (
    predecessors,
    read_kept_changes,
    read_pending_jobs,
    record_ledger,
)
from codeconvoy.workers.consumers.git_worker.read_settings import with_present_check
from codeconvoy.workers.consumers.git_worker.result_branch import read_branch, take_in_branch
from codeconvoy.workers.consumers.git_worker.workspace_access import WorkspaceAccess
from codeconvoy.workers.consumers.git_worker.workspace_series import (
    WorkspaceSeries,
    oldest_first,
    opened_after,
)
from codeconvoy.workers.git.incoming import contains
from codeconvoy.workers.git.moved_project import all_paths
from codeconvoy.workers.git.source import Source
from codeconvoy.workers.git.writing.publish import branch_tip
from codeconvoy.workers.result.directories import latest_by_directory
from codeconvoy.workers.result.identity import BranchFinder, is_abandoned, read_followed, series_of_ref
from codeconvoy.workers.result.included_work import has_outdated_base
from codeconvoy.workers.result.lifetime import why_not_pending, why_outdated, why_surplus, why_unfit
from codeconvoy.workers.result.passes import inherits_pass
from codeconvoy.workers.runtime.projection.protocol import WorkspaceView
from codeconvoy.workers.runtime.projection.undoes import is_undo
from codeconvoy.workers.runtime.projection.workspace_index import place_of

_RESTORABLE = 10
"""The number of later workspaces in which a drop can still be taken back. Each import reads all of them."""
_TRIES = 20
"""The most attempts to open a workspace. A job with other settings may open the same one first."""


class _Candidates(NamedTuple):
    """The workspaces of a ref that one job may continue, and the name that a new workspace would get."""

    own: list[WorkspaceView]
    """Those that the job may continue, the oldest first."""
    next_name: str
    owner: str | None
    why_not_last: str
    """If the job may continue none of the workspaces, a phrase on the last one."""


async def choose_workspace(
    access: WorkspaceAccess,
    task: Task,
    work: ImportWork,
    source: Source,
    asked: Base,
    remote: PullRequestRemote | None = None,
) -> Entered:
    """Enter the last workspace of the job's ref if its work is pending, or else open the next one.

    The first workspace is named `task.workspace`, and a new one gets the base `asked`. There is a `remote` if
    the job has a pull request.

    Raises:
        BadInput: the branch that the job names can't be used.
        Unavailable: the repository or the projection can't be read.
    """
    if work.is_again and (stayed := await _stay(access, task, work, source, asked)) is not None:
        return stayed
    return await enter_last_or_next(access, task, work, source, asked, remote)


async def enter_last_or_next(
    access: WorkspaceAccess,
    task: Task,
    work: ImportWork,
    source: Source,
    asked: Base,
    remote: PullRequestRemote | None,
) -> Entered:
    """Enter the ref's last workspace if the job can continue it, or else open and enter the next one.

    A job that is already running stays in its own workspace, unless the ref's last workspace is that one or
    inherits its changes.
    """
    ref = f"commit {asked.commit[:12]}" if asked.ref == asked.commit else asked.ref
    for _ in range(_TRIES):
        known, name, owner, why_not_last = await _find_candidates(access, task, work, source, asked)
        last = _last([view for view in known if work.branch in ("", view.base.branch)], task.workspace)
        if work.is_again and not await _inherits(access, last, task.workspace):
            return Entered(await access.view(task.workspace), "")  # its work would be left behind
        if last is not None and owner and owner_of(last, known) is None:
            await access.record(access.writer.ownerless(last.name, "", WorkspaceAdopted(owner=owner)))
            continue  # another owner may have been first
        reason = why_not_last or f"no earlier job has work pending on {work.branch or ref}"
        if last is not None and (apart := await _why_apart(access, task, work, last, asked, owner, remote)):
            reason = apart
            last = None
        carries_from = ""
        if last is not None and remote is not None and (over := await remote.why_over(last)):
            reason = over
            if work.follows_ref and await has_missed_merge(remote, last):
                carries_from = last.name
                has_merge = contains(source.repo, source.commit, remote.base_tip)
                source = source if has_merge else remote.base_source
                asked = msgspec.structs.replace(asked, commit=source.commit)
        elif last is not None:
            if remote is not None and remote.is_local and branch_tip(source, last.base.branch) is not None:
                await remote.pull(last)
            upstream = remote.base_tip if remote and last.has_pull_request else ""
            continued = await _continue(access, task, last.name, work, source, asked, upstream)
            if isinstance(continued, Entered):
                return continued
            reason = continued
            carries_from = await _leave(access, task, last.name, source) if work.follows_ref else ""
        taken = remote.branches if remote else ()
        branch = work.branch or await asyncio.to_thread(unused_branch, source, name, taken)
        follows = last.name if last else ""
        identity = opened_after(asked, known, last if work.earlier_workspace or work.is_again else None)
        base = msgspec.structs.replace(asked, branch=branch, follows=follows, owner=owner, identity=identity)
        if last is not None and carries_from:
            base = msgspec.structs.replace(base, carried_by=task.job_id, carries_from=carries_from)
            base = msgspec.structs.replace(base, has_passed=inherits_pass(last, work))
            base = with_shared_check(base, last.base)
            base = await _with_needed_gate(access, task, work, last, source, base)
        opened = await open_workspace(access, name, base, source)
        if msgspec.structs.replace(opened.base, listing=None, extends=None) == base:
            entered = await enter_workspace(
                access, msgspec.structs.replace(task, workspace=name), work, source, base
            )
            kept = f", with the kept work of {last.base.branch}" if last and carries_from else ""
            return entered._replace(start=f"starts {branch} from {ref}{kept}: {reason}", commit=source.commit)
    raise GitUnavailable(
        "git", f"other jobs keep opening workspaces on {asked.ref!a}", "Submit the job again"
    )


async def _why_apart(
    access: WorkspaceAccess,
    task: Task,
    work: ImportWork,
    last: WorkspaceView,
    asked: Base,
    owner: str | None,
    remote: PullRequestRemote | None,
) -> str:
    """Return why a job gets a workspace beside the last one, which keeps its work; else empty."""
    is_stranger = not (owner or work.is_again or work.earlier_workspace)
    if is_stranger and (red := await why_red(access, last.name, asked, work.branch)):
        return red
    is_named = bool(work.branch or task.terms.group)
    if is_named or work.is_again or work.is_update or remote is None or not last.has_pull_request:
        return ""
    if await _inherits(access, last, work.earlier_workspace):
        return ""
    return await why_not_joined(last, remote)


async def _with_needed_gate(
    access: WorkspaceAccess, task: Task, work: ImportWork, last: WorkspaceView, source: Source, base: Base
) -> Base:
    """Give a workspace without a check a gate, if the goals of `last` are held to checks elsewhere."""
    former = last.base.gate
    if base.check or base.gate or not (former or work.is_update):
        return base
    jobs = await read_jobs(access, task, last.name)
    pending = await read_pending_jobs(access, last, source, jobs, base.directory)
    has_folders = former is not None and any(check.control for check in former.other_checks)
    if not has_folders and latest_by_directory(pending).keys() <= {base.directory}:
        return base
    limits = former or GateSettings(seconds=max(1, task.deadline_seconds * 2 // 3))
    gate = GateSettings(directory=base.directory, seconds=limits.seconds, quiet_seconds=limits.quiet_seconds)
    return msgspec.structs.replace(base, gate=gate)


async def _stay(
    access: WorkspaceAccess, task: Task, work: ImportWork, source: Source, asked: Base
) -> Entered | None:
    """Bring a running job's own workspace up to the ref. Return None if its work has to be carried."""
    view, tip = await read_branch(access, task.workspace, source)
    if tip is None and view.published is not None and view.published.change:
        return Entered(view, "")  # the user has deleted the branch, and the job's end writes it again
    if work.branch or view.has_pull_request:
        return await enter_workspace(access, task, work, source, asked)
    lineage = await access.lineage(view, source)
    ledger = await record_ledger(access, view, source, tip)
    if work.check_failure:
        return None
    if await asyncio.to_thread(why_outdated, source.repo, view.base, lineage, tip, source.commit):
        return None
    if ledger.pending and why_surplus(ledger, is_update=False):
        return None
    with suppress(RefConflict):
        return await enter_workspace(access, task, work, source, asked, is_replaceable=True)
    return None


async def _inherits(access: WorkspaceAccess, last: WorkspaceView | None, name: str) -> bool:
    """Return whether a workspace's kept changes are carried into the last one, directly or through others."""
    return last is not None and name in [view.name for view in (last, *await predecessors(access, last))]


async def _leave(access: WorkspaceAccess, task: Task, name: str, source: Source) -> str:
    """Leave a workspace, whose branch stays with all its kept changes.

    Return the oldest of it and its predecessors that has kept changes, or may get some; empty if none does.

    Raises:
        BadInput: a person's commits on that branch would be left behind.
    """
    jobs = await read_jobs(access, task, name)
    task = msgspec.structs.replace(task, workspace=name)
    view, tip = await read_branch(access, name, source)
    conflict = ""
    with suppress(BadInput):  # it was reset to a commit of the ref, which adds no work
        conflict = await take_in_branch(access, task, view, source, tip)
    if conflict and tip is not None and not contains(source.repo, source.commit, tip):
        reason = f"the new commits of {view.base.branch} conflict with its unpublished changes: {conflict}"
        raise BadInput("branch", reason, "Resolve that with `convoy conflicts`, and try again")
    view = await access.view(view.name)
    pending = {kept.workspace for kept in (await read_kept_changes(access, view, source, jobs)).pending}
    unsettled = pending | {job.spec.workspace for job in jobs if job.spec and job.imported and not job.ended}
    line = (view, *await predecessors(access, view))
    for one in line[:_RESTORABLE] if pending else ():
        if one.choices.dropped or any(map(is_undo, await access.workspaces.changes(one.name))):
            unsettled.add(one.name)
    oldest = next((one.name for one in reversed(line) if one.name in unsettled), "")
    if not pending:
        return oldest
    await access.withdraw_conflicts(source, await access.lineage(view, source), source.commit)
    green = view.gate.green
    if green is not None and green > (view.published.change if view.published else 0):
        with suppress(BadInput):  # the changes are carried from the log
            published = await publish_changes(access, task, PublishWork(is_interim=True))
            task_id = ids.derived("leave", task.task_id, task.round, green)
            await access.record(access.writer.ownerless(view.name, task_id, published))
    return oldest


async def _continue(
    access: WorkspaceAccess,
    task: Task,
    name: str,
    work: ImportWork,
    source: Source,
    asked: Base,
    upstream: str,
) -> Entered | str:
    """Enter a workspace, or return the reason why the job needs a new one."""
    await access.follow(name)
    view, tip = await read_branch(access, name, source)
    ledger = await record_ledger(access, view, source, tip)
    if work.check_failure and name == task.workspace:
        if view.gate.green == view.changes and view.gate.is_warm_at(view.changes):
            return f"{view.base.branch} passes the check with caches, but not from scratch"
        return f"{view.base.branch} fails the check with the new commits of {asked.ref}"
    task = msgspec.structs.replace(task, workspace=name)
    if work.branch and tip is not None and not contains(source.repo, source.commit, tip):
        # A new workspace would have to overwrite the commits of the branch that the job names.
        return await enter_workspace(access, task, work, source, asked)
    if work.needs_gate and view.base.gate is None:
        return f"a campaign needs a gate, and {view.base.branch} has none"
    if work.is_update and await asyncio.to_thread(has_outdated_base, source.repo, view.base):
        return f"uncommitted files that {view.base.branch} began with were committed or discarded"
    lineage = await access.lineage(view, source)
    # A pull request keeps its branch, so a conflict is resolved by a merge.
    merges = work.follows_ref and view.has_pull_request
    over = why_not_pending(ledger, tip, source.commit)
    if not over:
        over = await asyncio.to_thread(
            why_outdated, source.repo, view.base, lineage, tip, source.commit, merges, upstream
        )
    if not over and work.follows_ref and not merges:
        over = why_surplus(ledger, is_update=work.is_update)
    work = await with_present_check(access, task, work, view)
    if not over and not (merges and _brings_settings(work, view.base, asked)):
        over = why_unfit(view.base, asked)
    has_other_checks = work.gate is not None and bool(work.gate.other_checks)
    if not (over or merges) and has_other_checks and view.base.gate is None:
        over = f"the checks of several directories need a gate, and {view.base.branch} has none"
    if over:
        return over
    try:
        return await enter_workspace(access, task, work, source, asked, is_replaceable=not merges)
    except RefConflict as conflict:  # with work that is not on the branch yet
        return conflict.reason


def _brings_settings(work: ImportWork, base: Base, asked: Base) -> bool:
    """Return whether a job continues earlier goals, and differs only by what convoy.toml has now."""
    keeps_check = bool(work.earlier_workspace) and is_same_check(asked.check, base.check)
    return (work.replaces_check or keeps_check) and asked.directory == base.directory


async def _find_candidates(
    access: WorkspaceAccess, task: Task, work: ImportWork, source: Source, asked: Base
) -> _Candidates:
    """Find the workspaces that a job may continue, and the name of the next one.

    The first workspace of a ref is named after the ref as its job spelled it, such as `HEAD`. Earlier ones
    may be named after another worktree, or after a former name of the branch.
    """
    finder = BranchFinder()
    repository = finder.repository(asked.repository)
    home = await asyncio.to_thread(repository.home_of, asked.ref)
    stem = workspace_for(home, asked.included or asked.ref)
    spelled = stem if work.is_again or asked.included else task.workspace
    stems = [workspace_for(path, asked.included) for path in all_paths(home) if asked.included]
    firsts = stems or await series_of_ref(access.workspaces, repository, asked.ref, spelled)
    series_of = partial(WorkspaceSeries, access.workspaces, source, finder, asked.ref)
    shared = {first: series_of(first) for first in firsts}
    for series in shared.values():
        await series.read_ends()
    known = oldest_first(shared.values())
    following = shared[stem].next_name
    if not known and home == asked.repository and shared[spelled].next_name == task.workspace:
        following = task.workspace
    # A job without an owner stays with the result that it continues, which may have been adopted since.
    origin = task.workspace if work.is_again else work.earlier_workspace
    continued = await read_followed(access.workspaces, origin) if origin else None
    fits = _kind_test(work, continued)
    earlier = None if task.owner else continued
    # One owner can have several results of a kind, such as two open pull requests.
    stays = work.is_update or bool(continued and (continued.has_pull_request or is_abandoned(continued)))
    owner = task.owner if earlier is None else owner_of(earlier, known)
    for first, series in shared.items():
        await series.read_last_of(owner or "", work.branch, fits)
        if not owner and place_of(origin)[0] in shared:
            await series.read_since(origin if place_of(origin)[0] == first else first)
    known = oldest_first(shared.values())
    if owner:
        private = {first: series_of(workspace_of_owner(first, owner)) for first in shared}
        for series in private.values():
            await series.read_ends()
            await series.read_last_of(owner, work.branch, fits)
        is_taken = bool(known) and known[-1] not in owned_by(owner, known, may_adopt=work.may_adopt)
        if private[stem].next_name != workspace_of_owner(stem, owner) or is_taken:
            following = private[stem].next_name
        every = (*shared.values(), *private.values())
        known = await _read_successors(origin, every) if stays else oldest_first(every)
    owned = owned_by(owner or "", known, may_adopt=work.may_adopt)
    own = list(filter(fits, owned))
    if not owner or stays:
        own = with_successors(origin, own) or own
    if own and any(view.base.follows == own[-1].name and not fits(view) for view in owned):
        own = []  # its work has moved on, as into a result that `convoy publish --pr` has then pushed
    if earlier is not None and owner == "" and not work.check:
        # A stranger's job may have carried the result away and failed, which must not fail this job.
        while own and own[-1].name != origin and await why_red(access, own[-1].name, asked):
            own.pop()
    why_not_last = _describe_last(known, owned, fits) if known and not own else ""
    return _Candidates(own, following, owner, why_not_last)


def _kind_test(work: ImportWork, continued: WorkspaceView | None) -> Callable[[WorkspaceView], bool]:
    """Return a test for the workspaces with the job's kind of work."""
    if work.branch:  # no other workspace could have that branch
        return lambda _: True
    kind = (work.pull_request is not None, False)
    if continued is not None:
        kind = (continued.is_for_forge, is_abandoned(continued))
    return lambda view: (view.is_for_forge, is_abandoned(view)) == kind


def _describe_last(
    known: Sequence[WorkspaceView], owned: Sequence[WorkspaceView], fits: Callable[[WorkspaceView], bool]
) -> str:
    """Return why a job continues none of the `known` workspaces, of which its owner has the `owned` ones."""
    if not owned or fits(last := owned[-1]):
        return f"{known[-1].base.branch} belongs to {owner_of(known[-1], known) or 'jobs without an owner'}"
    if last.is_for_forge:
        return f"{last.base.branch} is for a pull request, and this job is not"
    if is_abandoned(last):
        return f"{last.base.branch} holds the work of a deleted branch with the same name"
    return f"{last.base.branch} is not for a pull request"


async def _read_successors(name: str, several: Sequence[WorkspaceSeries]) -> list[WorkspaceView]:
    """Return the known workspaces, the oldest first, with all that may have replaced the named one."""
    known = oldest_first(several)
    if name and known and known[-1].name != name:
        for series in several:
            await series.read_since(series.first)
    return oldest_first(several)


def _last(known: Sequence[WorkspaceView], spelled: str) -> WorkspaceView | None:
    """Return the workspace that a job may continue. Earlier versions kept one for each spelling of a ref."""
    if not any(view.base.follows or view.base.owner is not None for view in known):
        known = [view for view in known if view.name == spelled] or known
    replaced = {view.base.follows for view in known}
    return next((view for view in reversed(known) if view.name not in replaced), None)


def unused_branch(source: Source, workspace: str, taken: Container[str]) -> str:
    """Name the branch of a new workspace. Another fleet, or one whose log is gone, may have used the name."""
    names = _numbered(f"convoy/{workspace}")
    return next(name for name in names if name not in taken and branch_tip(source, name) is None)


def _numbered(stem: str) -> Iterator[str]:
    yield stem
    yield from (f"{stem}.{number}" for number in count(2))
