"""Tries the commands that `convoy init` has detected in the sandbox, and keeps the ones that work.

In a repository with several projects, those that can't be installed or tested are left out.
"""

import asyncio
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from operator import setitem
from typing import NamedTuple

import msgspec

from codeconvoy.orchestrator.actions.project.local_commands import check_setup_of, local_commands
from codeconvoy.orchestrator.actions.project.saved_output import save_output
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.ui.cli.command_text import readable, status_log
from codeconvoy.orchestrator.ui.cli.common import stderr
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.parts.named_checks import check_commands
from codeconvoy.schemas.parts.project_setup import ProjectSettings, ProjectSetup
from codeconvoy.schemas.parts.services import ServiceSpec
from codeconvoy.schemas.results import Checked
from codeconvoy.workers.checks.diagnosis import declared_packages
from codeconvoy.workers.checks.hooks.managers import manager_of
from codeconvoy.workers.checks.hooks.runner import HookRunner, with_hook_trial
from codeconvoy.workers.checks.preflight.preflight import CHECK_SECONDS, run_preflight
from codeconvoy.workers.checks.preflight.settings_trial import as_measured, shortfall_of
from codeconvoy.workers.checks.preflight.split_trial import (
    TRIED_SHARDS,
    choose_time_limit,
    has_failed,
    is_slow,
    try_split,
)
from codeconvoy.workers.checks.runs.failures import quote_failure
from codeconvoy.workers.checks.runs.outcome import OUTPUT_CHARS, CommandOutcome
from codeconvoy.workers.checks.runs.passes import Reuse
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.ecosystems.catalog import gather
from codeconvoy.workers.ecosystems.repository import JoinedCommands, Project, find_splits, join_commands
from codeconvoy.workers.machine.run_program import NOT_STARTED_STATUSES
from codeconvoy.workers.project_settings.defaults import FILE_NAME, JobDefaults, render_defaults
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.sandbox.services.ready_made import resolve
from codeconvoy.workers.snapshots.snapshots import SnapshotTree

_MISSING_PACKAGES = gather(lambda ecosystem: ecosystem.missing_packages)


class _Attempt(NamedTuple):
    projects: Sequence[Project]
    defaults: JobDefaults
    result: Checked


class DetectedSetup(NamedTuple):
    """The best settings that `convoy init` has detected, with the result of their trial run."""

    defaults: JobDefaults
    result: Checked
    warnings: Sequence[str] = ()
    """One for each project that is left out, because it does not work."""

    @property
    def shortfall(self) -> str:
        return shortfall_of(self.setup.settings, self.result) or "\n".join(self.warnings)

    @property
    def install_faults(self) -> tuple[bool, int, int]:
        """A sort key for how badly the installation went; all parts are zero if it went well.

        The parts, the worst first: whether the check could not start, the number of projects that were left
        out, and the number of missing packages.
        """
        result = self.result
        is_unstarted = not result.executed and result.exit_code in (-1, *NOT_STARTED_STATUSES)
        return is_unstarted, len(self.warnings), len(_missing_packages(result))

    @property
    def _has_only_failed_tests(self) -> bool:
        """Whether most tests pass and nothing is missing, so that the fault is hardly in the settings."""
        counts = self.result.counts
        if counts is None or not self.result.executed or any(self.install_faults):
            return False
        return counts.failed > 0 and counts.passed > counts.failed + counts.skipped

    def why_agent_may_help(self, gap: str, *, is_asked: bool) -> str:
        """Return the reason to offer that an agent writes the settings; empty if there is none.

        `gap` describes what detection could not cover. A few failing tests are no reason unless the user
        has asked for an agent, since that agent writes only settings, and can't mend a test.
        """
        if self._has_only_failed_tests and not is_asked:
            return gap
        return self.shortfall or gap

    def note_for_agent(self, gap: str) -> str:
        """Return the text that tells the setup agent why the detected settings are not enough.

        If the trial has only timed out, the text is just `gap`. If that is empty too, the agent's job first
        tries the same commands with more time.
        """
        result = self.result
        is_only_slow = result.timed_out and not self.warnings
        return gap if is_only_slow else f"{self.shortfall or gap}\n{result.detail}"

    @property
    def setup(self) -> ProjectSetup:
        return as_measured(ProjectSetup(settings=ProjectSettings.of(self.defaults)), self.result)

    def require_start(self, remedy: str) -> None:
        """Raise `BadInput` if no job could use the settings."""
        if not self.result.executed:
            own_remedy = f"{self.result.remedy}. {remedy}"
            raise BadInput(f"{FILE_NAME} was not written", readable(self.result.reason), own_remedy)


@dataclass(frozen=True, slots=True)
class SetupTrial:
    """Tries candidate settings in the sandbox for `convoy init`, each set of settings at most once."""

    settings: Settings
    tree: SnapshotTree
    directory: str
    defaults_for: Callable[[JoinedCommands], JobDefaults]
    """Applies the user's options to the detected commands."""
    _results: dict[str, Checked] = field(default_factory=dict)
    _outcomes: dict[str, CommandOutcome] = field(default_factory=dict)
    _logs: dict[str, CommandLog] = field(default_factory=dict)
    _splits: dict[str, str] = field(default_factory=dict)
    """The variant for one shard of each detected command that has one."""

    def run(self, projects: Sequence[Project], detected_services: Iterable[str]) -> DetectedSetup:
        """Try the detected projects' commands, and return the settings that work best.

        Each of `detected_services` is left out if the tests don't use it. If the best settings fail, their
        errors are printed, so that the user sees them before any question.
        """
        detected = self._without_unused(self._try_installers(projects), detected_services)
        self._show_failure(detected)
        return detected

    def _try_installers(self, projects: Sequence[Project]) -> DetectedSetup:
        """Return the settings with the fastest installer, unless the usual one gets further."""
        _print("Trying the commands in the sandbox…")
        accelerated = [project.accelerated() for project in projects]
        fast = self._try_all(accelerated)
        is_same = self.defaults_for(join_commands(accelerated)) == self.defaults_for(join_commands(projects))
        if is_same or not any(fast.install_faults):
            return fast
        cause = readable(fast.shortfall).partition("\n")[0]
        _print(f"Note: {cause}. Trying the project's usual installer")
        return min(fast, self._try_all(projects), key=lambda detected: detected.install_faults)

    def _try_all(self, projects: Sequence[Project]) -> DetectedSetup:
        """Return the defaults for the projects whose commands work. That at the top is never left out."""
        attempt = self._try(projects)
        warnings: list[str] = []
        if len(projects) == 1:
            attempt = self._try_alone(projects[0])
        elif projects and self._is_in_doubt(attempt.result):
            top = projects[0]
            if top.kind.check and not top.folder and not (alone := self._try_alone(top)).result.executed:
                return DetectedSetup(alone.defaults, alone.result)
            working, warnings = self._sort_out(projects)
            if any(project.kind.check for project in working):
                attempt = self._try(working)
        return DetectedSetup(attempt.defaults, attempt.result, warnings)

    def _without_unused(self, detected: DetectedSetup, services: Iterable[str]) -> DetectedSetup:
        """Leave out each of these services if the tests end alike without it.

        That takes a report, since tests may skip themselves. The first run keeps the service's variables:
        without DATABASE_URL, tests that do use PostgreSQL may fall back to SQLite, and pass.
        """
        if not (detected.result.executed and detected.result.counts and detected.result.counts.passed):
            return detected
        for name in services:
            _print(f"Trying the check without {name}…")
            chosen = detected.defaults
            variables = resolve(name, chosen.services[name]).variables
            idle = ServiceSpec(start="sleep 86400", ready="true", variables=variables)
            others = {other: service for other, service in chosen.services.items() if other != name}
            stopped = msgspec.structs.replace(chosen, services={**chosen.services, name: idle})
            removed = msgspec.structs.replace(chosen, services=others)
            if all(self._summarise(trial) == self._summarise(chosen) for trial in (stopped, removed)):
                _print(f"The tests don't use {name}, so it is left out. To have it, add [services.{name}]")
                detected = detected._replace(defaults=removed, result=self._preflight(removed))
        return detected

    def _summarise(self, chosen: JobDefaults) -> object:
        """Try settings, and return what two runs that end alike have in common."""
        result = self._preflight(chosen)
        outcome = self._outcomes[render_defaults(chosen)]
        errors = {(failure.test, failure.error) for failure in outcome.failures}
        return result.executed, result.exit_code, outcome.junit, errors

    def _show_failure(self, detected: DetectedSetup) -> None:
        """Print the errors of a failed trial, and save its whole output."""
        key = render_defaults(detected.defaults)
        outcome = self._outcomes.get(key)
        if outcome is None or outcome.has_passed or outcome.timed_out:
            return
        if detected.result.is_red and (errors := quote_failure(outcome.explain())):
            stderr().print(readable(f"\n{errors}\n"), soft_wrap=True)
        if path := save_output(self.settings.cache, self._logs[key].content().decode(errors="replace")):
            stderr().print(plain(f"The whole output is in {path}"), soft_wrap=True)

    def report(self, detected: DetectedSetup) -> None:
        """Try the project's git hooks in the sandbox, and print the verdict on the whole trial."""
        chosen = detected.defaults
        if manager_of(chosen.hooks).install:
            _print(
                f"Installing the hooks of {chosen.hooks}. This downloads their tools, and may take minutes"
            )
        with self._commands(chosen) as commands:
            hooks = HookRunner(chosen.hooks, commands, CHECK_SECONDS)
            result = asyncio.run(with_hook_trial(detected.result, hooks, self.tree))
        _print(f"{'Trial run' if result.passed else 'Warning'}: {result.reason}")
        if result.remedy:
            _print(f"{result.remedy}. `convoy shell` opens the same sandbox")
        if result.passed and (doubt := shortfall_of(detected.setup.settings, result)):
            _print(f"Warning: {doubt}")
        for warning in detected.warnings:
            _print(f"Warning: {warning}")

    def split_slow_commands(self, chosen: JobDefaults) -> JobDefaults:
        """Return the settings with each slow check command replaced by one that runs in shards.

        The sharded command is tried first. A command stays whole if it has no such variant, or that trial
        fails.
        """
        outcome = self._outcomes.get(render_defaults(chosen))
        named = dict(check_commands(chosen.check))
        for name, whole in named.items():
            if outcome is None or whole not in self._splits or not is_slow(outcome, name):
                continue
            title = f"the check {name!r}" if name else "the check"
            if has_failed(outcome, name):
                obstacle = "it fails. When it passes, run `convoy init --force`"
            else:
                _print(f"Trying {title} in shards, since it is slow. Ctrl-C keeps it whole…")
                obstacle = self._try_split(chosen, name, choose_time_limit(outcome))
            if obstacle:
                _print(f"Note: {title} stays whole, since {readable(obstacle)}")
            else:
                _print(f"Split: {title} runs each test once in {TRIED_SHARDS} shards, so cores can share it")
                named[name] = self._splits[whole]
        return msgspec.structs.replace(chosen, check=named.get("", named))

    def _try_split(self, chosen: JobDefaults, name: str, seconds: float) -> str:
        whole = check_commands(chosen.check)[name]
        try:
            with self._commands(chosen) as commands:
                return asyncio.run(try_split(commands, self.tree, name, whole, self._splits[whole], seconds))
        except KeyboardInterrupt:
            return "you have stopped the trial of its shards"

    def _is_in_doubt(self, result: Checked) -> bool:
        """Return whether trying each project alone may show that one is set up wrongly."""
        if not result.executed:
            return True
        if self.defaults_for(join_commands([])).check:  # the user's own check may need them all
            return False
        # One's long output can hide the errors of another.
        is_long = result.is_red and len(result.detail) > OUTPUT_CHARS // 2
        return is_long or bool(_missing_packages(result))

    def _sort_out(self, projects: Sequence[Project]) -> tuple[list[Project], list[str]]:
        """Return the projects that work alone, and a warning for each other one."""
        working: list[Project] = []
        warnings: list[str] = []
        for project in projects:
            _print(f"Trying {project} alone")
            tried, _, result = self._try_alone(project)
            if result.executed:
                working += tried
            else:
                cause = readable(result.reason).partition("\n")[0]
                warnings.append(
                    f"{project} is not set up, so nothing tests it: {cause}\n"
                    f"{result.remedy}. Then run `convoy init --force`"
                )
        return working, warnings

    def _try_alone(self, project: Project) -> _Attempt:
        usual = self._try([project])
        missing = _missing_packages(usual.result)
        if not (missing and project.kind.with_all_packages):
            return usual
        _print("Note: the tests lack a package. Trying them with all packages that the project declares")
        wider = self._try([replace(project, kind=project.kind.with_all_packages)])
        if wider.result.executed and _missing_packages(wider.result) != missing:
            return wider
        return usual

    def _try(self, projects: Sequence[Project]) -> _Attempt:
        chosen = self.defaults_for(join_commands(projects))
        self._splits.update(find_splits(projects))
        without_report = self.defaults_for(join_commands(projects, with_reports=False))
        if self._preflight(chosen).needs_report and chosen != without_report:
            chosen = without_report
            if render_defaults(chosen) not in self._results:
                _print("Note: the check wrote no test report. Trying it without one")
        return _Attempt(projects, chosen, self._preflight(chosen))

    def _preflight(self, chosen: JobDefaults) -> Checked:
        key = render_defaults(chosen)
        if key not in self._results:
            with self._commands(chosen) as commands:
                keep = partial(setitem, self._outcomes, key)
                result = asyncio.run(run_preflight(commands, self.tree, reuse=Reuse.NONE, on_outcome=keep))
            self._logs[key] = commands.log
            self._results[key] = self._requiring_packages(result)
        return self._results[key]

    def _requiring_packages(self, result: Checked) -> Checked:
        """Refuse a check that lacks a declared package. A job accepts that, if other tests pass."""
        tree = self.tree
        declared = declared_packages(tree.files, lambda path: tree.contents.read(tree.files[path].blob))
        if not (result.executed and (lacking := _missing_packages(result) & declared)):
            return result
        reason = f"the tests lack {min(lacking)!r}, which the project declares"
        return msgspec.structs.replace(
            result, executed=False, reason=reason, remedy="Install it in `prepare`", needs_report=False
        )

    @contextmanager
    def _commands(self, chosen: JobDefaults) -> Iterator[SnapshotCommands]:
        with status_log(stderr()) as log:
            yield local_commands(self.settings, check_setup_of(chosen, self.directory), log)


def _missing_packages(result: Checked) -> set[str]:
    output = "" if result.passed else result.detail
    return {name for pattern in _MISSING_PACKAGES for name in re.findall(pattern, output)}


def _print(text: str) -> None:
    stderr().print(plain(text))
