"""Runs a job's `prepare` command, and reuses its result while its tools and inputs are unchanged."""

import asyncio
import json
import logging
import os
import time
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.parts.gate_records import CheckOutcome
from codeconvoy.schemas.text.excerpts import last_lines
from codeconvoy.schemas.text.exit_status import describe_kill
from codeconvoy.workers.checks.runs.causes import find_cause, shorten
from codeconvoy.workers.checks.runs.cores import Cores
from codeconvoy.workers.checks.runs.failed_installs import FailedInstalls
from codeconvoy.workers.checks.runs.install_outages import InstallOutages
from codeconvoy.workers.checks.runs.outcome import CommandOutcome, Prerequisite
from codeconvoy.workers.checks.runs.project_sandbox import ProjectSandbox, sandbox_for
from codeconvoy.workers.checks.runs.toolchain_builds import ToolchainBuilds
from codeconvoy.workers.checks.runs.trust import USERS_COMMAND, Trust
from codeconvoy.workers.ecosystems.failures import MIRROR_REMEDY
from codeconvoy.workers.ecosystems.mirrors import WebOrigin
from codeconvoy.workers.machine.run_program import NOT_STARTED_STATUSES
from codeconvoy.workers.prepared.build_caches import WarmStart
from codeconvoy.workers.prepared.cache import PreparedCache
from codeconvoy.workers.prepared.fresh_clone import FreshClone
from codeconvoy.workers.prepared.inputs import digest, name_differences, select_inputs, versions
from codeconvoy.workers.prepared.install_lock import install_lock
from codeconvoy.workers.prepared.prepared import INPUTS, Manifest, Prepared, measure, store_files
from codeconvoy.workers.prepared.writes import WriteFinder
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.sandbox.downloads import UPLOAD_REMEDY
from codeconvoy.workers.sandbox.forwarding import Forwarding
from codeconvoy.workers.sandbox.launcher.places import CHECKOUT, HOME
from codeconvoy.workers.sandbox.limits import FOR_PREPARE, PREPARED_MEGABYTES
from codeconvoy.workers.sandbox.policy import STRICT, SandboxPolicy
from codeconvoy.workers.sandbox.web_contacts import WebContacts
from codeconvoy.workers.snapshots.snapshots import SnapshotTree, read_base

_MEGABYTE = 1024**2
_EXCERPT_CHARS = 1000
_FIRST_RUN = "this worker has no result of it for these tools"
_FRESH_RUN = "a check from scratch installs again, as a fresh clone would"
_CONTROL_RUN = "a run without earlier downloads shows whether the package index is down"
_OTHER_EDITS = "its earlier result was made on other changes"

logger = logging.getLogger(__name__)


class PrepareFailed(AgentError):
    """A `prepare` has ended with an error."""

    def __init__(
        self, command: str, exit_code: int, output: str, may_be_outage: bool = False, remedy: str = ""
    ) -> None:
        self.command = command
        self.exit_code = exit_code
        self.output = output
        self.may_be_outage = may_be_outage
        self.is_lasting_outage = False
        self.contacts = WebContacts()
        self.refusals: tuple[str, ...] = ()
        """See `Manifest.refusals`."""
        self.refused_upload = ""
        """Names a request that was refused only for its method."""
        self.kill = ""
        """Names the signal that has ended the command, unless that was sent for its time limit."""
        self.remedy = remedy
        """Empty unless the worker knows the remedy without reading the output."""
        super().__init__(self.describe(repr(command)))

    @property
    def cause(self) -> str:
        silent = shorten(f"{self.command!r} has ended with status {self.exit_code}")
        return self.kill or find_cause(last_lines(self.output, _EXCERPT_CHARS)) or silent

    def describe(self, subject: str) -> str:
        """Return a sentence with the exit status and the last output, which calls the command `subject`."""
        return f"{subject} has ended with status {self.exit_code}: {last_lines(self.output, _EXCERPT_CHARS)}"


class PrepareCutShort(AgentError):
    """A `prepare` was stopped before its own time limit, and might still have passed."""

    def __init__(self, seconds: float) -> None:
        self.seconds = seconds
        super().__init__(f"prepare was stopped after {seconds:.0f} s")


class _RefusedUsersServers(Exception):
    """A run without the web was refused servers that the install of the user's commit uses."""

    def __init__(self, servers: frozenset[str]) -> None:
        self.servers = servers


def outcome_of_prepare(error: AgentError) -> CommandOutcome:
    """Return the outcome of a command whose `prepare` has failed.

    Raises:
        AgentError: the error itself, if the task is to be retried.
    """
    if error.retryable:
        raise error
    if isinstance(error, PrepareCutShort):
        stopped = CommandOutcome(CheckOutcome.TIMED_OUT, error.reason, cause=error.reason, exit_code=-1)
        # A large download is silent too, so this never counts as a hang.
        return replace(stopped, seconds=error.seconds, last_output_seconds=error.seconds)
    if not isinstance(error, PrepareFailed):
        return CommandOutcome.without(
            Prerequisite.PREPARE, error.reason, f"prepare failed: {shorten(error.reason)}"
        )
    outcome = CommandOutcome.without(Prerequisite.PREPARE, error.reason, f"prepare failed: {error.cause}")
    return replace(
        outcome,
        may_be_outage=error.may_be_outage,
        is_lasting_outage=error.is_lasting_outage,
        prepare_lacks_tool=error.exit_code in NOT_STARTED_STATUSES,
        remedy=error.remedy,
        excerpt=error.output,
    )


@dataclass(frozen=True, slots=True)
class _Run:
    command: str
    tree: SnapshotTree
    directory: str
    key: str
    inputs: dict[str, str]
    """The result of `select_inputs`."""
    log: CommandLog
    is_fresh: bool
    declared: Sequence[str] = ()
    """The job's `prepare_inputs`."""
    trust: Trust = USERS_COMMAND
    servers: frozenset[str] = frozenset()
    """The addresses from which it may download without the web, besides registries and mirrors."""
    knows_users_servers: bool = False

    @property
    def has_web(self) -> bool:
        return self.trust.grants_web(self.tree)

    @property
    def variables(self) -> dict[str, str]:
        """The environment variables that control Python's bytecode.

        The result is reused with other versions of the project's files, which Python distinguishes only by
        size and modification second. So imports must write no bytecode. Compiling all dependencies costs
        several times as much as importing some, so it pays only for the base's result, which many sandboxes
        share.
        """
        is_shared = not (self.is_fresh or self.tree.committed.changes)
        return {"PYTHONDONTWRITEBYTECODE": "1", **({"UV_COMPILE_BYTECODE": "1"} if is_shared else {})}

    @property
    def workspace(self) -> str:
        """The workspace whose changes the command runs on; empty if it runs on a base commit."""
        if self.tree.committed.changes:
            return self.tree.repositories.workspace
        return ""

    def may_use(self, result: Manifest) -> bool:
        """Return whether this run's tree has all edits of agents with which a cached result was made.

        An install script may run any file, so one agent's rejected edit could otherwise affect the others.
        """
        return result.workspace in ("", self.workspace) and versions(self.tree, result.edits) == result.edits


@dataclass(frozen=True, slots=True)
class _Pass:
    """The duration of a `prepare` run that has passed, the servers it may use, and its refused requests.

    They are stored in its `Manifest`.
    """

    seconds: float
    servers: frozenset[str]
    refusals: tuple[str, ...]


class Preparations:
    """Runs jobs' `prepare` commands in sandboxes, and caches the files that they install.

    The sandbox has no API keys. `Trust` decides whether a run gets the whole web, or may only download.
    """

    def __init__(
        self,
        cache: Path,
        policy: SandboxPolicy = STRICT,
        megabytes: int = PREPARED_MEGABYTES,
        outages: InstallOutages | None = None,
    ) -> None:
        """Keep up to `megabytes` of results in the worker's cache, which several processes may use."""
        self.outages = outages
        """None outside a fleet, where nothing waits for an outage."""
        self.policy = policy
        """A result only works in a sandbox with the policy under which it was made."""
        self._cache = PreparedCache(cache / "prepared", megabytes * _MEGABYTE)
        self.passes = cache / "passes"
        """The directory of `CommandPasses`."""
        self.failed_installs = FailedInstalls()
        self.toolchain_builds = ToolchainBuilds(self._cache, policy, self.failed_installs)
        self.cores = Cores(cache / "cores")
        self._locks = cache / "installing"

    async def get(
        self,
        command: str,
        tree: SnapshotTree,
        *,
        directory: str = "",
        log: CommandLog | None = None,
        inputs: Sequence[str] = (),
        fresh: bool = False,
        reuses_downloads: bool = True,
        trust: Trust = USERS_COMMAND,
    ) -> Prepared:
        """Return the files that a `prepare` command installs for a snapshot: from the cache, or by a run.

        Args:
            command: a line for /bin/sh.
            tree: the snapshot.
            directory: the folder that the command starts in.
            log: receives the whole output.
            inputs: the job's `prepare_inputs`.
            fresh: run the command in a new `FreshClone`, even if there is a result.
            reuses_downloads: begin with the downloads of an earlier run.
            trust: decides whether the command gets the web.

        Raises:
            PrepareFailed: the command has failed.
            AgentError: its result can't be stored.
            Unavailable: there is no sandbox here.
        """
        log = log or CommandLog()
        key = self.key(command, tree, directory)
        selected = await asyncio.to_thread(select_inputs, command, inputs, directory, tree)
        run = _Run(command, tree, directory, key, selected, log, fresh, inputs, trust)
        if fresh:
            return await self._install(run, reuses_downloads)
        if cached := await self._reuse(run):
            return cached
        if on_base := await asyncio.to_thread(_on_base, run):
            try:
                return await self._install_once(on_base, reuses_downloads)
            except PrepareFailed:
                log.note("[prepare has failed on the base commit, and is tried with the changes]")
        return await self._install_once(run, reuses_downloads)

    async def _reuse(self, run: _Run) -> Prepared | None:
        if cached := await asyncio.to_thread(self._find, run):
            run.log.note("[prepare is reused: none of its inputs has changed]")
        return cached

    async def _install_once(self, run: _Run, reuses_downloads: bool) -> Prepared:
        """Install, unless another run makes the same result. Checks of different edits don't wait."""
        name = digest(run.key, run.inputs, run.workspace, versions(run.tree, run.tree.edited))
        async with install_lock(self._locks / name, run.log):
            return await self._reuse(run) or await self._install(run, reuses_downloads)

    async def _install(self, run: _Run, reuses_downloads: bool) -> Prepared:
        explanation = _FRESH_RUN if run.is_fresh else await asyncio.to_thread(self._explain, run)
        await run.log.announce_prepare(explanation if reuses_downloads else _CONTROL_RUN)
        older = None
        if reuses_downloads:
            older = await asyncio.to_thread(self._cache.find, run.key, run.may_use)
        run = replace(run, log=CommandLog(run.log.write))
        run = replace(run, servers=await asyncio.to_thread(self._recall_servers, run))
        try:
            prepared = await self._make(run, older)
        except _RefusedUsersServers as refused:
            run.log.note("[prepare runs again, with the hosts that it uses without the changes]")
            run = replace(run, servers=run.servers | refused.servers, knows_users_servers=True)
            prepared = await self._make(run, older)
        if self.outages is not None and older is None:  # downloads can hide an outage
            self.outages.note_pass(run.command, run.tree)
        # Removing thousands of files takes seconds, for which no check has to wait.
        asyncio.get_running_loop().run_in_executor(None, self._remove_replaced, run.key, prepared)
        return prepared

    def _recall_servers(self, run: _Run) -> frozenset[str]:
        """Return the servers of the base's result, and those that jobs with the web have used for the edits.

        Each result passes them on, since a run that reuses downloads does not ask for them again.
        """
        of_base = self._cache.find(run.key, lambda result: bool(result.servers) and result.is_of_commit)
        of_edits = self._cache.find(
            run.key, lambda result: bool(result.servers) and not result.is_of_commit and run.may_use(result)
        )
        results = filter(None, (of_base, of_edits))
        return frozenset(server for result in results for server in result.manifest.servers)

    async def _find_users_servers(self, run: _Run) -> frozenset[str]:
        """Return the servers that the command uses on the user's commit. It may not have run there yet."""
        on_commit = await asyncio.to_thread(_on_users_commit, run)
        try:
            prepared = await self._install_once(on_commit, reuses_downloads=True)
        except PrepareFailed as failed:  # the edits may repair it
            return frozenset(failed.contacts.asked)
        return frozenset(prepared.manifest.servers)

    def _remove_replaced(self, key: str, new: Prepared) -> None:
        try:
            self._cache.remove(key, partial(_is_replaced_by, new.manifest))
        except OSError as error:  # the cache removes them when it needs room
            logger.warning("earlier results of prepare were not removed: %s", error)

    def estimate(self, command: str, tree: SnapshotTree, directory: str, inputs: Sequence[str]) -> float:
        """Return how many seconds `prepare` will take on a tree, by its latest run. This blocks.

        The result is 0 if a cached result can be reused.
        """
        key = self.key(command, tree, directory)
        selected = select_inputs(command, inputs, directory, tree)
        if self._find(_Run(command, tree, directory, key, selected, CommandLog(), is_fresh=False)):
            return 0.0
        return self.latest_seconds(command, tree, directory)

    def has_result(self, command: str, tree: SnapshotTree, directory: str, inputs: Sequence[str]) -> bool:
        """Return whether the cache has a result of `prepare` for a tree's input files. This blocks."""
        wanted = digest(select_inputs(command, inputs, directory, tree))
        key = self.key(command, tree, directory)
        return self._cache.find(key, lambda result: result.inputs == wanted) is not None

    def may_need_web(self, command: str, tree: SnapshotTree, directory: str, inputs: Sequence[str]) -> bool:
        """Return whether a `prepare` command might fail if it could only download. This blocks.

        That is so if it has used servers other than registries and mirrors, and has never passed without the
        web on these inputs.
        """
        wanted = digest(select_inputs(command, inputs, directory, tree))
        key = self.key(command, tree, directory)
        is_mirror = self.policy.toolchains.web.is_mirror

        def uses_others(result: Manifest) -> bool:
            return not all(is_mirror(WebOrigin.of(f"https://{server}")) for server in result.servers)

        if self._cache.find(key, lambda result: result.inputs == wanted and result.was_confined):
            return False
        return self._cache.find(key, uses_others) is not None

    def latest_seconds(self, command: str, tree: SnapshotTree, directory: str) -> float:
        """Return the seconds of a command's latest run; 0 if there is none. This blocks."""
        latest = self._cache.find(self.key(command, tree, directory), lambda result: result.build is None)
        if latest:
            return latest.manifest.seconds
        return 0.0

    async def warm_start(
        self, command: str, tree: SnapshotTree, prepared: Prepared | None, *, directory: str = ""
    ) -> WarmStart:
        """Return the build caches, left by earlier runs, with which a command on a snapshot can start.

        `command` is the job's `prepare`, and `prepared` is its result, if there is one.
        """
        return await WarmStart.find(self._cache, self.key(command, tree, directory), tree, prepared)

    def key(self, command: str, tree: SnapshotTree, directory: str) -> str:
        """Return the cache key of a `prepare` command: a hash of it, its repository and the tools."""
        return digest(
            command,
            directory,
            tree.repositories.source.repo.path,
            self.policy.for_project(tree.clone).toolchains.fingerprint(),
            self.policy.unsandboxed,
            [str(mirror) for mirror in self.policy.toolchains.web.mirrors],
        )

    def _find(self, run: _Run) -> Prepared | None:
        inputs = digest(run.inputs)

        def fits(result: Manifest) -> bool:
            if result.refusals and run.has_web:  # it may lack an optional download
                return False
            return result.clone is None and result.inputs == inputs and run.may_use(result)

        return self._cache.find(run.key, fits)

    def _explain(self, run: _Run) -> str:
        """Return why no result can be reused."""
        latest = self._cache.find(run.key, lambda result: result.clone is None and run.may_use(result))
        latest = latest or self._cache.find(run.key, lambda result: result.clone is None)
        if latest is None:
            return _FIRST_RUN
        paths = name_differences(json.loads((latest.directory / INPUTS).read_text()), run.inputs)
        if paths:
            return f"it depends on {paths}, which changed"
        return _OTHER_EDITS

    async def _make(self, run: _Run, older: Prepared | None) -> Prepared:
        """Run the command on a fresh checkout, with the downloads of an earlier run."""
        tree = run.tree
        limits = replace(FOR_PREPARE, disk_bytes=FOR_PREPARE.disk_bytes + tree.size)
        async with sandbox_for(tree, self.policy, limits, run.log) as project:
            sandbox = project.sandbox
            clone = FreshClone.new() if run.is_fresh else FreshClone(sandbox.checkout_path, time.time_ns())
            sandbox.checkout_path = clone.path
            await sandbox.in_thread(partial(tree.write, cloned_ns=clone.made_ns), sandbox.checkout)
            if older is not None:
                await older.install_downloads(sandbox)
            finder = await sandbox.in_thread(WriteFinder, sandbox.checkout, tree)
            passed = await self._execute(run, project)
            await sandbox.in_thread(sandbox.remove_shared_files)
            try:
                return await sandbox.in_thread(self._store, run, sandbox.root, finder, older, passed, clone)
            except OSError as error:
                raise AgentError(
                    f"the result of {run.command!r} can't be stored: {error.strerror}"
                ) from error

    async def _execute(self, run: _Run, project: ProjectSandbox) -> _Pass:
        forwarding = Forwarding(project.sandbox)
        try:
            if run.has_web or not project.sandbox.is_isolated:
                variables = await forwarding.to_internet(self.policy.refused)
            else:
                users_files = partial(run.trust.list_users_files, run.tree)
                variables = await forwarding.to_downloads(run.servers, users_files)
            outcome = await project.run(run.command, {**run.variables, **variables}, directory=run.directory)
        finally:
            await forwarding.close()
        contacts = forwarding.contacts or WebContacts()
        if contacts.refused and not (run.knows_users_servers or run.trust.is_command_new):
            servers = await self._find_users_servers(run) - run.servers
            if servers & contacts.refused:
                raise _RefusedUsersServers(servers)
        refusals = tuple(map(str, forwarding.failures)) if contacts.refused else ()
        if self.outages is not None:
            await self.outages.note_contacts(run.command, contacts, has_passed=outcome.has_passed)
        if outcome.has_passed:
            for refusal in refusals:
                run.log.note(f"codeconvoy: {refusal}")
            servers = run.servers | contacts.asked if run.has_web else run.servers
            return _Pass(outcome.seconds, servers, refusals)
        notes = [f"codeconvoy: {note}" for note in (*self.policy.toolchains.problems, *forwarding.failures)]
        for note in notes:
            run.log.note(note)
        output = "\n".join((outcome.output, *notes))
        may_be_outage = forwarding.was_used and not outcome.timed_out
        remedy = MIRROR_REMEDY if forwarding.has_refused_host else ""
        failed = PrepareFailed(run.command, outcome.exit_code, output, may_be_outage, remedy)
        failed.kill = "" if outcome.timed_out else describe_kill(outcome.exit_code)
        failed.contacts = contacts
        failed.refusals = refusals
        uploads = (cause for cause, remedy in forwarding.failures if remedy == UPLOAD_REMEDY)
        failed.refused_upload = next(uploads, "")
        raise failed

    def _store(
        self,
        run: _Run,
        root: Path,
        finder: WriteFinder,
        older: Prepared | None,
        passed: _Pass,
        clone: FreshClone,
    ) -> Prepared:
        changed, written = finder.finish()
        paths = [
            *(f"{CHECKOUT}/{path}" for path in written),
            *(f"{HOME}/{name}" for name in os.listdir(root / HOME)),
        ]
        sizes = {path: measure(root / path) for path in paths}
        if (size := sum(sizes.values())) > self._cache.max_bytes:
            raise AgentError(
                f"{run.command!r} has written {size // _MEGABYTE} MB, more than the cache holds. "
                "Raise CONVOY_PREPARED_MEGABYTES"
            )

        def write(directory: Path) -> None:
            store_files(root, sizes, directory, older, finder.begun_ns)
            (directory / INPUTS).write_text(json.dumps(run.inputs))

        fresh_clone = clone if run.is_fresh else None
        manifest = Manifest(
            digest(run.inputs),
            changed,
            size,
            has_generated_files=any(os.path.basename(path) != "Cargo.lock" for path in written),
            workspace=run.workspace,
            edits=versions(run.tree, run.tree.edited),
            seconds=passed.seconds,
            clone=fresh_clone,
            servers=tuple(sorted(passed.servers)),
            refusals=passed.refusals,
            was_confined=not run.has_web,
        )
        return self._cache.add(run.key, manifest, write)


def _on_base(run: _Run) -> _Run | None:
    """Return the same run on the base commit, if the tree differs from that only outside its inputs.

    That result serves every agent, check and later job, whereas one that is made on changes serves only them.
    """
    changes = run.tree.committed.changes
    if not changes or any(path in run.inputs for path in changes):
        return None
    base = read_base(run.tree.repositories)
    if select_inputs(run.command, run.declared, run.directory, base) != run.inputs:  # one was deleted
        return None
    return replace(run, tree=base)


def _on_users_commit(run: _Run) -> _Run:
    """Return the same run without any work of agents."""
    tree = run.trust.read_users_tree(run.tree)
    inputs = select_inputs(run.command, run.declared, run.directory, tree)
    return _Run(run.command, tree, run.directory, run.key, inputs, run.log, is_fresh=False)


def _is_replaced_by(new: Manifest, old: Manifest) -> bool:
    """Return whether a new result supersedes an old one. It does not if more trees may use the old one."""
    if (old.clone is None, old.workspace, bool(old.edits)) != (
        new.clone is None,
        new.workspace,
        bool(new.edits),
    ):
        return False
    # Of a run from scratch only the downloads are of use, whatever its inputs were.
    return old.inputs == new.inputs or new.clone is not None
