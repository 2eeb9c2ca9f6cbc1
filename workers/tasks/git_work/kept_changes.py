"""Finds the changes that the user has kept and not applied, and those of them that a workspace lacks.

Nothing is recorded for this. The logs show which changes were undone or carried, and git which were applied.
So a job that is cancelled, or a worker that dies, forgets no goal: the next import finds it again.
"""

import asyncio
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace

import pygit2

from codeconvoy.schemas import ids
from codeconvoy.schemas.carried import CarriedChange
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.workers.git.comparison import compare_result
from codeconvoy.workers.git.incoming import Lineage, contains, walk
from codeconvoy.workers.git.lifetime import why_discarded
from codeconvoy.workers.git.merged import is_merged
from codeconvoy.workers.git.pruned import borrow
from codeconvoy.workers.git.publish import branch_tip
from codeconvoy.workers.git.source import Source
from codeconvoy.workers.git.trailers import parse, text_of
from codeconvoy.workers.git.trees import changed_paths, entry_at
from codeconvoy.workers.runtime.projection.protocol import Change, WorkspaceView
from codeconvoy.workers.runtime.projection.undoes import is_undo, takes_back
from codeconvoy.workers.tasks.git_work.workspace_access import WorkspaceAccess

FileOfChange = tuple[str, int, str]
"""A workspace, the number of one of its changes, and a path."""


@dataclass(frozen=True, slots=True)
class KeptChange:
    """The edits of a change that are still wanted."""

    view: WorkspaceView
    history: Sequence[Change]
    """All changes of its workspace."""
    change: Change
    paths: frozenset[str]

    def without(self, files: Collection[FileOfChange]) -> "KeptChange":
        left = (path for path in self.paths if (self.view.name, self.change.number, path) not in files)
        return replace(self, paths=frozenset(left))


@dataclass(frozen=True, slots=True)
class KeptChanges:
    """Compares workspaces with the commit of `source`."""

    access: WorkspaceAccess
    source: Source
    jobs: Sequence[JobState]

    async def pending(self, view: WorkspaceView) -> list[KeptChange]:
        """Return all that a workspace's successor has to get, in order."""
        return await self._pending(view, await self._inherited(view))

    async def lacking(self, view: WorkspaceView) -> list[KeptChange]:
        """Return the changes that were to be carried into a workspace, and that no task has brought."""
        own = await self._own(view) or []
        displaced = await asyncio.to_thread(_displaced, self.source.repo, view, own)
        return self._lacking(view, await self._inherited(view), displaced)

    async def _inherited(self, view: WorkspaceView) -> list[KeptChange]:
        inherited: list[KeptChange] = []
        for earlier in reversed(await predecessors(self.access, view)):
            inherited = await self._pending(earlier, inherited)
        return inherited

    async def _pending(self, view: WorkspaceView, inherited: Sequence[KeptChange]) -> list[KeptChange]:
        own = await self._own(view)
        if own is None:
            return []
        displaced = await asyncio.to_thread(_displaced, self.source.repo, view, own)
        present = _without(own, _files_of(displaced))
        return [*present, *self._lacking(view, inherited, displaced)]

    def _lacking(
        self, view: WorkspaceView, inherited: Sequence[KeptChange], displaced: Sequence[KeptChange]
    ) -> list[KeptChange]:
        dropped = set(_dropped_tasks(self.jobs, view.name))
        wanted = [kept for kept in (*inherited, *displaced) if kept.change.task_id not in dropped]
        return _without(wanted, set(_settled(self.jobs, view.name)))

    async def _own(self, view: WorkspaceView) -> list[KeptChange] | None:
        """Return the workspace's own kept changes; None if the user has discarded the result."""
        lineage = await self.access.lineage(view, self.source)
        taken = [change.commit for change in lineage.changes if change.commit]
        await asyncio.to_thread(borrow, self.source, [view.base.commit, *taken], self.access.cache)
        return await asyncio.to_thread(_kept, self.source, view, lineage)


async def predecessors(access: WorkspaceAccess, view: WorkspaceView) -> list[WorkspaceView]:
    """Return the workspaces whose kept changes are carried into this one, the latest first."""
    oldest = view.base.carries_from
    found = []
    while view.base.carried_by and view.name != oldest:
        if (earlier := await access.workspaces.view(view.base.follows)) is None:
            break
        found.append(earlier)
        view = earlier
    return found


def displacement_id(workspace: str, commit: str) -> str:
    """Return the task id of the change that takes in a commit with its own version of conflicting files."""
    return ids.derived("displace", workspace, commit)


def is_displacement(workspace: str, change: Change) -> bool:
    return bool(change.commit) and change.task_id == displacement_id(workspace, change.commit)


def in_flight(jobs: Sequence[JobState], workspace: str) -> Iterator[FileOfChange]:
    """Yield what running jobs carry into a workspace, or have tried to."""
    for job in jobs:
        if not job.ended and job.spec is not None and job.spec.workspace == workspace:
            tried = (state.task.carried for state in job.tasks.values() if state.task.workspace == workspace)
            for change in filter(None, (*tried, *job.following.pending)):
                yield from ((change.workspace, change.change, path) for path in change.paths)


def _carrying(jobs: Sequence[JobState], workspace: str) -> Iterator[tuple[TaskState, CarriedChange]]:
    for job in jobs:
        for state in job.tasks.values() if job.following.wave else ():
            if state.task.carried is not None and state.task.workspace == workspace:
                yield state, state.task.carried


def _settled(jobs: Sequence[JobState], workspace: str) -> Iterator[FileOfChange]:
    """Yield what tasks have carried into a workspace. An author may have found that no edit is left."""
    for state, change in _carrying(jobs, workspace):
        if state.status is TaskStatus.DONE or state.changed:
            yield from ((change.workspace, change.change, path) for path in change.paths)


def _dropped_tasks(jobs: Sequence[JobState], workspace: str) -> Iterator[str]:
    """Yield the tasks of the goals that could not be carried, and that the user has then given up."""
    for state, change in _carrying(jobs, workspace):
        if state.is_dropped:
            yield from change.continues


def _files_of(changes: Sequence[KeptChange]) -> set[FileOfChange]:
    return {(kept.view.name, kept.change.number, path) for kept in changes for path in kept.paths}


def _without(changes: Sequence[KeptChange], files: Collection[FileOfChange]) -> list[KeptChange]:
    return [rest for kept in changes if (rest := kept.without(files)).paths]


def _displaced(repo: pygit2.Repository, view: WorkspaceView, own: Sequence[KeptChange]) -> list[KeptChange]:
    """Return the edits that a merge of the ref has replaced with the ref's version of their files."""
    last: dict[str, int] = {}
    for merge in own[0].history if own else ():
        if is_displacement(view.name, merge) and merge.commit in repo:
            replaced = (path for path, _, after in merge.files if after == entry_at(repo, merge.commit, path))
            last |= dict.fromkeys(replaced, merge.number)
    displaced = (
        replace(kept, paths=frozenset(path for path in kept.paths if last.get(path, 0) > kept.change.number))
        for kept in own
    )
    return [kept for kept in displaced if kept.paths]


def _kept(source: Source, view: WorkspaceView, lineage: Lineage) -> list[KeptChange] | None:
    changes = lineage.changes
    published = view.published
    tip = branch_tip(source, view.base.branch)
    applied = _applied(source, view, lineage)
    last = len(changes)
    if published is not None:
        if tip is None and not applied.issuperset(range(1, published.change + 1)):
            return None
        red_tip = branch_tip(source, published.red_branch) if published.red_branch else None
        if why_discarded(source.repo, lineage, red_tip, (source.commit, *filter(None, [tip]))):
            last = published.change
    reverts = [change for change in changes if change.reverts]
    kept = []
    for change in changes[:last]:
        is_from_ref = bool(change.commit) and change.taken_from != view.base.branch
        if change.number in applied or is_from_ref:
            continue
        paths = {file.path for file in change.files}
        if change.commit:
            paths -= _paths_of_ref(source.repo, view, change.commit)
        elif change.reverts:  # it is needed only for work that the ref has
            reverted = (other for other in changes if other.number in applied and _reverts(change, other))
            paths &= {file.path for other in reverted for file in other.files}
        else:
            paths -= {file.path for later in reverts if _reverts(later, change) for file in later.files}
        if paths:
            kept.append(KeptChange(view, changes, change, frozenset(paths)))
    return kept


def _paths_of_ref(repo: pygit2.Repository, view: WorkspaceView, tip: str) -> set[str]:
    """Return the files that only the ref has changed in a result that a person has rebased or merged."""
    own: set[pygit2.Oid] = set()
    own_paths: set[str] = set()
    other_paths: set[str] = set()
    for commit in reversed(list(walk(repo, tip, [view.base.commit]))) if tip in repo else ():
        trailers = parse(text_of(commit))
        if not own.isdisjoint(commit.parent_ids) or (trailers and trailers.workspace == view.name):
            own.add(commit.id)
        if len(commit.parent_ids) == 1:
            (own_paths if commit.id in own else other_paths).update(changed_paths(commit))
    if own:
        return other_paths - own_paths
    return set()


def _reverts(revert: Change, earlier: Change) -> bool:
    """Return whether a change takes an earlier one back: for the user, or for reviewers who rejected it."""
    if is_undo(revert):
        return takes_back(revert, earlier)
    if earlier.commit or earlier.reverts or earlier.number > revert.number:
        return False
    if revert.reverted_tasks:
        return earlier.task_id in revert.reverted_tasks
    return earlier.job_id == revert.reverts


def _applied(source: Source, view: WorkspaceView, lineage: Lineage) -> set[int]:
    """Return the numbers of the changes that the commit of `source` has."""
    repo = source.repo
    published = view.published
    if published is None or not published.change or published.commit not in repo:
        return set()
    if is_merged(repo, published.commit, source.commit):
        return set(range(1, published.change + 1))
    comparison = compare_result(repo, view.name, view.base.commit, published.commit, source.commit)
    if comparison.is_applied:
        return set(range(1, published.change + 1))
    named = filter(None, (parse(text_of(commit)) for commit in comparison.applied))
    added = (change for change in lineage.changes if change.commit)
    return {
        *(trailers.change for trailers in named),
        *(change.number for change in added if contains(repo, source.commit, change.commit)),
    }
