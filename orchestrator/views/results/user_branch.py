"""Asks git which of the user's branches a job works for, and how much of a result that branch has.

Only repositories on this machine are asked. If a job names a URL, the user's clone of it is asked.
"""

import asyncio
import os
import threading
from collections.abc import Container, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import product, zip_longest
from pathlib import Path

import pygit2
from cachetools import LRUCache, cached

from codeconvoy.orchestrator.fleet.client_records import current_owner
from codeconvoy.orchestrator.fleet.settings import find_data, find_root, load_settings
from codeconvoy.orchestrator.views.owners import own_jobs
from codeconvoy.orchestrator.views.results.remote_results import read_result_tips
from codeconvoy.schemas.errors import BadInput, GitUnavailable
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.parts.meetings import Meeting
from codeconvoy.workers.forge.clones import Clone, find_clone, is_url, remotes_of
from codeconvoy.workers.git.incoming import contains
from codeconvoy.workers.git.linked_worktrees import OPENED_REFS
from codeconvoy.workers.git.remote.outgoing import is_uncommitted_work
from codeconvoy.workers.git.source import Local, locate
from codeconvoy.workers.job_projection.job_search import with_workspaces
from codeconvoy.workers.job_projection.protocol import Jobs
from codeconvoy.workers.result.identity import (
    BranchFinder,
    RepositoryIdentity,
    last_workspaces,
    opened_worktree_name,
)
from codeconvoy.workers.result.ledger import ResultLedger
from codeconvoy.workers.result.observing import GitObservation, Reflogs, ResultBranch, observe
from codeconvoy.workers.runtime.projection.job_index import by_ref, by_workspace
from codeconvoy.workers.runtime.projection.protocol import Change, WorkspaceView
lazy from codeconvoy.workers.meetings.user_commits import list_commit_meetings

_GIT_ERRORS = (pygit2.GitError, KeyError, ValueError, OSError)
_COMMIT_CHARS = 12
_LAST_JOBS = 5
"""The number of a branch's latest jobs whose workspaces are read whole."""


@dataclass(frozen=True, slots=True)
class UserBranch:
    """A branch of the user's repository, into which the results of jobs are to be merged."""

    repository: str
    """The main worktree; without a branch, the worktree that the jobs have named."""
    name: str
    """The branch's name; without a branch, the ref that the jobs have named, or a short commit id."""
    is_abandoned: bool = False
    """The branch was deleted, and a new one has its name."""


class UserRepository:
    """Reads the branches of a repository that jobs work on.

    If the repository is remote or can't be read, only the records in Kafka show what was applied.
    """

    def __init__(self, repository: str) -> None:
        self._name = repository
        self.identity = RepositoryIdentity(repository)
        self.repo: pygit2.Repository | None = None
        with suppress(BadInput, *_GIT_ERRORS):
            if isinstance(location := locate(repository), Local):
                self._name = os.path.realpath(location.path)
                self.repo = pygit2.Repository(self._name, pygit2.enums.RepositoryOpenFlag.NO_SEARCH)

    @property
    def is_local(self) -> bool:
        return self.repo is not None

    @property
    def remotes(self) -> list[Clone]:
        """The remotes that are on a server."""
        if self.repo is None:
            return []
        return list(remotes_of(self.repo))

    def select_jobs(self, jobs: Sequence[JobState], *, with_unknown: bool = False) -> list[JobState]:
        """Return the jobs that name this repository, by a worktree's path or by a remote's URL.

        `with_unknown` adds old jobs whose worktree is gone, since they may be for this repository.
        """
        finder = BranchFinder()
        names = {job.job_id: finder.repository_of(job) for job in jobs}
        remotes = self.remotes
        urls = filter(is_url, set(names.values()))
        own = {self.identity.name, *(url for url in urls if any(remote.is_of(url) for remote in remotes))}
        if with_unknown:  # if an old job's worktree is gone, only its workspace knows the repository
            old = (names[job.job_id] for job in jobs if job.imported and not job.branch_identity)
            own.update(name for name in old if os.path.isabs(name) and not os.path.exists(name))
        return [job for job in jobs if names[job.job_id] in own]

    def current_branch(self) -> UserBranch:
        if self.repo is None or self.repo.head_is_unborn or self.repo.head_is_detached:
            return UserBranch(self._name, "HEAD")
        return UserBranch(self.identity.name, self.repo.head.shorthand)

    def meant_branch(self, with_jobs: Container[UserBranch] = ()) -> UserBranch:
        """Return the branch whose result commands in this worktree act on; usually the current one.

        In a worktree of `convoy open`, it is the branch that the opened result is for, unless the worktree
        has jobs of its own. `with_jobs` has the branches that have jobs.
        """
        current = self.current_branch()
        if self.repo is None or not self.repo.head_is_detached or current in with_jobs:
            return current
        folder = os.path.basename(self._name)
        if self._commit(f"{OPENED_REFS}/{folder}") is None:
            return current
        for name in self.repo.branches.local:
            if opened_worktree_name(self.identity.name, name) == folder:
                return UserBranch(self.identity.name, name)
        return UserRepository(self.identity.name).current_branch()  # it has the draft of a task

    def has_branch(self, name: str) -> bool:
        return self._commit(f"refs/heads/{name}") is not None

    def has_lost(self, ref: str) -> bool:
        """Return whether a ref is known to be gone: deleted, or renamed without a trace."""
        return self.is_local and not self.has_branch(ref) and self._commit(ref) is None

    def last_workspaces(self) -> list[str]:
        if self.repo is None:
            return []
        return last_workspaces(self.repo)

    def branch_of(self, ref: str) -> UserBranch:
        """Return the user's branch that a job which starts from `ref` works for.

        If `ref` is a branch, it is that branch. If it is a tag or a commit that `HEAD` contains, or a
        snapshot of uncommitted work, it is the current branch. Any other ref is treated as a branch of its
        own.
        """
        name = ref.removeprefix("refs/heads/")
        if self.repo is None:
            return self._branch_in_clone(name) or UserBranch(self._name, name)
        if self.has_branch(name):
            return UserBranch(self.identity.name, name)
        start = self._commit(ref)
        head = self._commit("HEAD")
        if start is not None and head is not None:
            is_uncommitted = is_uncommitted_work(self.repo[start].peel(pygit2.Commit))
            if is_uncommitted or contains(self.repo, head, start):
                return self.current_branch()
        return UserBranch(self._name, name[:_COMMIT_CHARS] if name == start else name)

    def _branch_in_clone(self, ref: str) -> UserBranch | None:
        if (clone := find_clone(self._name)) is None:
            return None
        local = UserRepository(str(clone.root))
        name = clone.branch_for(ref) or ref
        if ref == "HEAD" or local.has_lost(name):  # the remote's HEAD is known once the job has begun
            return None
        return local.branch_of(name)

    def tips(self) -> tuple[str, ...]:
        """Return a value that changes whenever a branch moves, or another one is checked out."""
        if self.repo is None:
            clone = find_clone(self._name)
            return UserRepository(str(clone.root)).tips() if clone else ()
        names = ("HEAD", *(f"refs/heads/{name}" for name in self.repo.branches.local))
        return (self.current_branch().name, *(f"{name} {self._commit(name)}" for name in names))

    def head_of(self, branch: UserBranch) -> str | None:
        """Return the commit id of a branch's tip, or that of `HEAD` if the branch is gone."""
        return self._commit(f"refs/heads/{branch.name}") or self._commit("HEAD")

    def observe(
        self, branch: UserBranch, workspaces: Sequence[WorkspaceView], cache: Path
    ) -> list[GitObservation]:
        """Ask git, for each workspace, which of its changes the user's branch has or conflicts with.

        `workspaces` are successive ones, oldest first. If the branch is gone, `HEAD` is used. Each workspace
        is also compared with the commit at which the next one began, because older logs have no other record
        of what the user had merged by then.
        """
        repo = self.repo
        head = self.head_of(branch)
        if repo is None or head is None:
            return [GitObservation() for _ in workspaces]
        reflogs = Reflogs(repo)
        remote_tips = read_result_tips(repo, workspaces, cache)

        def compare(workspace: WorkspaceView, successor: WorkspaceView | None) -> GitObservation:
            if isinstance(locate(workspace.base.repository), Local):
                tip = self._commit(f"refs/heads/{workspace.base.branch}")
            elif workspace.name in remote_tips:
                tip = remote_tips[workspace.name]
            else:
                return GitObservation()
            result = ResultBranch.of(repo, workspace, tip, reflogs)
            try:
                if successor is not None and self._commit(successor.base.commit):
                    result = result._replace(applied=_observe(repo, result, successor.base.commit).applied)
                return _observe(repo, result, head)
            except _GIT_ERRORS:  # a shallow or partial clone; `convoy apply` names the cause
                return GitObservation(is_exhausted=tip is None)

        return [compare(*pair) for pair in zip_longest(workspaces, workspaces[1:])]

    def find_meetings(self, branch: UserBranch, ledger: ResultLedger) -> Sequence[Meeting]:
        """Return the functions that both a pending goal and a newer commit of `branch` have changed."""
        head = self.head_of(branch)
        result = self._commit(ledger.view.published.commit) if ledger.view.published else None
        pending = tuple(one for one in ledger.pending if not one.commit and one.number <= ledger.published)
        if self.repo is None or not (head and result and pending):
            return ()
        return _find_meetings(self.repo, result, head, pending)

    def _commit(self, ref: str) -> str | None:
        if self.repo is None:
            return None
        try:
            return str(self.repo.revparse_single(ref).peel(pygit2.Commit).id)
        except _GIT_ERRORS:
            return None


# Commits never change, and the board asks again whenever a log has moved.
@cached(LRUCache(1024), key=lambda repo, result, head: (repo.path, result, head), lock=threading.Lock())
def _observe(repo: pygit2.Repository, result: ResultBranch, head: str) -> GitObservation:
    return observe(repo, result, head)


@cached(LRUCache(1024), key=lambda repo, *commits: (repo.path, *commits), lock=threading.Lock())
def _find_meetings(
    repo: pygit2.Repository, result: str, head: str, pending: tuple[Change, ...]
) -> Sequence[Meeting]:
    base = repo.merge_base(result, head)
    if base is None or str(base) == head:
        return ()
    try:
        return tuple(list_commit_meetings(repo, str(base), result, head, pending))
    except (GitUnavailable, *_GIT_ERRORS):  # a shallow or partial clone
        return ()


def repository_around(directory: Path) -> UserRepository:
    """Return the repository whose working tree a directory is in."""
    return UserRepository(os.path.realpath(find_root(directory.absolute())))


def meant_clone(directory: Path) -> UserRepository | None:
    """Return the clone around `directory` if commands without an id must stay within its repository.

    That is so on a deployed fleet, which also works for unrelated repositories. Return None if the clone has
    no remote, or on a local fleet, which has only jobs that began here.
    """
    if load_settings().names_fleet and (repository := repository_around(directory)).remotes:
        return repository
    return None


def select_meant(jobs: Sequence[JobState], directory: Path) -> Sequence[JobState]:
    """Return those of `jobs` whose results commands in `directory` show.

    On a fleet that several repositories share, those are the jobs of this repository. Otherwise they are all
    jobs.
    """
    if clone := meant_clone(directory):
        return clone.select_jobs(jobs)
    settings = load_settings()
    own = repository_around(directory).select_jobs(jobs, with_unknown=True)
    is_shared = settings.names_fleet or settings.data.resolve() != find_data(directory).resolve()
    return own if own and is_shared else jobs


async def jobs_in_view(projection: Jobs, directory: Path) -> list[JobState]:
    """Load the fleet's recent jobs, and the jobs of the user's last results for the current branch.

    The current branch is the one that is checked out in `directory`. Its jobs are loaded however old they
    are.
    """
    repository = repository_around(directory)
    spellings = await asyncio.to_thread(repository.identity.spellings, repository.meant_branch().name)
    owner = current_owner()
    recent = await projection.recent()
    # The index knows a repository and a ref only as their job has spelled them.
    on_branch = await asyncio.to_thread(jobs_of_current_branch, own_jobs(recent, owner), directory)
    latest = on_branch[:_LAST_JOBS]
    latest += await _last_jobs(projection, by_ref(owner))
    for name, spelling in product((owner, ""), spellings):
        latest += await _last_jobs(projection, by_ref(name, *spelling))
    latest += own_jobs(await _jobs_of_lost_branches(projection, repository), owner)
    return await with_workspaces(projection, recent, latest)


async def _jobs_of_lost_branches(projection: Jobs, repository: UserRepository) -> list[JobState]:
    """Return a job of each result whose branch is gone. The current branch may be that one, renamed."""
    job_ids: list[str] = []
    for name in await asyncio.to_thread(repository.last_workspaces):
        job_ids += (await projection.find([by_workspace(name)], 1))[:1]
    jobs = await projection.load(job_ids)
    finder = BranchFinder()
    return await asyncio.to_thread(
        lambda: [job for job in jobs if job.spec and repository.has_lost(finder.place_of(job)[1])]
    )


async def _last_jobs(projection: Jobs, prefix: str) -> Sequence[JobState]:
    """Return the last jobs with a prefix in the index, and more if they were all refused or only plan."""
    count = _LAST_JOBS
    while True:
        jobs = await projection.load((await projection.find([prefix], count))[:count])
        if len(jobs) < count or any(
            job.imported and job.spec and not job.spec.changes_nothing for job in jobs
        ):
            return jobs
        count *= 2


def jobs_of_current_branch(jobs: Sequence[JobState], directory: Path) -> list[JobState]:
    """Return those of the jobs that work for the branch which is checked out in a directory."""
    finder = BranchFinder()
    places = {job.job_id: finder.place_of(job) for job in jobs if job.spec}
    starts = set(places.values())
    repositories = {repository: UserRepository(repository) for repository, _ in starts}
    branches = {(repository, ref): repositories[repository].branch_of(ref) for repository, ref in starts}
    meant = repository_around(directory).meant_branch(branches.values())
    own = {start for start, branch in branches.items() if branch == meant}

    def is_abandoned(job: JobState) -> bool:
        repository, ref = places[job.job_id]
        is_local = job.spec is not None and job.spec.pull_request is None
        return is_local and finder.repository(repository).is_recreated(ref, job.branch_identity)

    return [job for job in jobs if places.get(job.job_id) in own and not is_abandoned(job)]
