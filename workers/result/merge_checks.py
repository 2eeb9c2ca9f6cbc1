"""Selects the checks of a merge into a branch, for `convoy apply` and for the retest of a pull request.

1. The checks of the result's jobs, with the settings of the branch.
2. The check of each other convoy.toml of the branch, unless the merge removes its folder.
3. Each check that the merge writes into a convoy.toml. It replaces none of the others, and has to pass: the
   branch does not have it yet, so no earlier failure excuses it.

Equal checks are selected once. An invalid file leaves the merge without a verdict, unless the merge repairs
or deletes it.
"""

from collections.abc import Container, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import NamedTuple

import pygit2
from msgspec.structs import replace

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.git.renamed_folders import present_folder
from codeconvoy.workers.git.trees import has_folder
from codeconvoy.workers.project_settings.choice import SettingsChoice, choose_settings, job_in
from codeconvoy.workers.project_settings.files import SettingsFiles, file_in
from codeconvoy.workers.result.directories import held_to, present_job, present_jobs
from codeconvoy.workers.result.passes import conditions_of


class CheckOrigin(Enum):
    """Where a check that must pass before a merge comes from: a job of the result, or a convoy.toml."""

    LATEST_JOB = auto()
    EARLIER_JOB = auto()
    FOLDER = auto()
    """A convoy.toml of the branch has it."""
    MERGE = auto()
    """The merge writes it into a convoy.toml."""


@dataclass(frozen=True, slots=True)
class MergeCheck:
    spec: JobSpec
    """A job with the check's settings and directory."""
    origin: CheckOrigin
    part: int = 0
    """For a job's check, the index of its result among those that are merged."""
    moved_to: str | None = None
    """The new path of its directory, if the merge renames that."""
    is_updated: bool = False
    """For a folder's check, whether an update of the result runs it."""

    @property
    def merged_spec(self) -> JobSpec:
        return self.spec if self.moved_to is None else replace(self.spec, directory=self.moved_to)

    @property
    def conditions(self) -> object:
        return conditions_of(self.spec.check, self.merged_spec)


@dataclass(frozen=True, slots=True)
class MergeChecks:
    """The checks of a merge in their order, and the paths of the files whose checks can't run."""

    checks: list[MergeCheck] = field(default_factory=list)
    invalid: dict[str, BadInput] = field(default_factory=dict)
    removed: list[str] = field(default_factory=list)
    """The files whose folders the merge removes."""

    def add(self, check: MergeCheck) -> None:
        if all(other.conditions != check.conditions for other in self.checks):
            self.checks.append(check)


class ResultSettings(NamedTuple):
    """The check settings that the convoy.toml files of the user's branch give the jobs of one result."""

    choice: SettingsChoice
    folders: dict[str, JobSpec | BadInput]
    """The check of each further convoy.toml, or the reason why that file is invalid."""
    updated_folders: Container[str]
    """The folders whose checks an update of the result runs."""


def read_result_settings(
    files: SettingsFiles,
    job: JobState,
    base: Base | None,
    neighbours: Iterable[JobState],
    origins: Iterable[JobState],
) -> ResultSettings:
    """Read from the user's convoy.toml `files` the checks that a result must pass before it is merged.

    `job` is the result's latest job, and `origins` are the jobs whose goals it holds. If `job` has no check,
    it gets that of its workspace, whose base is `base` and whose jobs are `neighbours`.

    Raises:
        BadInput: the convoy.toml of one of these jobs is invalid.
    """
    own = job.spec or JobSpec(repository=files.repo.path)
    held = held_to(own, base, neighbours) if base else own
    latest = present_job(files, job, held)
    earlier = [spec for spec in present_jobs(files, origins).values() if spec.directory != latest.directory]
    choice = choose_settings(files, latest, earlier, is_update=True)
    updated = choice.of_folders if choice.runs_folders and choice.spec.pull_request is None else ()
    # A check that the job has only borrowed stands for no file.
    unborrowed = choice if held is own else choose_settings(files, own, earlier, is_settled=True)
    return ResultSettings(choice, {**unborrowed.of_folders, **unborrowed.invalid}, updated)


def select_merge_checks(
    repo: pygit2.Repository, head: str, merged: str, parts: Sequence[ResultSettings] = ()
) -> MergeChecks:
    """Return the checks to run before the branch at `head` gets the files of the commit `merged`.

    `parts` has the settings of each result that the merge brings. If it is empty, only those checks are
    selected that the merge itself writes into a convoy.toml.
    """
    selected = MergeChecks()
    for check in _list_job_checks(parts):
        selected.add(check)
    before = SettingsFiles.at(repo, head)
    after = SettingsFiles.at(repo, merged)
    if parts:
        _add_folder_checks(selected, parts, before, after)
    for folder in after.folders:
        try:
            if written := _read_written_check(before, after, folder):
                selected.add(written)
        except BadInput as error:
            selected.invalid[file_in(folder)] = error
    return selected


def _list_job_checks(parts: Sequence[ResultSettings]) -> Iterator[MergeCheck]:
    for index, part in enumerate(parts):
        latest = part.choice.spec
        if latest.check:
            yield MergeCheck(latest, CheckOrigin.LATEST_JOB, index)
        for spec in part.choice.of_jobs.values():
            if spec is not latest:
                yield MergeCheck(spec, CheckOrigin.EARLIER_JOB, index)


def _add_folder_checks(
    selected: MergeChecks, parts: Sequence[ResultSettings], before: SettingsFiles, after: SettingsFiles
) -> None:
    own, *others = parts
    tree = after.repo[after.commit].peel(pygit2.Tree)
    for folder, spec in own.folders.items():
        if any(folder not in other.folders for other in others):  # a job's check stands for it
            continue
        present = present_folder(after.repo, folder, after.commit, before.commit)
        is_untouched = before.committed.get(folder) == after.committed.get(folder)
        if present and not has_folder(tree, present):
            selected.removed.append(file_in(folder))
        elif isinstance(spec, BadInput):
            if is_untouched:
                selected.invalid[file_in(folder)] = spec
        elif present != folder:
            selected.add(MergeCheck(spec, CheckOrigin.FOLDER, moved_to=present))
        else:
            is_rewritten = not is_untouched and folder in after.committed
            is_updated = folder in own.updated_folders and not (is_rewritten or others)
            selected.add(MergeCheck(spec, CheckOrigin.FOLDER, is_updated=is_updated))


def _read_written_check(before: SettingsFiles, after: SettingsFiles, folder: str) -> MergeCheck | None:
    """Return a folder's check if the merge changes it. Raise `BadInput` if it writes an invalid file."""
    if before.committed.get(folder) == after.committed[folder]:
        return None
    check = MergeCheck(job_in(after, after.repo.path, folder), CheckOrigin.MERGE)
    if folder in before.committed:
        with suppress(BadInput):  # the merge repairs the file
            former = job_in(before, before.repo.path, folder)
            if conditions_of(former.check, former) == check.conditions:
                return None
    return check if check.spec.check else None
