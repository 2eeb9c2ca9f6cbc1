"""Chooses the checks that a merge into the user's branch must not break.

These are the checks of the merged jobs, and that of each convoy.toml, since a change in one directory can
break another. A job's own check stands for that of the nearest file, which the user may have overridden.
A check that the merge itself writes into such a file replaces none of them, but must pass too.
"""

import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import PurePosixPath

import pygit2
from msgspec.structs import replace

from codeconvoy.orchestrator.actions.project.current_settings import held_to, with_settings_at
from codeconvoy.orchestrator.actions.project.merging import MergeTarget
from codeconvoy.orchestrator.views.results.job_result import JobChanges
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.options.table import CHECK_SETTINGS
from codeconvoy.schemas.workspace.path_names import parents_of
from codeconvoy.workers.git.trees import changed_files
from codeconvoy.workers.project_settings.defaults import (
    FILE_NAME,
    JobDefaults,
    committed_defaults,
    read_defaults,
)
from codeconvoy.workers.result.directories import other_directories
from codeconvoy.workers.result.passes import conditions_of


@dataclass(frozen=True, slots=True)
class BranchCheck:
    """A check that judges a merge."""

    spec: JobSpec
    """A job with the check's settings and directory."""
    work: JobChanges | None
    """The work that may have passed it; None for a check that only a convoy.toml has."""
    is_of_latest_job: bool = False
    """If false, messages name the check's directory."""
    is_borrowed: bool = False
    """The job has no check of its own, and is held to that of its workspace."""
    merged_directory: str | None = None
    """The path of its directory after the merge, which may rename it; None if that is not followed."""

    @property
    def merged_spec(self) -> JobSpec:
        if self.merged_directory is None:
            return self.spec
        return replace(self.spec, directory=self.merged_directory)

    def is_among(self, others: Iterable["BranchCheck"]) -> bool:
        """Return whether one of the others runs the same commands on the merged files."""
        return any(other._conditions == self._conditions for other in others)

    @property
    def _conditions(self) -> object:
        return conditions_of(self.spec.check, self.merged_spec)

    def note(self, sentence: str) -> str:
        return sentence if self.is_of_latest_job else f"{self._place}: {sentence}"

    def reason(self, clause: str) -> str:
        return clause if self.is_of_latest_job else f"{self._place}, {clause}"

    @property
    def _place(self) -> str:
        return f"In {self.spec.directory or 'the top directory'}"


def checked_spec(changes: JobChanges, target: MergeTarget) -> JobSpec | None:
    """Return the latest job with the settings of the working tree; None if it has no check."""
    job = changes.latest
    if job.spec is None:
        return None
    view = changes.workspace
    spec = held_to(job.spec, view.base, changes.neighbours) if view else job.spec
    spec = with_settings_at(target.root, target.repo, target.head, job, spec)
    if spec.check:
        return spec
    return None


def checks_of_jobs(changes: JobChanges, target: MergeTarget) -> Iterator[BranchCheck]:
    """Yield the check of each directory in which a job of a result began.

    Raises:
        BadInput: the convoy.toml of such a directory is invalid.
    """
    if spec := checked_spec(changes, target):
        has_own = changes.latest.spec is not None and bool(changes.latest.spec.check)
        yield BranchCheck(spec, changes, is_of_latest_job=True, is_borrowed=not has_own)
    if (last := spec or changes.latest.spec) is None:
        return
    for job, earlier in other_directories(target.repo, target.head, changes.origins, last.directory).values():
        other = with_settings_at(target.root, target.repo, target.head, job, earlier)
        if other.check:
            yield BranchCheck(other, JobChanges(changes.origins))


def unchecked_folders(target: MergeTarget, checked: Iterable[str]) -> list[str]:
    """Return the branch's folders with a convoy.toml that no checked directory uses."""
    head = target.repo[target.head].peel(pygit2.Tree)

    def has_file(folder: str) -> bool:
        # A sparse checkout can lack the file even if it has the folder.
        return os.path.lexists(target.root / folder / FILE_NAME) or file_in(folder) in head

    def nearest(directory: str) -> str:
        return next(filter(has_file, reversed(parents_of(file_in(directory)))), "")

    used = set(map(nearest, checked))
    return [folder for folder in ("", *target.folders()) if folder not in used and has_file(folder)]


def check_of_folder(target: MergeTarget, folder: str) -> BranchCheck | None:
    """Return the check of the user's convoy.toml in a folder; None if it has none.

    Raises:
        BadInput: the file is invalid.
    """
    if os.path.lexists(path := target.root / folder / FILE_NAME):
        return _check_in(target, folder, read_defaults(path))
    return _committed_check(target, target.head, folder)


def written_folders(target: MergeTarget, merged: str) -> list[str]:
    """Return the folders whose convoy.toml a merge adds or changes."""
    changed = changed_files(target.repo, target.head, merged)
    written = (path.rpartition("/") for path, (_, after) in changed.items() if after is not None)
    return [folder for folder, _, name in written if name == FILE_NAME]


def written_check(target: MergeTarget, merged: str, folder: str) -> BranchCheck | None:
    """Return the check that a merge writes into a folder's convoy.toml; None if it writes no new one.

    Raises:
        BadInput: the merged file is invalid.
    """
    check = _committed_check(target, merged, folder)
    if check and file_in(folder) in target.repo[target.head].peel(pygit2.Tree):
        with suppress(BadInput):  # the merge repairs the file
            if (former := _committed_check(target, target.head, folder)) and check.is_among([former]):
                return None
    return check


def _committed_check(target: MergeTarget, commit: str, folder: str) -> BranchCheck | None:
    if (defaults := committed_defaults(target.repo, commit, folder)) is None:
        raise BadInput(file_in(folder), "it is a symlink that is not checked out", "Make it a regular file")
    return _check_in(target, folder, defaults)


def _check_in(target: MergeTarget, folder: str, defaults: JobDefaults) -> BranchCheck | None:
    if not defaults.check:
        return None
    settings = {name: getattr(defaults, name) for name in CHECK_SETTINGS}
    spec = JobSpec(repository=str(target.root), directory=folder, **settings)
    return BranchCheck(spec, None)


def file_in(folder: str) -> str:
    return str(PurePosixPath(folder, FILE_NAME))
