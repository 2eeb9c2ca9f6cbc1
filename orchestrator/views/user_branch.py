"""Asks git which of the user's branches a job works for, and how much of a result that branch has.

Only repositories on this machine are asked, so that looking never waits for a network.
"""

import asyncio
import os
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache, partial
from itertools import product
from pathlib import Path

import pygit2

from codeconvoy.orchestrator.fleet.client_records import current_owner
from codeconvoy.orchestrator.views.owners import own_jobs
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState
from codeconvoy.workers.git.comparison import compare_result
from codeconvoy.workers.git.incoming import contains
from codeconvoy.workers.git.outgoing import UNCOMMITTED_MESSAGE
from codeconvoy.workers.git.source import Local, locate
from codeconvoy.workers.git.trailers import text_of
from codeconvoy.workers.runtime.projection.job_index import by_ref
from codeconvoy.workers.runtime.projection.job_search import with_workspaces
from codeconvoy.workers.runtime.projection.protocol import Jobs, WorkspaceView

_GIT_ERRORS = (pygit2.GitError, KeyError, ValueError, OSError)
_COMMIT_CHARS = 12
_LAST_JOBS = 5
"""The number of a branch's latest jobs whose workspaces are read whole."""


@dataclass(frozen=True, slots=True)
class UserBranch:
    """A branch that jobs work for."""

    repository: str
    name: str
    """The branch's name; without a branch, the ref that the jobs have named, or a short commit id."""


@dataclass(frozen=True, slots=True)
class BranchStanding:
    """The tasks of a workspace, by what the user's branch has of their commits."""

    applied: frozenset[str] = frozenset()
    conflicting: frozenset[str] = frozenset()
    conflicts: tuple[str, ...] = ()
    """The files in which the tasks' commits conflict with the branch."""
    is_discarded: bool = False
    """The result branch was deleted, or has nothing left to apply: the other tasks' work is gone."""


class UserRepository:
    """A repository that jobs name. If it is remote or can't be read, nothing counts as applied."""

    def __init__(self, repository: str) -> None:
        self._name = repository
        self._repo: pygit2.Repository | None = None
        with suppress(BadInput, *_GIT_ERRORS):
            if isinstance(location := locate(repository), Local):
                self._name = os.path.realpath(location.path)
                self._repo = pygit2.Repository(self._name, pygit2.enums.RepositoryOpenFlag.NO_SEARCH)

    @property
    def is_local(self) -> bool:
        return self._repo is not None

    def current_branch(self) -> UserBranch:
        name = "HEAD"
        if self._repo is not None and not (self._repo.head_is_unborn or self._repo.head_is_detached):
            name = self._repo.head.shorthand
        return UserBranch(self._name, name)

    def has_branch(self, name: str) -> bool:
        return self._commit(f"refs/heads/{name}") is not None

    def branch_of(self, ref: str) -> UserBranch:
        """Return the branch that work on a ref is for. A tag or a commit stands for the one that has it."""
        name = ref.removeprefix("refs/heads/")
        if self._repo is None or self.has_branch(name):
            return UserBranch(self._name, name)
        start = self._commit(ref)
        head = self._commit("HEAD")
        if start is not None and head is not None:
            is_uncommitted = text_of(self._repo[start].peel(pygit2.Commit)).strip() == UNCOMMITTED_MESSAGE
            if is_uncommitted or contains(self._repo, head, start):
                return self.current_branch()
        return UserBranch(self._name, name[:_COMMIT_CHARS] if name == start else name)

    def tips(self) -> tuple[str, ...]:
        """Return a value that changes whenever a branch moves, or another one is checked out."""
        if self._repo is None:
            return ()
        names = ("HEAD", *(f"refs/heads/{name}" for name in self._repo.branches.local))
        return (self.current_branch().name, *(f"{name} {self._commit(name)}" for name in names))

    def standing(self, branch: UserBranch, workspace: WorkspaceView, next_base: str = "") -> BranchStanding:
        """Compare a workspace's result with a branch, or with `HEAD` if that branch is gone.

        `next_base` is the commit at which the next workspace of the branch began. If that has the whole
        result, the later commits are not searched for copies, which would take longer day by day.
        """
        head = self._commit(f"refs/heads/{branch.name}") or self._commit("HEAD")
        published = workspace.published
        if self._repo is None or head is None or published is None or not published.change:
            return BranchStanding()
        tip = self._commit(f"refs/heads/{workspace.base.branch}")
        results = (tip, self._commit(published.commit))
        compare = partial(_compare, self._name, workspace.name, workspace.base.commit, results)
        try:
            if not (self._commit(next_base) and (earlier := compare(next_base)).is_complete):
                return compare(head).standing
            if contains(self._repo, head, next_base):
                return earlier.standing
            # What the branch lacks now was applied once, so the user has removed it, and no job carries it.
            return BranchStanding(compare(head).standing.applied, is_discarded=True)
        except _GIT_ERRORS:  # a shallow or partial clone; `convoy apply` names the cause
            return BranchStanding(is_discarded=tip is None)

    def _commit(self, ref: str) -> str | None:
        if self._repo is None:
            return None
        try:
            return str(self._repo.revparse_single(ref).peel(pygit2.Commit).id)
        except _GIT_ERRORS:
            return None


@dataclass(frozen=True, slots=True)
class _Compared:
    standing: BranchStanding
    is_complete: bool
    """The branch has every commit of the result."""


@lru_cache(maxsize=1024)  # commits never change, and the board asks again whenever a log has moved
def _compare(
    repository: str, workspace: str, base: str, results: tuple[str | None, str | None], head: str
) -> _Compared:
    """Compare the tip of a result branch and its last publication, which differ if a person has edited it."""
    repo = pygit2.Repository(repository)
    compared = {
        commit: compare_result(repo, workspace, base, commit, head) for commit in {*results} if commit
    }
    applied = frozenset(task for comparison in compared.values() for task in comparison.applied_tasks)
    is_complete = all(comparison.is_applied for comparison in compared.values())
    tip = compared.get(results[0] or "")
    if tip is None or tip.is_applied:
        return _Compared(BranchStanding(applied, is_discarded=True), is_complete)
    # If a person's commit on the result branch conflicts, no goal can be applied.
    conflicting = (tip.conflicting_tasks or tip.pending_tasks) if tip.conflicts else set()
    standing = BranchStanding(applied - tip.pending_tasks, frozenset(conflicting), tip.conflicts)
    return _Compared(standing, is_complete)


def repository_around(directory: Path) -> UserRepository:
    """Return the repository whose working tree a directory is in."""
    folders = (directory.absolute(), *directory.absolute().parents)
    return UserRepository(str(next((folder for folder in folders if (folder / ".git").exists()), directory)))


async def jobs_in_view(projection: Jobs, directory: Path) -> list[JobState]:
    """Return the recent jobs, and the user's last results for the branch in a directory, however old."""
    branch = repository_around(directory).current_branch()
    owner = current_owner()
    recent = await projection.recent()
    # The index knows a repository and a ref only as their job has spelled them.
    on_branch = await asyncio.to_thread(jobs_of_current_branch, own_jobs(recent, owner), directory)
    latest = on_branch[:_LAST_JOBS]
    latest += await _last_jobs(projection, by_ref(owner))
    for name, ref in product((owner, ""), (branch.name, "HEAD")):
        latest += await _last_jobs(projection, by_ref(name, branch.repository, ref))
    return await with_workspaces(projection, recent, latest)


async def _last_jobs(projection: Jobs, prefix: str) -> Sequence[JobState]:
    """Return the last jobs with a prefix in the index, and more if they were all refused or only plan."""
    count = _LAST_JOBS
    while True:
        jobs = await projection.load((await projection.find([prefix], count))[:count])
        if len(jobs) < count or any(job.imported and job.spec and not job.spec.plan_only for job in jobs):
            return jobs
        count *= 2


def jobs_of_current_branch(jobs: Sequence[JobState], directory: Path) -> list[JobState]:
    """Return those of the jobs that work for the branch which is checked out in a directory."""
    branch = repository_around(directory).current_branch()
    starts = {(job.spec.repository, job.spec.ref) for job in jobs if job.spec}
    repositories = {repository: UserRepository(repository) for repository, _ in starts}
    own = {
        (repository, ref) for repository, ref in starts if repositories[repository].branch_of(ref) == branch
    }
    return [job for job in jobs if job.spec and (job.spec.repository, job.spec.ref) in own]
