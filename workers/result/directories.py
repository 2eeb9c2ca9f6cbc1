"""Finds the checks that a result must pass if its jobs were started in different directories.

Each such directory has a check of its own, and the result has to pass all of them.
"""

from collections.abc import Iterable
from contextlib import suppress

import pygit2
from msgspec.structs import replace

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import GivenSettings, JobSpec
from codeconvoy.schemas.options.table import CHECK_SETTINGS
from codeconvoy.schemas.parts.gate_records import DirectoryCheck
from codeconvoy.schemas.parts.named_checks import is_same_check
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.git.renamed_folders import present_folder
from codeconvoy.workers.project_settings.choice import directory_check
from codeconvoy.workers.project_settings.files import SettingsFiles

type JobsByDirectory = dict[str, tuple[JobState, JobSpec]]


def latest_by_directory(jobs: Iterable[JobState]) -> JobsByDirectory:
    """Map each directory to the latest job that was started there with a check, and to that job's spec."""
    ordered = sorted(jobs, key=lambda job: job.submitted_at)
    return {job.spec.directory: (job, job.spec) for job in ordered if job.spec and job.spec.check}


def jobs_in(workspace: str, jobs: Iterable[JobState]) -> list[JobState]:
    return [job for job in jobs if job.imported and job.spec and job.spec.workspace == workspace]


def present_jobs(files: SettingsFiles, jobs: Iterable[JobState]) -> dict[str, JobSpec]:
    """Map each directory to the spec of the latest job that was started there with a check.

    Directories have their paths in the commit of `files`: renamed ones are followed, and deleted ones left
    out.
    """
    pairs = sorted(latest_by_directory(jobs).values(), key=lambda pair: pair[0].submitted_at)
    specs = (present_job(files, *pair) for pair in pairs)
    tree = files.repo[files.commit].peel(pygit2.Tree)
    return {spec.directory: spec for spec in specs if not spec.directory or spec.directory in tree}


def present_job(files: SettingsFiles, job: JobState, spec: JobSpec) -> JobSpec:
    """Return a job's `spec` with its directory's path in the commit of `files`, in case it was renamed.

    The result also records which settings the user has set explicitly: see `with_given`.
    """
    spec = with_given(files.repo, job, spec)
    if spec.group:  # the directory is a part of the target's name
        return spec
    earlier = job.imported.commit if job.imported else ""
    return replace(spec, directory=present_folder(files.repo, spec.directory, files.commit, earlier))


def with_given(repo: pygit2.Repository, job: JobState, spec: JobSpec) -> JobSpec:
    """Return a job's `spec` with `given` filled in: the settings that the user has set explicitly.

    If the spec has not recorded them, they are those that differ from the convoy.toml of the job's commit.
    """
    if spec.given is not None:
        return spec
    names = CHECK_SETTINGS
    if job.imported is not None and job.imported.commit and job.imported.commit in repo:
        with suppress(BadInput):  # the job can't have used an invalid file
            if then := SettingsFiles.at(repo, job.imported.commit).defaults_for(spec.directory):
                names = tuple(name for name in names if getattr(spec, name) != getattr(then, name))
    return replace(spec, given=GivenSettings(names=names))


def held_to(spec: JobSpec, base: Base, neighbours: Iterable[JobState]) -> JobSpec:
    """Return a job's `spec` with the check of its workspace filled in, if the job has no check of its own.

    `base` is the workspace's base, and `neighbours` are its jobs, which know the check's other settings.
    """
    if spec.check or not base.check:
        return spec
    given = None
    if latest := latest_by_directory(neighbours).get((base.gate or base).directory):
        _, lender = latest
        lent = directory_check(lender.check, lender)
        # The file may have changed before the borrower began, so only the lender knows which were options.
        if lender.given is not None:
            from_file = {"check", *lent.setup}.difference(lender.given.names)
            given = replace(
                lender.given, names=tuple(name for name in CHECK_SETTINGS if name not in from_file)
            )
    elif base.gate is not None:
        lent = directory_check(base.check, base.gate)
    else:
        prepare = base.prepare or spec.prepare
        return replace(spec, check=base.check, directory=base.directory, prepare=prepare, given=None)
    retry = replace(spec.retry, replaces_check=not is_same_check(lent.check, base.check))
    return replace(spec, given=given, retry=retry, check=lent.check, **lent.setup)


def borrowed_check(job: JobState, base: Base) -> DirectoryCheck | None:
    """Return the workspace's check, as a job without a check of its own runs it at its end; or None."""
    if job.spec is None or job.spec.check or job.imported is None:
        return None
    if base.gate is not None:  # the gate has these settings
        return job.imported.shared_check
    others = (other for other in job.imported.other_checks if other.directory == base.directory)
    return job.imported.shared_check or next(others, None)
