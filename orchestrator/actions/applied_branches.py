"""Finds the result branches on this machine whose work the user's branch has, and deletes them."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import pygit2

from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job.state import JobState
from codeconvoy.workers.git.comparison import compare_result
from codeconvoy.workers.git.publish import branch_tip, check_not_checked_out
from codeconvoy.workers.git.source import Local, Source, locate, open_source, ref_name, ref_tip

_PREFIX = "convoy/"
"""A branch with another name was chosen by the user, and may be more to them than a result."""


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


def find_applied_branches(jobs: Sequence[JobState], cache: Path) -> Iterator[AppliedBranch]:
    """Yield the jobs' result branches that were merged, rebased or squashed, and that nothing uses."""
    in_use = {job.spec.workspace for job in jobs if job.spec and not job.ended}
    latest = {
        job.spec.workspace: job
        for job in sorted(jobs, key=lambda job: job.updated_at)
        if job.spec and job.published and job.spec.workspace not in in_use
    }
    for job in latest.values():
        with suppress(BadInput, Unavailable):  # the repository is gone, or the branch is checked out
            if branch := _find_applied(job, cache):
                yield branch


def _find_applied(job: JobState, cache: Path) -> AppliedBranch | None:
    spec = job.spec
    published = job.published
    if spec is None or published is None:
        return None
    is_local = isinstance(locate(spec.repository), Local)
    if not (is_local and published.branch.startswith(_PREFIX)) or published.withheld:
        return None
    source = open_source(spec.repository, "HEAD", cache)
    tip = branch_tip(source, published.branch)
    if tip is None or published.base_commit not in source.repo:
        return None
    check_not_checked_out(source, published.branch)
    for ref in dict.fromkeys((spec.ref, "HEAD")):
        head = ref_tip(source, ref)
        name = ref_name(source, ref).removeprefix("refs/heads/")
        # Neither a detached HEAD nor another result keeps the work for long.
        if head is None or name not in source.repo.branches.local or name.startswith(_PREFIX):
            continue
        if not compare_result(source.repo, spec.workspace, published.base_commit, tip, head).pending:
            return AppliedBranch(source, published.branch, tip)
    return None
