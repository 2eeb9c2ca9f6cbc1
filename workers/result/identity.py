"""Decides to which branch of which repository a result belongs.

1. All worktrees of a repository are one repository, which is named by its main worktree.
2. A renamed branch is the same branch. A new branch with the old name is another one, and so is a copy.
3. Work on a detached HEAD belongs to its commit and its worktree.
4. A repository that was moved or copied with its fleet is the same repository: `moved_project`.
5. A branch that was deleted and created again is another one. Its reflog then begins at another time.

When a workspace is opened on a branch, it records which renames away from that name the reflogs already have.
The first further one must be a rename of the workspace's own branch, whatever the clocks show. The git worker
records that rename as `WorkspaceMoved`, since reflogs expire. Until then, each reader follows the rename by
itself.

Without a reflog, a rename looks like a deletion. The next job then lists the branch's pending goals for the
user, and does not carry them.
"""

import asyncio
import dataclasses
import re
from collections.abc import Sequence
from contextlib import suppress
from functools import cached_property
from itertools import product
from pathlib import Path

import pygit2
from msgspec.structs import replace

from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import JobSpec, workspace_for
from codeconvoy.schemas.parts.branch_identity import BranchIdentity
from codeconvoy.schemas.tasks import ImportWork
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.git.linked_worktrees import (
    all_worktrees,
    common_directory,
    existing_worktree,
    main_worktree,
)
from codeconvoy.workers.git.moved_project import all_paths
from codeconvoy.workers.git.reflogs import read_creation_time, read_reflog
from codeconvoy.workers.git.renamed_branches import Rename, read_renames
from codeconvoy.workers.git.source import Local, locate
from codeconvoy.workers.runtime.projection.protocol import Workspaces, WorkspaceView
from codeconvoy.workers.runtime.projection.workspace_index import place_of

_HEADS = "refs/heads/"
_RESULT_BRANCH = re.compile(rb"convoy/([\w.-]+?)(?:\.\d+)?")
"""Captures the workspace. A number follows if the branch's name was taken."""


class RepositoryIdentity:
    """Identifies a repository and its branches across worktrees, spellings of its path, and renames.

    Its name and its renames are read once, when they are first needed.
    """

    def __init__(self, repository: str) -> None:
        self._spelled = repository
        self._path: Path | None = None
        with suppress(BadInput):
            if isinstance(location := locate(repository), Local):
                self._path = location.path

    @cached_property
    def name(self) -> str:
        """One name for all spellings and worktrees of the repository."""
        if self._path is None:
            return self._spelled.rstrip("/").removesuffix(".git")
        return str(main_worktree(self._path))

    @property
    def is_linked_worktree(self) -> bool:
        return self._path is not None and str(self._path.resolve()).removesuffix("/.git") != self.name

    def identify(self, ref: str, now: int = 0) -> BranchIdentity | None:
        """Return the facts by which the branch now named `ref` can be recognised after a rename or deletion.

        Return None for a repository at a URL, where the name is all that is known.
        """
        if self._path is None:
            return None
        past = tuple(rename.id for rename in self._renames_from(ref))
        created = read_creation_time(common_directory(self._path), _full_name(ref))
        return BranchIdentity(main_worktree=self.name, past_renames=past, since=now, created=created)

    def is_recreated(self, ref: str, identity: BranchIdentity | None) -> bool:
        """Return whether the branch with this identity was deleted, and a new branch is now named `ref`."""
        if self._path is None or identity is None:
            return False
        created = read_creation_time(common_directory(self._path), _full_name(ref))
        if identity.created is None:
            return 0 < identity.since < created * 1000
        return created not in (0, identity.created)

    def present_ref(self, ref: str, identity: BranchIdentity | None, commit: str) -> str:
        """Return the present name of a branch that was named `ref` when `identity` was recorded.

        For older records without an identity, `commit`, at which the branch then was, identifies it.
        """
        renames = self._renames_from(ref)
        if identity is not None:
            renames = [rename for rename in renames if rename.id not in identity.past_renames]
        elif renames:
            # Older records don't show which of two branches had the name, so their commits decide.
            if self._was_at(ref, commit):
                return ref
            renames = [rename for rename in renames if self._was_at(rename.branch, commit)]
        if not renames:
            return ref
        branch = renames[0].branch
        if self._has(f"refs/tags/{branch}"):
            return _HEADS + branch
        return branch

    def names_of(self, ref: str) -> list[str]:
        """Return the names that a branch has had, the present one last."""
        former = (rename.old_name for rename in self._renames if rename.branch == ref.removeprefix(_HEADS))
        return [*dict.fromkeys(name for name in former if name != ref), ref]

    def spellings(self, ref: str) -> list[tuple[str, str]]:
        """Return each (repository path, ref) by which a job may have named a branch, this worktree's last.

        The pairs combine all worktrees with `HEAD` and with the branch's former and present names.
        """
        paths = all_worktrees(self._path) if self._path is not None and self.is_branch(ref) else []
        names = dict.fromkeys(name for path in (*map(str, paths), self._spelled) for name in all_paths(path))
        others = [name for name in names if name != self._spelled]
        return list(product((*others, self._spelled), ("HEAD", *self.names_of(ref))))

    def home_of(self, ref: str) -> str:
        """Return the repository path from which the names of a ref's new workspaces are derived.

        For a branch in a linked worktree, that is the main worktree, so all worktrees share the branch's
        result.
        """
        if self.is_linked_worktree and self.is_branch(ref):
            return self.name
        return self._spelled

    def worktree_on(self, ref: str) -> Path | None:
        """Return the worktree in which a branch is checked out."""
        for path in all_worktrees(self._path) if self._path else ():
            repo = _open(path)
            if repo is None or repo.is_bare or str(main_worktree(path)) != self.name:
                continue  # a copy of a repository also lists the worktrees of the original
            if repo.references["HEAD"].target == _full_name(ref):
                return path
        return None

    def is_branch(self, ref: str) -> bool:
        return self._has(_full_name(ref))

    def _has(self, reference: str) -> bool:
        repo = _open(self._path) if self._path else None
        return repo is not None and pygit2.reference_is_valid_name(reference) and reference in repo.references

    def _was_at(self, ref: str, commit: str) -> bool:
        assert self._path is not None, "only a local repository has renames"
        return bool(read_reflog(common_directory(self._path), _full_name(ref), containing=commit))

    def _renames_from(self, ref: str) -> list[Rename]:
        return [rename for rename in self._renames if rename.old_name == ref.removeprefix(_HEADS)]

    @cached_property
    def _renames(self) -> Sequence[Rename]:
        if self._path is None:
            return ()
        return read_renames(common_directory(self._path))


class BranchFinder:
    """Follows renamed branches and removed worktrees, for workspaces and jobs that name the old ones.

    It reads each repository once.
    """

    def __init__(self) -> None:
        self._repositories: dict[str, RepositoryIdentity] = {}

    def repository(self, spelled: str) -> RepositoryIdentity:
        if spelled not in self._repositories:
            self._repositories[spelled] = RepositoryIdentity(spelled)
        return self._repositories[spelled]

    def repository_of(self, job: JobState) -> str:
        """Return the name of a job's repository; empty if its submission could not be read."""
        if job.spec is None:
            return ""
        return self.repository(existing_worktree(job.spec.repository, job.branch_identity)).name

    def follow(self, view: WorkspaceView) -> WorkspaceView:
        """Return a workspace with a worktree that exists, and with the present name of its branch."""
        base = view.base
        path = existing_worktree(base.repository, base.identity)
        repository = self.repository(path)
        ref = repository.present_ref(base.ref, base.identity, base.commit)
        needs_identity = base.identity is None and repository.is_linked_worktree
        if (path, ref) == (base.repository, base.ref) and not needs_identity:
            return view
        present = repository.identify(ref)
        assert present is not None, "only a local repository has worktrees and renames"
        known = base.identity or present
        stems = (
            workspace_for(*pair) for pair in product((base.repository, repository.name), (base.ref, "HEAD"))
        )
        identity = replace(
            known,
            past_renames=present.past_renames,
            former_refs=tuple(name for name in (*known.former_refs, base.ref) if name != ref),
            series=known.series or next(filter(view.name.startswith, stems), ""),
        )
        return dataclasses.replace(view, base=replace(base, repository=path, ref=ref, identity=identity))

    def place_of(self, job: JobState, base: Base | None = None) -> tuple[str, str]:
        """Return the present worktree path and branch name of a job, after any renames.

        `base` is the base of the job's workspace as `follow` returns it, if that is known.
        """
        spec = job.spec
        assert spec is not None, "the job was submitted"
        if base is not None:
            spec = redirect(spec, base)
            # A job that names its workspace keeps `HEAD` as its ref, and the workspace has the branch.
            return spec.repository, base.ref if spec.ref == "HEAD" else spec.ref
        if job.imported is None:
            return spec.repository, spec.ref
        path = existing_worktree(spec.repository, job.branch_identity)
        ref = (job.imported.ref or spec.ref) if spec.ref == "HEAD" else spec.ref
        return path, self.repository(path).present_ref(ref, job.branch_identity, job.imported.commit)


def repository_name(repository: str, identity: BranchIdentity | None = None) -> str:
    """Return one name for all spellings and worktrees of a repository, also for removed worktrees."""
    return RepositoryIdentity(existing_worktree(repository, identity)).name


def is_abandoned(view: WorkspaceView) -> bool:
    """Return whether a workspace's branch was deleted, and the user has created a new one with that name.

    Pass a view from `BranchFinder.follow`. This is never true for a pull request, whose base is the forge's
    branch: a clone can delete that and check it out again.
    """
    base = view.base
    return not view.is_for_forge and RepositoryIdentity(base.repository).is_recreated(base.ref, base.identity)


def opened_worktree_name(repository: str, ref: str) -> str:
    """Name the worktree for a branch's results, as in `main-5f0c81`. A fleet may serve many repositories."""
    branch = ref.removeprefix(_HEADS)
    digest = ids.sha256(ascii((all_paths(repository)[0], branch)).encode())
    return "-".join((*re.findall(r"[A-Za-z0-9]+", branch[:40]), digest[:6]))


def last_workspaces(repo: pygit2.Repository) -> list[str]:
    """Return the name of the last workspace in each series NAME, NAME-2, … that has a `convoy/…` branch.

    The repository's branches are listed, so this also finds workspaces whose own ref was deleted.
    """
    matches = map(_RESULT_BRANCH.fullmatch, repo.raw_listall_branches())
    names = (match[1].decode() for match in matches if match)
    return list({place_of(name)[0]: name for name in sorted(names, key=place_of)}.values())


async def series_of_ref(
    workspaces: Workspaces, repository: RepositoryIdentity, ref: str, spelled: str
) -> list[str]:
    """Return the NAME of each series of workspaces NAME, NAME-2, … that may hold work on the branch `ref`.

    A name derives from a worktree and a branch name, so a branch can have several. That for the given
    worktree and the present branch name comes last. `spelled` is the name that the job itself has derived.
    """
    spellings = await asyncio.to_thread(repository.spellings, ref)
    moved: list[str] = []
    for path, name in product(dict.fromkeys(all_paths(repository.name)), repository.names_of(ref)):
        moved += await workspaces.moved_series(path, name)
    derived = [workspace_for(*spelling) for spelling in spellings]
    return [first for first in (*moved, spelled) if first not in derived] + derived


def redirect[Request: (JobSpec, ImportWork)](request: Request, base: Base) -> Request:
    """Update the repository and the ref in a job's spec or import, if they have moved since the last job.

    `base` is that of the workspace which the job continues. Its branch may have been renamed, or its worktree
    removed.
    """
    if base.identity is None:
        return request
    is_renamed = _full_name(request.ref) in map(_full_name, base.identity.former_refs)
    ref = base.ref if is_renamed else request.ref
    return replace(request, repository=existing_worktree(request.repository, base.identity), ref=ref)


async def read_followed(workspaces: Workspaces, name: str) -> WorkspaceView | None:
    """Read a workspace, following a rename of its branch or the removal of its worktree; None if not open."""
    if (view := await workspaces.view(name)) is None:
        return None
    return await asyncio.to_thread(BranchFinder().follow, view)


async def redirect_successor(workspaces: Workspaces, job: JobState, successor: JobSpec) -> JobSpec:
    """Return the spec of a job that continues `job`, with the present worktree and branch of `job`'s result.

    Since the earlier job, the user may have renamed the branch, or removed the worktree.
    """
    view = await read_followed(workspaces, job.spec.workspace) if job.spec and job.imported else None
    if view is None:
        return successor
    return redirect(successor, view.base)


def _full_name(ref: str) -> str:
    return _HEADS + ref.removeprefix(_HEADS)


def _open(path: Path) -> pygit2.Repository | None:
    try:
        return pygit2.Repository(str(path), pygit2.enums.RepositoryOpenFlag.NO_SEARCH)
    except pygit2.GitError, KeyError, ValueError, OSError:
        return None
