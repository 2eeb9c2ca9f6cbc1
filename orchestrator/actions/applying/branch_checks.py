"""Lists the checks that a merge into the user's branch must not break, as `choose_settings` gives them.

A check that the merge itself writes into a convoy.toml replaces none of them, but must pass too.
"""

from collections.abc import Container, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple

import pygit2
from msgspec.structs import replace

from codeconvoy.orchestrator.actions.project.merging import MergeTarget
from codeconvoy.orchestrator.views.results.job_result import JobChanges
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.workers.git.trees import changed_files
from codeconvoy.workers.project_settings.choice import checks_all_folders, choose_settings, job_in
from codeconvoy.workers.project_settings.defaults import (
    FILE_NAME,
)
from codeconvoy.workers.project_settings.files import SettingsFiles, file_in
from codeconvoy.workers.result.directories import held_to, present_job, present_jobs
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


class ResultChecks(NamedTuple):
    """The checks of one result."""

    of_jobs: Sequence[BranchCheck]
    """The check of the latest job comes first."""
    of_folders: Mapping[str, BranchCheck | BadInput]
    """The check of each further convoy.toml, or the reason why that file is invalid."""
    updated_folders: Container[str] = ()
    """The folders whose checks an update of the result runs."""


def read_checks(changes: JobChanges, target: MergeTarget) -> ResultChecks:
    """Return the checks of a result, with the settings of the working tree.

    Raises:
        BadInput: the convoy.toml of one of its jobs is invalid.
    """
    job = changes.latest
    files = SettingsFiles.at(target.repo, target.head)
    own = job.spec or JobSpec(repository=str(target.root))
    files = files.with_edits(files.read_edits(target.root, own.directory))
    held = held_to(own, changes.workspace.base, changes.neighbours) if changes.workspace else own
    latest = present_job(files, job, held)
    earlier = [
        spec for spec in present_jobs(files, changes.origins).values() if spec.directory != latest.directory
    ]
    choice = choose_settings(files, latest, earlier)
    spec = choice.spec
    of_jobs = [BranchCheck(spec, changes, is_of_latest_job=True)] if spec.check else []
    of_jobs += (
        BranchCheck(other, JobChanges(changes.origins))
        for other in choice.of_jobs.values()
        if other is not spec
    )
    is_updated = spec.pull_request is None and checks_all_folders(spec, is_update=True)
    updated_folders = choice.of_folders if is_updated else ()
    if held is not own:  # a check that the job has only borrowed stands for no file
        choice = choose_settings(files, replace(own, given=None), earlier)
    of_folders = {folder: BranchCheck(other, None) for folder, other in choice.of_folders.items()}
    return ResultChecks(of_jobs, {**of_folders, **choice.invalid}, updated_folders)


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
    spec = job_in(SettingsFiles.at(target.repo, commit), str(target.root), folder)
    return BranchCheck(spec, None) if spec.check else None
