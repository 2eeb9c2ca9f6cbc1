"""Gives later work on a result the convoy.toml that the user's branch has now, below the user's options.

As for `convoy run`, that is the file in the working tree, with its uncommitted edits. If the branch is not
checked out, it is the committed one. The result's own copy is never read, since agents can edit it. Without
any file, as after `git clean`, the job's settings stay. A job's directory follows a rename.

A pull request gets only some of the user's commits, and those of the remote's base. So it takes the file from
the last of these that has changed it.
"""

import asyncio
import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import pygit2
from msgspec.structs import asdict, replace

from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import GivenSettings, JobSpec
from codeconvoy.schemas.named_checks import is_same_check
from codeconvoy.schemas.options.table import CHECK_SETTINGS
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.git.forge.base_branch import fetch_base
from codeconvoy.workers.git.incoming import contains
from codeconvoy.workers.git.remotes import branch_on_server, find_remotes
from codeconvoy.workers.git.source import Local, Source, open_source, ref_name, ref_tip
from codeconvoy.workers.project_settings.defaults import (
    JobDefaults,
    committed_defaults,
    find_defaults,
)
from codeconvoy.workers.result.directories import directory_at, latest_by_directory, lent_check
from codeconvoy.workers.result.identity import RepositoryIdentity
from codeconvoy.workers.runtime.projection.protocol import Workspaces


def held_to(spec: JobSpec, base: Base, neighbours: Sequence[JobState]) -> JobSpec:
    """Give a job without a check that of its workspace, whose jobs are `neighbours`."""
    if spec.check or not base.check:
        return spec
    if (lent := lent_check(base, neighbours)) is None:
        prepare = base.prepare or spec.prepare
        return replace(spec, check=base.check, directory=base.directory, prepare=prepare, given=None)
    settings = asdict(lent)
    given = None
    # The file may have changed before the borrower began, so only the lender knows which were options.
    if (lender := latest_by_directory(neighbours).get(lent.directory)) and (options := lender[1].given):
        from_file = settings.keys() - options.names
        given = GivenSettings(names=tuple(name for name in CHECK_SETTINGS if name not in from_file))
    retry = replace(spec.retry, replaces_check=not is_same_check(lent.check, base.check))
    return replace(spec, given=given, retry=retry, **settings)


def with_settings_at(root: Path, repo: pygit2.Repository, head: str, job: JobState, spec: JobSpec) -> JobSpec:
    """Return a spec that stems from `job` with the settings of a working tree, which is at `head`.

    Raises:
        BadInput: its convoy.toml is invalid.
    """
    directory = directory_at(repo, head, job, spec)
    defaults = None if _ignores_file(spec) else _working_defaults(root, directory)
    return replace(_below_options(defaults, repo, job, spec), directory=directory)


async def with_current_settings(job: JobState, successor: JobSpec, cache: Path) -> JobSpec:
    """Return a job that continues `job` with the settings of its ref.

    Raises:
        BadInput: the ref's convoy.toml is invalid.
    """

    def read() -> JobSpec:
        try:
            source = open_source(successor.repository, successor.ref, cache)
            ref = ref_name(source, successor.ref)
        except (BadInput, Unavailable):  # perhaps only the workers can read the repository
            return successor
        directory = directory_at(source.repo, source.commit, job, successor)
        defaults = None if _ignores_file(successor) else _defaults_of_ref(source, ref, directory)
        return replace(_below_options(defaults, source.repo, job, successor), directory=directory)

    if _ignores_file(successor) and not successor.directory:
        return successor
    return await asyncio.to_thread(read)


async def with_merged_settings(
    workspaces: Workspaces, job: JobState, successor: JobSpec, cache: Path, *, follows_user: bool = True
) -> JobSpec:
    """Return a job that continues `job` with the settings of the commits that its pull request will have.

    Raises:
        BadInput: their convoy.toml is invalid.
    """
    if job.spec is None or job.imported is None or _ignores_file(successor):
        return successor
    if (view := await workspaces.view(job.spec.workspace)) is None:
        return successor
    changes = await workspaces.changes(view.name)
    # A commit on the pull request's own branch has the agents' copy of the file.
    taken = [change.commit for change in changes if change.taken_from == view.base.ref]
    start = job.imported.commit

    def read() -> JobSpec:
        try:
            source = open_source(successor.repository, "HEAD", cache)
        except (BadInput, Unavailable):  # perhaps only the workers can read the repository
            return successor
        incoming: list[str] = []
        with suppress(BadInput, Unavailable):  # the same may be true of its server
            incoming = _fetch_incoming(source, view.base.ref, successor, follows_user=follows_user)
        kept = taken
        if incoming and not (successor.workspace or successor.branch):
            # The fleet chooses another workspace if the job's commit lacks any of them.
            kept = [commit for commit in taken if contains(source.repo, incoming[0], commit)]
        origin = _origin_of_check(source.repo, successor, start, [view.base.commit, *kept])
        commits = [origin, start, *kept, *incoming]
        defaults = _changed_defaults(source.repo, commits, successor.directory)
        return _below_options(defaults, source.repo, job, successor)

    return await asyncio.to_thread(read)


def with_pulled_settings(spec: JobSpec, cache: Path) -> JobSpec:
    """Give a new job the settings of its pull request's base, if it starts there since its clone is behind.

    Options and uncommitted edits stay, as they would after `git pull`.

    Raises:
        BadInput: the base's convoy.toml is invalid.
    """
    if spec.pull_request is None or spec.group or spec.given is None or _ignores_file(spec):
        return spec
    try:
        source = open_source(spec.repository, spec.ref, cache)
        own = committed_defaults(source.repo, source.commit, spec.directory) or JobDefaults()
        incoming = _fetch_incoming(source, ref_name(source, spec.ref), spec, follows_user=True)
    except (BadInput, Unavailable):  # perhaps only the workers can read the server
        return spec
    if (pulled := _changed_defaults(source.repo, [source.commit, *incoming], spec.directory)) is None:
        return spec
    given = spec.given.names
    kept = (name for name in CHECK_SETTINGS if name in given or getattr(spec, name) != getattr(own, name))
    chosen = pulled.overridden(**{name: getattr(spec, name) for name in kept})
    changed = tuple(name for name in CHECK_SETTINGS if getattr(chosen, name) != getattr(spec, name))
    retry = replace(spec.retry, pulled_settings=changed)
    return replace(spec, retry=retry, **{name: getattr(chosen, name) for name in changed})


def _fetch_incoming(source: Source, ref: str, spec: JobSpec, *, follows_user: bool) -> list[str]:
    """Return the commit, if any, that `enter_for_pull_request` will merge for a job."""
    wanted = spec.pull_request
    assert wanted is not None, "the job has a pull request"
    if wanted.feedback and not spec.purpose.is_update:
        return []
    if isinstance(source.location, Local):
        wanted = find_remotes(source.repo, ref, wanted)
    named = branch_on_server(source.repo, ref)
    if not wanted.base or (spec.group and not spec.purpose.is_update and ref_tip(source, ref) != ref):
        wanted = replace(wanted, base=named)
    base = fetch_base(source, wanted, os.environ, follows_user=follows_user).source.commit
    own = ref_tip(source, ref)
    if own is None or spec.group or (spec.purpose.is_update and spec.workspace):
        return [base]
    is_behind = isinstance(source.location, Local) and contains(source.repo, base, own)
    return [base if is_behind else own]


def _origin_of_check(repo: pygit2.Repository, spec: JobSpec, start: str, earlier: Sequence[str]) -> str:
    """Return the last commit up to `start` that has a job's check, or else `start`.

    If only the workers could fetch the base, the job has the check of its clone, which may be behind.
    """
    for commit in (start, *reversed(earlier)):
        if start in repo and commit in repo and contains(repo, start, commit):
            with suppress(BadInput):  # the job can't have used an invalid file
                defaults = committed_defaults(repo, commit, spec.directory)
                if defaults and defaults.check == spec.check:
                    return commit
    return start


def _changed_defaults(repo: pygit2.Repository, commits: Sequence[str], directory: str) -> JobDefaults | None:
    """Return the defaults of the last commit that changes them if it is merged into those before it."""
    earlier = [pygit2.Oid(hex=commit) for commit in commits if commit in repo]
    while len(earlier) > 1:
        commit = earlier.pop()
        fork = repo.merge_base_many([commit, *earlier])
        if fork == commit:
            continue
        defaults = committed_defaults(repo, str(commit), directory)
        with suppress(BadInput):  # the commit has corrected an invalid file
            if fork is not None and committed_defaults(repo, str(fork), directory) == defaults:
                continue
        return defaults
    return None


def _ignores_file(spec: JobSpec) -> bool:
    return spec.given is not None and set(spec.given.names).issuperset(CHECK_SETTINGS)


def _defaults_of_ref(source: Source, ref: str, directory: str) -> JobDefaults | None:
    if source.opened.workdir and ref_name(source, "HEAD") == ref:
        return _working_defaults(Path(source.opened.workdir), directory)
    if isinstance(source.location, Local):
        worktree = RepositoryIdentity(str(source.location.path)).worktree_on(ref)
        if worktree is not None:
            return _working_defaults(worktree, directory)
    if ref == source.commit:  # a commit never changes, and may lack the edits with which the job began
        return None
    return committed_defaults(source.repo, source.commit, directory)


def _working_defaults(root: Path, directory: str) -> JobDefaults | None:
    file, defaults = find_defaults(root / directory, root)
    if file is None:
        return None
    return defaults.moved(file.parent, root / directory)


def _below_options(
    defaults: JobDefaults | None, repo: pygit2.Repository, job: JobState, spec: JobSpec
) -> JobSpec:
    if defaults is None:
        return spec
    given = _infer_given(repo, job, spec) if spec.given is None else spec.given.names
    chosen = defaults.overridden(**{name: getattr(spec, name) for name in CHECK_SETTINGS if name in given})
    # A job that has never had a check must not remove the one that other jobs have given its workspace.
    replaces_check = "check" not in given and bool(spec.check or chosen.check)
    return replace(
        spec,
        setup=None,
        given=GivenSettings(names=given),
        retry=replace(spec.retry, replaces_check=replaces_check),
        **{name: getattr(chosen, name) for name in CHECK_SETTINGS},
    )


def _infer_given(repo: pygit2.Repository, job: JobState, spec: JobSpec) -> tuple[str, ...]:
    """Take each setting for the user's own that differs from the convoy.toml of the job's commit."""
    with suppress(BadInput):  # the job can't have used an invalid file
        commit = job.imported.commit if job.imported else ""
        if commit and commit in repo and (then := committed_defaults(repo, commit, spec.directory)):
            return tuple(name for name in CHECK_SETTINGS if getattr(spec, name) != getattr(then, name))
    return CHECK_SETTINGS
