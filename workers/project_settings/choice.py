"""Chooses a job's settings and checks from the convoy.toml files of a commit, and the user's overrides.

Jobs, `convoy apply` and `convoy update` all use these rules:

1. A job has the settings of the nearest convoy.toml, with its user's options on top. Without any file, as
   after `git clean`, the job keeps the settings that it was submitted with.
2. The same goes for the earlier jobs whose goals are in its result. Each directory has one check.
3. Every other convoy.toml adds its check, since a change in one folder can break another. A job's check
   stands for that of its nearest file, which the user may have overridden.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from msgspec.structs import replace

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_settings import CheckSettings, JobSettings, with_settings
from codeconvoy.schemas.job_spec import GivenSettings, JobSpec
from codeconvoy.schemas.options.table import CHECK_SETTINGS
from codeconvoy.schemas.parts.agent_choice import PARTS
from codeconvoy.schemas.parts.gate_records import DirectoryCheck, GateSettings
from codeconvoy.schemas.parts.named_checks import ProjectCheck
from codeconvoy.workers.checks.check_setup import check_prepare_inputs, check_reporting
from codeconvoy.workers.project_settings.defaults import JobDefaults
from codeconvoy.workers.project_settings.files import SettingsFiles, file_in
from codeconvoy.workers.project_settings.goal_settings import choose_for_goals, choose_for_named_agents
from codeconvoy.workers.project_settings.protect_checks import protect_problems


@dataclass(frozen=True, slots=True)
class SettingsChoice:
    """The settings that were chosen for a job, and all checks that its result must pass.

    Each check is given as a `JobSpec` with the settings of its directory.
    """

    commit: str
    settings: JobSettings
    spec: JobSpec
    """The job with these settings."""
    of_jobs: Mapping[str, JobSpec]
    """The checks of this job and of the earlier ones, by their directories."""
    of_folders: Mapping[str, JobSpec]
    """The checks of the other files."""
    invalid: Mapping[str, BadInput]
    """The other files that can't be used."""
    runs_folders: bool
    """Whether the job runs the checks of the other files. The merge of its result always does."""

    def checks_besides(self, directory: str, gate: GateSettings | None = None) -> tuple[DirectoryCheck, ...]:
        """Return the checks of other directories that the job runs in addition to the check of `directory`.

        `gate` has the settings of the workspace's gate, if it exists. If that gate runs the checks of other
        convoy.toml files, they are kept.
        """
        checks = [directory_check(spec.check, spec) for spec in self.of_jobs.values()]
        # Another job of the workspace may rely on the folders that its gate has.
        if self.runs_folders or (gate and any(check.control for check in gate.other_checks)):
            for spec in self.of_folders.values():
                checks.append(replace(directory_check(spec.check, spec), control=self.commit))
        return tuple(check for check in checks if check.directory != directory)


def choose_settings(
    files: SettingsFiles,
    spec: JobSpec,
    earlier: Iterable[JobSpec] = (),
    *,
    is_update: bool = False,
    is_settled: bool = False,
) -> SettingsChoice:
    """Choose a job's settings from the convoy.toml `files`, and collect all checks that its result must pass.

    Those include the checks of the `earlier` jobs, whose goals are in the same result. If the job
    `is_settled`, it keeps the settings that were read when it began.

    Raises:
        BadInput: the file of one of these jobs is invalid, or a job with `goals` lacks a setting.
    """
    settings = _read_settings(files, replace(spec, given=None) if is_settled else spec)
    own = with_settings(spec, settings)
    jobs = (*(with_settings(job, _read_settings(files, job)) for job in earlier), own)
    of_jobs = {job.directory: job for job in jobs if job.check}
    of_folders = {}
    invalid = {}
    used = set(map(files.nearest, of_jobs))
    for folder in (folder for folder in files.folders if folder not in used):
        try:
            if (other := job_in(files, spec.repository, folder)).check:
                of_folders[folder] = other
        except BadInput as error:
            invalid[folder] = error
    runs_folders = _checks_all_folders(spec if is_settled else own, is_update=is_update)
    return SettingsChoice(files.commit, settings, own, of_jobs, of_folders, invalid, runs_folders)


def job_in(files: SettingsFiles, repository: str, folder: str) -> JobSpec:
    """Return a `JobSpec` with only the settings of the convoy.toml that applies in `folder`.

    Raise `BadInput` if that file is invalid.
    """
    spec = JobSpec(repository=repository, directory=folder, given=GivenSettings())
    return with_settings(spec, _read_settings(files, spec))


def _checks_all_folders(spec: JobSpec, *, is_update: bool) -> bool:
    """Return whether a job, or else an update with its settings, runs the checks of the other files.

    The folders of a group are separate targets. A job that ignores convoy.toml gets these checks only from an
    update, which `convoy apply` advises if one of them fails.
    """
    is_unchecked = not spec.check and "check" in _given_names(spec)
    has_other_targets = spec.group is not None and not spec.ticket
    if is_unchecked or has_other_targets or spec.changes_nothing:
        return False
    return not _ignores_file(spec) or (is_update and spec.pull_request is None)


def directory_check(check: ProjectCheck, setup: JobSpec | GateSettings) -> DirectoryCheck:
    return DirectoryCheck(
        directory=setup.directory,
        check=check,
        prepare=setup.prepare,
        prepare_inputs=setup.prepare_inputs,
        check_report=setup.check_report,
        services=setup.services,
    )


def _given_names(spec: JobSpec) -> tuple[str, ...]:
    return CHECK_SETTINGS if spec.given is None else spec.given.names


def _ignores_file(spec: JobSpec) -> bool:
    return not spec.awaits_settings and set(_given_names(spec)).issuperset(CHECK_SETTINGS)


def _find_repeated(spec: JobSpec, defaults: JobDefaults | None) -> tuple[str, ...]:
    """Return the check settings that a job file only repeats. They follow convoy.toml if that changes."""
    if defaults is None or not (spec.given and spec.given.awaits_file):
        return ()
    return tuple(name for name in CHECK_SETTINGS if getattr(spec, name) == getattr(defaults, name))


def _read_settings(files: SettingsFiles, spec: JobSpec) -> JobSettings:
    settings = JobSettings(directory=spec.directory)
    defaults = None if _ignores_file(spec) else files.defaults_for(spec.directory)
    if defaults is None and not spec.goals:
        if spec.awaits_settings:  # its submission was not checked for this
            _validate(spec)
        return settings
    names = set(_given_names(spec)).intersection((*PARTS, *CHECK_SETTINGS))
    repeated = _find_repeated(spec, defaults)
    names.difference_update(repeated)
    chosen = (defaults or JobDefaults()).overridden(**{name: getattr(spec, name) for name in names})
    settings = replace(settings, checks=CheckSettings.of(chosen))
    if spec.goals:
        settings = replace(settings, goals=choose_for_goals(files, spec, chosen))
    elif spec.awaits_settings:
        settings = replace(settings, goals=choose_for_named_agents(spec, chosen, repeated))
    try:
        _validate(with_settings(spec, settings))
    except BadInput as error:
        if error.field in names:
            raise
        path = file_in(files.nearest(spec.directory) or "")
        raise BadInput(path, f"{error.field}: {error.reason}", error.remedy) from error
    return settings


def _validate(spec: JobSpec) -> None:
    """Hold the settings of a file to those rules of a submitted job that its parser can't apply."""
    check_reporting(spec.check, spec.check_report, spec.recheck, spec.directory)
    check_prepare_inputs(spec.prepare, spec.prepare_inputs, spec.directory)
    for problem in protect_problems(spec):
        raise problem
