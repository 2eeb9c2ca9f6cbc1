"""Adds the user's uncommitted or unpushed edits of convoy.toml to a job's spec.

The git worker reads the committed file itself.
"""

from pathlib import Path

import pygit2
from msgspec.structs import replace

from codeconvoy.orchestrator.views.results.remote_results import RemoteResults
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import GivenSettings, JobSpec
from codeconvoy.workers.git.remote.outgoing import is_uncommitted_work, newest_pushed
from codeconvoy.workers.git.remote.partial_clones import fetch_files, open_with_files
from codeconvoy.workers.git.source import Local, Source, locate, ref_name, ref_tip
from codeconvoy.workers.project_settings.defaults import JobDefaults
from codeconvoy.workers.project_settings.files import SettingsFiles
from codeconvoy.workers.result.identity import RepositoryIdentity


def with_uncommitted_settings(spec: JobSpec, cache: Path, root: Path | None = None) -> JobSpec:
    """Return a job's spec with the uncommitted edits of convoy.toml in the working tree `root`.

    By default, that is the working tree in which the job's ref is checked out.

    Raises:
        BadInput: the repository lacks that ref.
    """
    given = spec.given or GivenSettings()
    if isinstance(locate(spec.repository), Local):
        source = open_with_files(spec.repository, spec.ref, cache)
        ref = ref_name(source, spec.ref)
        if root := root or _worktree_on(source, spec.repository, ref):
            edits = SettingsFiles.at(source.repo, _start_of(spec, source)).read_edits(root, spec.directory)
            given = replace(given, uncommitted=edits)
        elif ref != source.commit:  # a job on a commit keeps the edits with which it began
            given = replace(given, uncommitted=())
    elif spec.purpose.is_continuation:
        return with_unpushed_settings(replace(spec, given=given), cache)
    return replace(spec, given=given)


def with_unpushed_settings(spec: JobSpec, cache: Path) -> JobSpec:
    """Add to a job on a remote repository the edits of convoy.toml that the user's clone has not pushed."""
    results = RemoteResults.of(spec.repository, cache)
    if results is None or spec.given is None or spec.group:
        return spec
    clone = results.clone
    branch = clone.branch_for(spec.ref)
    root = RepositoryIdentity(str(clone.root)).worktree_on(branch) if branch else None
    if root is None or not (fork := results.divergence(spec.ref).fork):
        return spec
    fetch_files(clone.repo, [fork])
    edits = SettingsFiles.at(clone.repo, fork).read_edits(root, spec.directory)
    return replace(spec, given=replace(spec.given, uncommitted=edits))


def with_corrections(source: Source, job: JobState, spec: JobSpec) -> JobSpec:
    """Let a `prepare` or `check` that the user has since corrected in convoy.toml apply to a job's retry.

    Suppose that `job` was started with `--check`, and the user has then changed `check` in convoy.toml. The
    returned `spec` no longer overrides `check`, so the file's new value is used.
    """
    if not (spec.given and job.spec and job.spec.given and job.imported):
        return spec
    old = SettingsFiles.at(source.repo, job.imported.commit).with_edits(job.spec.given.uncommitted)
    new = SettingsFiles.at(source.repo, source.commit).with_edits(spec.given.uncommitted)
    then, now = (files.defaults_for(spec.directory) or JobDefaults() for files in (old, new))
    changed = [key for key in ("prepare", "check") if getattr(now, key) not in ("", getattr(then, key))]
    names = tuple(name for name in spec.given.names if name not in changed)
    return replace(spec, given=replace(spec.given, names=names))


def _start_of(spec: JobSpec, source: Source) -> str:
    """Return the commit whose settings the git worker reads. A pull request leaves unpushed commits out."""
    repo = source.repo
    if (
        spec.pull_request is None
        or spec.group
        or is_uncommitted_work(repo[source.commit].peel(pygit2.Commit))
    ):
        return source.commit
    tips = (ref_tip(source, name) for name in repo.references if name.startswith("refs/remotes/"))
    start = newest_pushed(repo, source.commit, filter(None, tips)) or source.commit
    fetch_files(repo, [start])
    return start


def _worktree_on(source: Source, repository: str, ref: str) -> Path | None:
    if source.opened.workdir and ref_name(source, "HEAD") == ref:
        return Path(source.opened.workdir)
    return RepositoryIdentity(repository).worktree_on(ref)
