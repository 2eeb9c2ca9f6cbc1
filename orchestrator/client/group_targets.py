"""Makes a job for each target of a group: a clone, a folder in one, or a URL.

With pull requests, a job starts from the base branch on the forge, which also has its settings. A clone gains
only the objects of that branch.
"""

import asyncio
import dataclasses
import os
import re
from collections.abc import Collection, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path, PurePath
from tempfile import TemporaryDirectory
from typing import NamedTuple

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.project.commit_check import check_commit
from codeconvoy.orchestrator.actions.project.detection import (
    choose_agent,
    detect_defaults,
    files_of,
    request_setup,
)
from codeconvoy.orchestrator.actions.project.hooks import detect_hooks
from codeconvoy.orchestrator.actions.project.job_of_goals import StartingPoint, Warn, read_project
from codeconvoy.orchestrator.actions.project.local_commands import local_tree
from codeconvoy.orchestrator.actions.project.overrides import with_uncommitted_settings
from codeconvoy.orchestrator.actions.project.survey import survey
from codeconvoy.orchestrator.actions.project.uncommitted import start_folder
from codeconvoy.orchestrator.actions.submit import Preview
from codeconvoy.orchestrator.client.control import JobControl
from codeconvoy.orchestrator.client.options import make_job_at, pull_request_of
from codeconvoy.orchestrator.client.target_identity import identify, identities_of
from codeconvoy.orchestrator.fleet.connection import roles_of
from codeconvoy.orchestrator.fleet.settings import Settings, find_root
from codeconvoy.schemas import ids
from codeconvoy.schemas.default_budget import DEFAULT_USD
from codeconvoy.schemas.errors import BadInput, ConvoyError, Unreachable
from codeconvoy.schemas.group.record import target_of
from codeconvoy.schemas.job.campaign_finder import repairs_check
from codeconvoy.schemas.job_spec import GroupSpec, JobSpec, PullRequestSpec
from codeconvoy.schemas.options.table import JobOptions
from codeconvoy.schemas.parts.attachments import Attachment
from codeconvoy.schemas.parts.project_setup import SetupRequest
from codeconvoy.workers.ecosystems.catalog import lock_files_above
from codeconvoy.workers.forge.base_branch import fetch_base
from codeconvoy.workers.forge.servers import open_servers
from codeconvoy.workers.forge.user_directory import working_in
from codeconvoy.workers.git.remote.push import check_push
from codeconvoy.workers.git.source import open_source
from codeconvoy.workers.git.transport.listings import sharing_listings
from codeconvoy.workers.project_settings.defaults import FILE_NAME, JobDefaults, find_defaults
from codeconvoy.workers.sandbox.command_log import CommandLog

_READ_AT_ONCE = 4
type _Planned = Preview | Unreachable | str
"""A target's job, or why it has none."""


class _TargetSettings(NamedTuple):
    defaults: JobDefaults
    setup: SetupRequest | None = None


@dataclass(frozen=True)
class TargetPlanner:
    """Plans a job for each target of `convoy run --each`. The options override each convoy.toml."""

    control: JobControl
    group: GroupSpec
    goal: str
    options: JobOptions
    is_dry_run: bool = False
    known: Collection[JobSpec] = ()
    """A job of each target that the group has already. Such a target keeps its first clone or URL."""
    readings: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """The result of `list_targets`. The reason why a target is unusable begins with its sentence."""
    may_set_up: bool = False
    """An agent may write the settings of a target that has none."""
    attachments: tuple[Attachment, ...] = ()
    """The files for the agents of all targets."""
    position: int = 0
    """The position of the goal among several, which decides its agent."""

    def plan(self, targets: Collection[str]) -> tuple[dict[str, Preview], dict[str, str]]:
        """Return two mappings by target: the planned jobs, and why the other targets have none."""
        jobs = {}
        problems = {}
        first_at: dict[str, str] = {}
        for target, planned in self._try_all(targets).items():
            if isinstance(planned, str | Unreachable):
                reason = ". ".join(filter(None, (self.readings.get(target), str(planned))))
                problems[target_of(JobSpec(repository=target))] = reason
            elif (first := first_at.setdefault(planned.spec.target, target)) != target:
                self.control.on_note(f"Note: skipping {target}, which is the same target as {first}")
            else:
                jobs[target_of(planned.spec)] = planned
        return jobs, problems

    def _try_all(self, targets: Collection[str]) -> dict[str, _Planned]:
        """Plan each target. The calling thread waits for git hosts, since Ctrl-C can't end the others."""
        git_wait = self.control.git_wait()
        plans: dict[str, _Planned] = {}
        while True:
            with ThreadPoolExecutor(_READ_AT_ONCE) as pool:
                plans.update(zip(targets, pool.map(self._try_as_known, targets), strict=True))
            if self.is_dry_run:
                return plans
            targets = [
                target
                for target, planned in plans.items()
                if isinstance(planned, Unreachable) and git_wait.should_retry(_split(target)[0], planned)
            ]
            if not targets:
                return plans
            git_wait.pause()

    @working_in(None, is_own_machine=True)  # a thread of a pool lacks the context of the command
    def _try_as_known(self, target: str) -> _Planned:
        planned = self._try(target)
        if isinstance(planned, str | Unreachable) or target in map(_spelling_of, self.known):
            return planned
        if (first := self._known_spellings.get(planned.spec.target)) is None:
            return planned
        if isinstance(planned := self._try(first), str | Unreachable):
            return f"the group has it already, as {first}. {planned}"
        self.control.on_note(f"Note: the group has {target} already, as {first}")
        return planned

    @cached_property
    def _known_spellings(self) -> dict[str, str]:
        wanted = pull_request_of(None, self.options)
        cache = self.control.settings.cache
        return {
            identity: _spelling_of(spec)
            for spec in self.known
            for identity in identities_of(spec, wanted, cache)
        }

    @sharing_listings()
    def _try(self, target: str) -> _Planned:
        def warn(note: str) -> None:
            self.control.on_note(f"{target}: {note}")

        try:
            if (wanted := pull_request_of(None, self.options)) is None:
                job = self._preview(*self._read(target, warn), None)
            else:
                job = self._plan_on_forge(target, wanted, warn)
            if self.is_dry_run:  # otherwise the git worker does it, as the job's first step
                asyncio.run(self._check_rights(job))
        except Unreachable as outage:
            return outage
        except (ConvoyError, OSError) as error:
            return str(error)
        return job

    async def _check_rights(self, job: Preview) -> None:
        """Raise if the job could not push its branch, or open its pull request."""
        spec = job.spec
        if spec.pull_request is None and os.path.isabs(spec.repository):
            return
        source = open_source(spec.repository, job.commit, self.control.settings.cache)
        branch = spec.branch or f"convoy/{spec.workspace}"
        has_token = False
        try:
            if wanted := spec.pull_request:
                async with open_servers(source, spec.ref, wanted, os.environ, follows_user=True) as servers:
                    has_token = servers.forge is not None
                    await servers.check_rights(branch)
                    if self.control.starts_workers:
                        await servers.check_merging(self.control.settings.own_identity)
            check_push(source, branch)
        except BadInput as error:
            if has_token or self.control.starts_workers:
                raise
            self.control.on_note(f"Note: the rights of the fleet's git worker can't be checked here: {error}")

    @cached_property
    def _default_agent(self) -> str:
        return choose_agent(self.control.settings, roles_of(self.control.settings), self.control.on_note)

    def _preview(
        self, start: StartingPoint, found: _TargetSettings, wanted: PullRequestSpec | None
    ) -> Preview:
        defaults, setup = found
        if not (defaults.agents or self.options.get("agent")):
            defaults = replace(defaults, agent=self._default_agent)
        spec = replace(
            make_job_at(start, defaults, self.goal, self.options, self.position),
            pull_request=wanted,
            setup=setup,
            attachments=self.attachments,
        )
        if not (spec.check or setup) and self.options.get("check") is None and not (wanted and wanted.ci):
            remedy = f"Add --agent-setup or a {FILE_NAME}, or give --check; '' checks nothing"
            if self.may_set_up:
                remedy = f"Commit one in its {FILE_NAME}; `convoy init --force --agent-setup` finds one"
            raise BadInput("check", "none was found", remedy)
        spec = replace(spec, group=self.group, workspace=_workspace_of(spec, self.group.name))
        settings = self.control.settings
        if wanted is None:
            spec = with_uncommitted_settings(spec, settings.cache)
        spec = replace(spec, target=identify(spec, wanted, settings.cache))
        if spec.directory:
            files = files_of(local_tree(settings, start.repository, start.ref))
            spec = replace(spec, lock_files=lock_files_above(files, spec.directory))
        return self.control.preview(spec, is_dry_run=self.is_dry_run)

    def _plan_on_forge(self, target: str, wanted: PullRequestSpec, warn: Warn) -> Preview:
        repository, folder = _split(target)
        source = open_source(repository, "HEAD", self.control.settings.cache)
        base = fetch_base(source, wanted, os.environ, follows_user=True)
        if start_folder(base.source, PurePath(folder)) != folder:
            reason = f"{base.wanted.base} of {base.url} has no such folder"
            raise BadInput("target", reason, "Check the path, or push the folder")
        start = StartingPoint(repository, base.source.commit, folder)
        found = self._read_commit(start, warn)
        if os.path.isabs(target) and _own_defaults(start) not in (None, found.defaults):
            warn(f"Note: the clone's {FILE_NAME} is ignored. The remote's {base.wanted.base} counts")
        job = self._preview(start, found, base.wanted)
        return dataclasses.replace(job, spec=replace(job.spec, ref=base.ref))

    def _read(self, target: str, warn: Warn) -> tuple[StartingPoint, _TargetSettings]:
        settings = self.control.settings
        start = StartingPoint(target, "HEAD", "")
        if os.path.isabs(target) and not _is_bare(Path(target)):
            if not os.path.isdir(target):
                raise BadInput("target", "there is no such folder", "Check the path")
            file, start, defaults = read_project(Path(target), settings.cache, warn)
            if start.path != Path(target):
                raise BadInput("target", "the folder has no committed file", "Commit it, or leave it out")
            if file is not None:
                return start, _TargetSettings(defaults)
        return start, self._read_commit(start, warn)

    def _read_commit(self, start: StartingPoint, warn: Warn) -> _TargetSettings:
        """Return the settings that a commit has for a folder, or else the detected ones."""
        files = files_of(local_tree(self.control.settings, start.repository, start.ref))
        folder = PurePath(start.directory)
        paths = (str(ancestor / FILE_NAME) for ancestor in (folder, *folder.parents))
        if path := next(filter(files.has, paths), None):
            return _TargetSettings(_parse_defaults(path, files.read(path), start.directory))
        budget = None if self.group.usd else DEFAULT_USD
        if self.may_set_up:
            defaults = JobDefaults(budget=budget, hooks=detect_hooks(files))
            return _TargetSettings(defaults, request_setup(files, start.directory))
        return _TargetSettings(replace(detect_defaults(files, start.directory, warn), budget=budget))


def _spelling_of(spec: JobSpec) -> str:
    return f"{spec.repository}/{spec.directory}" if spec.directory else spec.repository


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


@working_in(None, is_own_machine=True)  # a thread of a pool lacks the context of the command
def try_target(settings: Settings, job: Preview) -> TargetTrial:
    """Run a target's check and its finder in the sandbox of this machine."""
    spec = job.spec
    if spec.setup:
        return TargetTrial("setup")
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
