"""Makes a job for each target of a group: a clone, a folder in one, or a URL.

With pull requests, a job starts from the base branch on the forge, which also has its settings. A clone gains
only the objects of that branch.
"""

import asyncio
import dataclasses
import os
import re
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path, PurePath
from tempfile import TemporaryDirectory
from typing import NamedTuple

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.project.commit_check import check_commit
from codeconvoy.orchestrator.actions.project.defaults import FILE_NAME, JobDefaults, find_defaults
from codeconvoy.orchestrator.actions.project.detection import (
    DEFAULT_BUDGET,
    choose_agent,
    detect_defaults,
    files_of,
)
from codeconvoy.orchestrator.actions.project.job_of_goals import StartingPoint, Warn, read_project
from codeconvoy.orchestrator.actions.project.local_commands import local_tree
from codeconvoy.orchestrator.actions.project.survey import survey
from codeconvoy.orchestrator.actions.project.uncommitted import start_folder
from codeconvoy.orchestrator.actions.submit import Preview
from codeconvoy.orchestrator.client.control import JobControl
from codeconvoy.orchestrator.client.options import JobOptions, make_job_at, pull_request_of
from codeconvoy.orchestrator.fleet.connection import roles_of
from codeconvoy.orchestrator.fleet.settings import Settings, find_root
from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import BadInput, ConvoyError
from codeconvoy.schemas.group.record import target_of
from codeconvoy.schemas.job.campaign_finder import repairs_check
from codeconvoy.schemas.job_spec import GroupSpec, JobSpec, PullRequestSpec
from codeconvoy.workers.git.forge.base_branch import fetch_base
from codeconvoy.workers.git.forge.hosts import Address
from codeconvoy.workers.git.source import Local, locate, open_source
from codeconvoy.workers.sandbox.command_log import CommandLog

MAX_TARGETS = 1_000
_READ_AT_ONCE = 4


def list_targets(arguments: Iterable[str], warn: Warn) -> list[str]:
    """Return URLs and absolute folders, each once. `@FILE` lists targets, with paths from its own folder."""
    targets = []
    for argument in arguments:
        if argument.startswith("@") and not os.path.isdir(argument):
            file = Path(argument[1:]).expanduser()
            targets += [_absolute(line, file.parent) for line in _lines_of(file)]
        elif os.path.isfile(argument):  # a glob matches the README beside the services, too
            warn(f"Note: skipping the file {argument}. If it lists targets, write @{argument}")
        else:
            targets.append(_absolute(argument, Path.cwd()))
    targets = list(dict.fromkeys(targets))
    if not 0 < len(targets) <= MAX_TARGETS:
        remedy = f"Give 1 to {MAX_TARGETS:,} clones, folders or URLs, and then the goal"
        raise BadInput("--each", f"there are {len(targets):,} targets", remedy)
    return targets


def _lines_of(file: Path) -> list[str]:
    try:
        lines = [line.strip() for line in file.read_text(encoding="utf-8-sig").splitlines()]
    except (OSError, ValueError) as error:
        raise BadInput("--each", f"{str(file)!r} can't be read: {error}", "List one target a line") from error
    return [line for line in lines if line and not line.startswith("#")]


def _absolute(target: str, folder: Path) -> str:
    location = locate(target)
    if isinstance(location, Local):
        return os.path.realpath(folder / location.path)
    return target


class Destination(NamedTuple):
    """Where a target's pull request goes. Clones, worktrees and URLs of one repository share it."""

    host: str
    repository: str
    folder: str


@dataclass(frozen=True)
class TargetPlanner:
    """Plans the jobs of one command. The options override each target's own settings."""

    control: JobControl
    group: GroupSpec
    goal: str
    options: JobOptions
    is_dry_run: bool = False

    def plan(self, targets: Sequence[str]) -> tuple[dict[str, Preview], dict[str, str]]:
        """Return the jobs, and the reasons why the other targets have none; both by target."""
        jobs = {}
        problems = {}
        first_at: dict[Destination, str] = {}
        with ThreadPoolExecutor(_READ_AT_ONCE) as pool:
            for target, planned in zip(targets, pool.map(self._try, targets), strict=True):
                if isinstance(planned, str):
                    problems[target_of(JobSpec(repository=target))] = planned
                    continue
                job, destination = planned
                if destination and (first := first_at.setdefault(destination, target)) != target:
                    self.control.on_note(f"Note: skipping {target}, which is the same target as {first}")
                else:
                    jobs[target_of(job.spec)] = job
        return jobs, problems

    def _try(self, target: str) -> tuple[Preview, Destination | None] | str:
        def warn(note: str) -> None:
            self.control.on_note(f"{target}: {note}")

        try:
            if (wanted := pull_request_of(None, self.options)) is not None:
                return self._plan_on_forge(target, wanted, warn)
            return self._preview(*self._read(target, warn), None), None
        except (ConvoyError, OSError) as error:
            return str(error)

    @cached_property
    def _default_agent(self) -> str:
        return choose_agent(self.control.settings, roles_of(self.control.settings), self.control.on_note)

    def _preview(
        self, start: StartingPoint, defaults: JobDefaults, wanted: PullRequestSpec | None
    ) -> Preview:
        if not (defaults.agents or self.options.get("agent")):
            defaults = replace(defaults, agent=self._default_agent)
        spec = replace(make_job_at(start, defaults, self.goal, self.options), pull_request=wanted)
        if not spec.check and self.options.get("check") is None and not (wanted and wanted.ci):
            raise BadInput(
                "check", "none was found", f"Add a {FILE_NAME}, or give --check; '' checks nothing"
            )
        spec = replace(spec, group=self.group, workspace=_workspace_of(spec, self.group.name))
        return self.control.preview(spec, is_dry_run=self.is_dry_run)

    def _plan_on_forge(self, target: str, wanted: PullRequestSpec, warn: Warn) -> tuple[Preview, Destination]:
        repository, folder = _split(target)
        source = open_source(repository, "HEAD", self.control.settings.cache)
        base = fetch_base(source, wanted, os.environ, follows_user=True)
        if start_folder(base.source, PurePath(folder)) != folder:
            reason = f"{base.wanted.base} of {base.url} has no such folder"
            raise BadInput("target", reason, "Check the path, or push the folder")
        start = StartingPoint(repository, base.source.commit, folder)
        defaults = self._read_commit(start, warn)
        if os.path.isabs(target) and _own_defaults(start) not in (None, defaults):
            warn(f"Note: the clone's {FILE_NAME} is ignored. The remote's {base.wanted.base} counts")
        job = self._preview(start, defaults, base.wanted)
        address = Address.of(base.url)
        destination = Destination(address.host, address.path.removesuffix(".git"), folder)
        return dataclasses.replace(job, spec=replace(job.spec, ref=base.ref)), destination

    def _read(self, target: str, warn: Warn) -> tuple[StartingPoint, JobDefaults]:
        settings = self.control.settings
        start = StartingPoint(target, "HEAD", "")
        if os.path.isabs(target) and not _is_bare(Path(target)):
            if not os.path.isdir(target):
                raise BadInput("target", "there is no such folder", "Check the path")
            file, start, defaults = read_project(
                Path(target), settings.cache, warn, include_uncommitted=False
            )
            if start.path != Path(target):
                raise BadInput("target", "the folder has no committed file", "Commit it, or leave it out")
            if file is not None:
                return start, defaults
        return start, self._read_commit(start, warn)

    def _read_commit(self, start: StartingPoint, warn: Warn) -> JobDefaults:
        """Return the settings that a commit has for a folder, or else the detected ones."""
        files = files_of(local_tree(self.control.settings, start.repository, start.ref))
        folder = PurePath(start.directory)
        paths = (str(ancestor / FILE_NAME) for ancestor in (folder, *folder.parents))
        if path := next(filter(files.has, paths), None):
            return _parse_defaults(path, files.read(path), start.directory)
        detected = detect_defaults(files, start.directory, warn)
        return detected if self.group.usd else replace(detected, budget=DEFAULT_BUDGET)


def _split(target: str) -> tuple[str, str]:
    """Return a target's repository, and its folder in that. The checked-out branch may lack the folder."""
    path = Path(target)
    if not path.is_absolute() or _is_bare(path):
        return target, ""
    root = find_root(path)
    return str(root), "/".join(path.relative_to(root).parts)


def _own_defaults(start: StartingPoint) -> JobDefaults | None:
    """Return the settings that a working tree has for a folder; None if it has no valid ones."""
    with suppress(BadInput):
        return _defaults_for(start.path, Path(start.repository))
    return None


def _defaults_for(folder: Path, root: Path) -> JobDefaults | None:
    file, defaults = find_defaults(folder, root)
    return defaults.moved(file.parent, folder) if file else None


def _is_bare(folder: Path) -> bool:
    return (folder / "HEAD").is_file() and (folder / "objects").is_dir()


def _parse_defaults(path: str, content: bytes, directory: str) -> JobDefaults:
    """Return the settings that a file at `path` in a repository gives a job in `directory`."""
    with TemporaryDirectory() as root:
        file = Path(root, path)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content)
        try:
            return _defaults_for(Path(root, directory), Path(root)) or JobDefaults()
        except BadInput as error:
            raise BadInput(path, error.reason, error.remedy) from error


def _workspace_of(spec: JobSpec, group: str) -> str:
    """Return a workspace name that no other target shares.

    A workspace keeps its commands, so the name changes if they are corrected.
    """
    target = target_of(spec)
    settings = (spec.check, spec.prepare, spec.services, spec.hooks, spec.preflight, spec.pull_request)
    digest = ids.sha256(ascii((spec.owner, target, spec.until, settings)).encode())[:10]
    words = re.findall("[A-Za-z0-9]+", os.path.basename(target)[:40])
    return "-".join((group, *words, digest))


@dataclass(frozen=True, slots=True)
class TargetTrial:
    """The outcome of a dry run for one target."""

    state: str
    problems: int | None = None
    reason: str = ""


def try_target(settings: Settings, job: Preview) -> TargetTrial:
    """Run a target's check and its finder in the sandbox of this machine."""
    spec = job.spec
    try:
        outcome = None
        if spec.preflight and spec.check:
            outcome = check_commit(settings, CommandLog(), spec, spec.repository, job.commit)
            if outcome.failed_prerequisite is not None:
                return TargetTrial("unusable", reason=outcome.cause)
        listed = asyncio.run(survey(replace(spec, ref=job.commit), settings)).problems if spec.until else []
    except ConvoyError as error:
        return TargetTrial("unusable", reason=str(error))
    problems = len(listed) if spec.until else None
    if outcome is not None and not outcome.has_passed and not repairs_check(spec):
        return TargetTrial("red", problems, outcome.cause or f"exit status {outcome.exit_code}")
    return TargetTrial("clean" if problems == 0 else "ready", problems)
