"""Finds and deletes the local result branches whose work is already on the user's branch."""

from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import pygit2

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job.branch.carrying import has_all_goals
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.results import Published
from codeconvoy.workers.git import trailers
from codeconvoy.workers.git.incoming import walk
from codeconvoy.workers.git.linked_worktrees import existing_worktree
from codeconvoy.workers.git.remote.partial_clones import fetch_history
from codeconvoy.workers.git.source import Local, Source, locate, open_source, ref_name, ref_tip
from codeconvoy.workers.git.writing.publish import branch_tip, check_not_checked_out
from codeconvoy.workers.result.comparison import compare_result
from codeconvoy.workers.runtime.projection.archive_reader import read_each
from codeconvoy.workers.runtime.projection.job_index import by_workspace
from codeconvoy.workers.runtime.projection.protocol import WorkspaceView

_PREFIX = "convoy/"
"""Only branches with this prefix are deleted. The user has chosen any other name, and may still need it."""


@dataclass(frozen=True, slots=True)
class AppliedBranch:
    """A result branch that has nothing left to apply."""

    source: Source
    name: str
    tip: str

    def delete(self) -> None:
        """Delete the branch.

        Raises:
            BadInput, Unavailable: it has moved or was checked out meanwhile, or can't be written.
        """
        check_not_checked_out(self.source, self.name)
        reference = self.source.repo.references.get(f"refs/heads/{self.name}")
        if reference is None or str(reference.target) != self.tip:
            raise BadInput("branch", "it has moved meanwhile", "Run the command again")
        try:
            reference.delete()  # libgit2 refuses if the ref is not what was looked up
        except (pygit2.GitError, OSError) as error:
            raise BadInput("branch", f"it can't be deleted: {error}", "Delete it with git") from error


async def read_branch_jobs(fleet: Fleet) -> list[JobState]:
    """Load the jobs that `find_applied_branches` needs to decide which result branches can be deleted.

    These are the open jobs, the jobs whose result branch still exists in a local repository, and the jobs
    that have carried the goals of those to another workspace.
    """
    workspaces = fleet.workspaces()
    projection = fleet.jobs()
    jobs = {job.job_id: job for job in await projection.recent(ended=0)}
    views = await read_each(workspaces.view, await workspaces.names())
    wanted = _with_local_branch([view for view in views if view is not None], fleet.cache)
    asked: set[str] = set()
    while wanted:
        asked |= wanted
        job_ids = await projection.find([by_workspace(name) for name in wanted])
        added = await projection.load(job_id for job_id in job_ids if job_id not in jobs)
        jobs |= {job.job_id: job for job in added}
        wanted = {job.spec.workspace for job in added if job.spec} - asked
    return list(jobs.values())


def _with_local_branch(views: Sequence[WorkspaceView], cache: Path) -> set[str]:
    branches: set[tuple[str, str]] = set()
    paths = {view.name: existing_worktree(view.base.repository, view.base.identity) for view in views}
    for repository in set(paths.values()):
        with suppress(BadInput, Unavailable):  # the repository is gone
            if source := _open_local(repository, cache):
                branches.update((repository, name) for name in source.repo.branches.local)
    return {view.name for view in views if (paths[view.name], view.base.branch) in branches}


def find_applied_branches(jobs: Sequence[JobState], cache: Path) -> Iterator[AppliedBranch]:
    """Yield the result branches that the user has merged, rebased or squashed, and that can be deleted.

    A branch also counts if all its goals were carried into another result, and the user has applied that
    result. A branch is left out if it is checked out, or if an open job uses its workspace.
    """
    in_use = {job.spec.workspace for job in jobs if job.spec and not job.ended}
    applied: set[str] = set()
    carried: set[str] = set()
    seen: set[str] = set()
    # The latest job comes first, so a carry counts only if nothing has worked on the old result since.
    for job in sorted(jobs, key=lambda job: job.updated_at, reverse=True):
        if job.spec is None or job.published is None or (workspace := job.spec.workspace) in in_use:
            continue
        if workspace not in seen:
            seen.add(workspace)
            repository = existing_worktree(job.spec.repository, job.branch_identity)
            with suppress(BadInput, Unavailable):  # the repository is gone, or the branch is checked out
                if (source := _open_local(repository, cache)) and _is_applied(job, source, carried):
                    applied.add(workspace)
                    yield from _deletable(job.published, source)
        has_waiting_goals = job.imported is not None and job.imported.has_waiting_goals
        if workspace in applied and has_all_goals(job) and not has_waiting_goals:
            carried.update(state.task.carried.workspace for state in job.tasks.values() if state.task.carried)


def _open_local(repository: str, cache: Path) -> Source | None:
    is_local = isinstance(locate(repository), Local)
    if is_local:
        return open_source(repository, "HEAD", cache)
    return None


def _is_applied(job: JobState, source: Source, carried: Collection[str]) -> bool:
    """Return whether a branch of the user has a job's result.

    `carried` names the workspaces whose work was carried into an applied result.
    """
    spec = job.spec
    published = job.published
    assert spec is not None, "the job has a result"
    assert published is not None, "the job has a result"
    tip = branch_tip(source, published.branch) or published.commit
    if published.withheld or not all(one and one in source.repo for one in (tip, published.base_commit)):
        return False
    if spec.workspace in carried and published.commit in source.repo:
        later = walk(source.repo, tip, [published.commit])
        if all(trailers.parse(trailers.text_of(commit)) for commit in later):  # else a person has added some
            return True
    for ref in dict.fromkeys((spec.ref, "HEAD")):
        head = ref_tip(source, ref)
        name = ref_name(source, ref).removeprefix("refs/heads/")
        # Neither a detached HEAD nor another result keeps the work for long.
        if head is None or name not in source.repo.branches.local or name.startswith(_PREFIX):
            continue
        fetch_history(source.repo, published.base_commit, head)
        # The record does not count: if the user has reset applied work away, only this branch has it.
        if compare_result(source.repo, spec.workspace, published.base_commit, tip, head).is_applied:
            return True
    return False


def _deletable(published: Published, source: Source) -> Iterator[AppliedBranch]:
    if published.branch.startswith(_PREFIX) and (tip := branch_tip(source, published.branch)):
        check_not_checked_out(source, published.branch)
        yield AppliedBranch(source, published.branch, tip)
