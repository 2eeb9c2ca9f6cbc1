"""Runs tests and checks on fresh copies of snapshots, with the dependencies that their job installs."""

import asyncio
import math
import os
import re
import secrets
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, nullcontext, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, NamedTuple, Self

import msgspec

from codeconvoy.schemas.errors import AgentError, NoSandbox, Outage, ServiceFailed
from codeconvoy.schemas.parts.gate_records import MAX_CHECK_SECONDS, CheckOutcome
from codeconvoy.schemas.parts.named_checks import can_split
from codeconvoy.schemas.proposals import CommandRun
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.schemas.text.exit_status import describe_status
from codeconvoy.workers.checkouts.overlay import fill_sandbox
from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.pieces import Pieces
from codeconvoy.workers.checks.runs.causes import shorten
from codeconvoy.workers.checks.runs.check_writes import find_writes, mark_time
from codeconvoy.workers.checks.runs.junit import JunitReport
from codeconvoy.workers.checks.runs.outcome import CommandOutcome, Provenance
from codeconvoy.workers.checks.runs.passes import CommandPasses, Reuse
from codeconvoy.workers.checks.runs.preparation import (
    Preparations,
    PrepareCutShort,
    PrepareFailed,
    outcome_of_prepare,
)
from codeconvoy.workers.checks.runs.project_sandbox import ProjectSandbox, sandbox_for
from codeconvoy.workers.checks.runs.reported_tests import overrule, run_tests
from codeconvoy.workers.checks.runs.running import RunningCommands
from codeconvoy.workers.checks.runs.shards import WHOLE, Shard, join_shards, measure_run
from codeconvoy.workers.checks.runs.timings import CommandTimes
from codeconvoy.workers.checks.runs.toolchain_builds import TOOLCHAIN_BUILDS
from codeconvoy.workers.checks.runs.trust import USERS_COMMAND, Trust
from codeconvoy.workers.checks.spread import CheckCommand, Spread
from codeconvoy.workers.ecosystems.project import report_from
from codeconvoy.workers.failure_owner import FailureVerdict, judge_download
from codeconvoy.workers.prepared.build_caches import WarmStart
from codeconvoy.workers.prepared.fresh_clone import FreshClone
from codeconvoy.workers.prepared.inputs import digest
from codeconvoy.workers.prepared.prepared import Prepared
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.sandbox.limits import FOR_CHECKOUTS, Limits
from codeconvoy.workers.sandbox.sandbox import Sandbox, Stdio
from codeconvoy.workers.sandbox.toolchains.shared_files import SharedFile, place_files
from codeconvoy.workers.snapshots.snapshots import SnapshotTree

_PATHS_SHOWN = 3
_NO_TESTS_IN_SHARDS = "none of its shards has reported a test"
_ALL_ARGUMENTS = re.compile(r"\$\{?[@*]")


class SharedPrepare:
    """Runs `prepare` once for all commands of one check. The output goes to the first one's log."""

    def __init__(self) -> None:
        self.id = secrets.token_hex(8)
        self._lock = asyncio.Lock()
        self._result: Prepared | AgentError | Outage | None = None

    @property
    def name(self) -> str:
        """The name of the cache directory with the files that `prepare` installed; empty if there is none."""
        return _name_of(self._result) if isinstance(self._result, Prepared) else ""

    async def get(self, commands: SnapshotCommands, tree: SnapshotTree) -> Prepared | None:
        """Run `prepare` at the first call, and give its result, or raise its error, at every later call."""
        async with self._lock:
            if self._result is None:
                try:
                    self._result = await commands.prepare(tree)
                except (AgentError, Outage) as error:
                    self._result = error
        if isinstance(self._result, AgentError | Outage):
            raise self._result
        return self._result


class CheckPart(NamedTuple):
    """Identifies a command as one of a check's commands, so that its passes are stored and may be reused."""

    name: str
    """The name of the command; empty if it is the whole check."""
    reuse: Reuse
    prepare: SharedPrepare
    turn: AbstractAsyncContextManager[object] = nullcontext()
    """Limits the commands of the check that wait for a core at once."""


@dataclass(frozen=True, slots=True)
class SnapshotCommands:
    """Runs a job's `prepare`, and then its checks and tests, each on a fresh copy of a snapshot.

    Each check or test gets a sandbox of its own, without a network.
    """

    preparations: Preparations
    setup: CheckSetup = field(default_factory=CheckSetup)
    log: CommandLog = field(default_factory=CommandLog)
    """Receives the whole output of `prepare` and the commands."""
    watching: Callable[[Sandbox], AbstractAsyncContextManager[object]] = nullcontext
    """Surrounds each command, to see what it writes."""
    job_id: str = ""
    is_fresh: bool = False
    """Commands run as in a fresh clone: `prepare` runs again, and nothing is reused but downloads."""
    running: RunningCommands = field(default_factory=RunningCommands)
    max_core_wait: float = math.inf
    """The seconds after which a command starts although no core is free."""
    prepare_seconds: float | None = None
    """The seconds after which `prepare` is cut short, which ends the run like the command's time limit."""
    report_delay: Callable[[str], Awaitable[None]] | None = None
    """Reports why a command starts late, if nobody sees `running`."""
    reuses_downloads: bool = True
    trust: Trust = USERS_COMMAND
    warn: Callable[[str], None] = lambda warning: None
    """Receives the requests that `prepare` was refused. They are in the log, too."""
    spread: Spread | None = None
    """None: each command of the check runs whole, on this machine."""

    def with_setup(self, **changes: Any) -> Self:
        return replace(self, setup=replace(self.setup, **changes))

    async def prepare(self, tree: SnapshotTree) -> Prepared | None:
        """Run `prepare` on a snapshot, unless its result can be reused. Return None if there is no `prepare`.

        Raises:
            AgentError: the command has failed.
            Outage: it has used the network, and fails without any change too or finds a server down.
        """
        began = asyncio.get_running_loop().time()
        try:
            return await self._prepare(tree)
        except PrepareFailed as failed:
            outages = self.preparations.outages
            is_in_doubt = failed.may_be_outage and not failed.remedy
            if not (outages and is_in_doubt):
                raise
            if self.trust.is_command_new:  # then only a failing server is a sign of an outage
                sign = outages.find_down_server(failed.command, failed.contacts, began)
                may_repeat = False
            else:
                sign, may_repeat = await outages.examine_install(
                    self, failed.command, tree, failed.contacts, began
                )
            verdict = judge_download(sign, may_repeat=may_repeat)
            if verdict is FailureVerdict.REPEAT:
                return await self._prepare(tree)
            if sign and verdict is FailureVerdict.WAIT:
                reason = f"prepare {sign.description}: {failed.cause}"
                raise Outage(
                    "package index", reason, "It is retried, since the index may be down"
                ) from failed
            failed.is_lasting_outage = verdict is FailureVerdict.LASTING_OUTAGE
            raise

    def without_downloads(self) -> Self:
        """Return a copy whose `prepare` runs from scratch and downloads everything again.

        Such a run shows whether the package index is down.
        """
        return replace(self, is_fresh=True, reuses_downloads=False)

    async def check_index(self, tree: SnapshotTree) -> None:
        """Run `prepare` without earlier downloads, and raise `Outage` if the package index is down."""
        with suppress(AgentError):
            await self.without_downloads().prepare(tree)

    async def fails_online(self, tree: SnapshotTree) -> bool:
        self.log.note("[prepare runs again, on the base commit]")
        try:
            await self.without_downloads()._prepare(tree)
        except PrepareFailed as failed:
            return failed.may_be_outage
        except PrepareCutShort:  # all downloads may take longer than the caller has planned for
            return False
        return False

    async def find_needed_upload(self, tree: SnapshotTree) -> str:
        """Return a request, such as a POST, that `prepare` needs and would be refused with an agent's edits.

        With such edits `prepare` may only download. The proxy can't read the requests of a run that has the
        whole web, so `prepare` runs again under that restriction. Return "" if no such request makes it fail.
        """
        setup = self.setup
        runs_with_edits = setup.fresh_check or not setup.prepare_inputs
        # Without a job, as in `convoy init`, nobody knows yet whether agents will have the web.
        if not (self.job_id and setup.prepare and runs_with_edits) or self.trust.has_internet:
            return ""
        install = (setup.prepare, tree, setup.directory, setup.prepare_inputs)
        if not await asyncio.to_thread(self.preparations.may_need_web, *install):
            return ""
        self.log.note("[prepare runs again, and may only download, as with an agent's edit]")
        try:
            await replace(self, is_fresh=True, trust=Trust(is_command_new=True))._prepare(tree)
        except PrepareFailed as failed:
            return failed.refused_upload
        return ""

    async def has_installed(self, tree: SnapshotTree) -> bool:
        setup = self.setup
        has_result = self.preparations.has_result
        return await asyncio.to_thread(has_result, setup.prepare, tree, setup.directory, setup.prepare_inputs)

    async def _prepare(self, tree: SnapshotTree) -> Prepared | None:
        setup = self.setup
        if not setup.prepare:
            return None
        limit = asyncio.timeout(self.prepare_seconds)
        try:
            async with self.running.showing("prepare"), limit:
                prepared = await self.preparations.get(
                    setup.prepare,
                    tree,
                    directory=setup.directory,
                    log=self.log,
                    inputs=setup.prepare_inputs,
                    fresh=self.is_fresh,
                    reuses_downloads=self.reuses_downloads,
                    trust=self.trust,
                )
        except PrepareFailed as failed:
            self._report_refusals(failed.refusals)
            raise
        except TimeoutError:
            if self.prepare_seconds is not None and limit.expired():
                raise PrepareCutShort(self.prepare_seconds) from None
            raise
        self._report_refusals(prepared.manifest.refusals)
        return prepared

    def _report_refusals(self, refusals: Sequence[str]) -> None:
        for refusal in refusals:
            self.warn(f"in prepare, {refusal}")

    async def estimate_prepare(self, tree: SnapshotTree) -> float:
        """Return the seconds that `prepare` took in its latest run; 0 if it need not run on this tree."""
        setup = self.setup
        if not setup.prepare:
            return 0.0
        estimate = self.preparations.estimate
        return await asyncio.to_thread(estimate, setup.prepare, tree, setup.directory, setup.prepare_inputs)

    async def run(
        self,
        command: str,
        tree: SnapshotTree,
        seconds: float,
        *,
        tests: bool = False,
        stdio: Stdio | None = None,
        arguments: Sequence[str] = (),
        part: CheckPart | None = None,
    ) -> CommandOutcome:
        """Run a line of /bin/sh on a prepared snapshot, beside the services, and read the test report.

        Args:
            seconds: the time limit of the command, without `prepare` and the wait for a core.
            tests: the command fails unless unittest or pytest report a test that has passed.
            stdio: connects the command to the user of `convoy shell`.
            arguments: the command's `"$@"`. They are appended if it does not use them.
            part: see `run_check`.

        Raises:
            AgentError: `prepare` could not run now, and the task may be retried.
        """
        name = part.name if part else ""
        files = _describe_files(tree)
        result = "was interrupted"
        ending = "was interrupted"
        with self.log.section(
            lambda: CommandRun(name=name, files=files, result=result, ending=ending)
        ) as log:
            commands = replace(self, log=log)
            try:
                if part:
                    outcome = await commands._check(command, tree, seconds, part)
                else:
                    prepared = await commands.prepare(tree)
                    async with nullcontext() if stdio else self._on_core(command):
                        outcome = await commands._run(
                            command, tree, prepared, seconds, tests, stdio, arguments
                        )
            except AgentError as error:
                outcome = outcome_of_prepare(error)
            except (NoSandbox, ServiceFailed) as error:
                outcome = CommandOutcome.unavailable(error)
            result = _describe_result(outcome)
            ending = _describe_ending(outcome)
            return outcome

    def for_self_test(self) -> SnapshotCommands:
        """Return a copy with which a worker can later test itself, after the job may have ended.

        The copy has no job, no callbacks and a log of its own, and runs only on this machine.
        """
        return SnapshotCommands(
            self.preparations, self.setup, CommandLog(), is_fresh=self.is_fresh, trust=self.trust
        )

    def passes_of(self, command: str, name: str, tree: SnapshotTree) -> CommandPasses:
        """Return the on-disk store of a check command's passes and durations for a tree. This blocks."""
        setup = self.setup
        machine = self.preparations.key(setup.prepare, tree, setup.directory)
        key = digest(machine, command, bool(name), setup.check_report, msgspec.to_builtins(setup.services))
        return CommandPasses(self.preparations.passes, key, tree, self.job_id)

    async def _check(
        self, command: str, tree: SnapshotTree, seconds: float, part: CheckPart
    ) -> CommandOutcome:
        """Run a command of the check, unless an earlier pass may replace the run."""
        passes = await asyncio.to_thread(self.passes_of, command, part.name, tree)
        if part.reuse is not Reuse.NONE:
            installed = None if self.is_fresh else _name_of(await part.prepare.get(self, tree))
            if passed := await asyncio.to_thread(passes.recall, installed, part.reuse):
                which = "of this job, without caches," if passed.provenance.is_fresh else "of the last hour"
                note = f"[not run again: a pass {which} was made on the same files]"
                self.log.note("\n".join(filter(None, (f"$ {command}", passed.output, note))))
                return passed
        if self.spread is None:
            outcome = await self.run_piece(command, tree, seconds, part)
        else:
            outcome = await self._run_spread(command, tree, seconds, part, self.spread, passes.times)
        if outcome.status is CheckOutcome.CANCELLED:
            return outcome
        # A command that lets an empty shard pass would also pass if a change kept it from finding any test.
        if can_split(command) and outcome.has_passed and outcome.junit == JunitReport():
            outcome = overrule(outcome, _NO_TESTS_IN_SHARDS)
        return await asyncio.to_thread(passes.record, outcome, part.prepare.name)

    async def _run_spread(
        self,
        text: str,
        tree: SnapshotTree,
        seconds: float,
        part: CheckPart,
        spread: Spread,
        times: CommandTimes,
    ) -> CommandOutcome:
        """Run a command in pieces. The outcome is `CANCELLED` if another command's failure has stopped it."""

        async def run_here(shard: Shard, log: CommandLog, has_place: bool) -> CommandOutcome:
            commands = replace(self, log=log)
            return await commands.run_piece(text, tree, seconds, part, shard, has_place=has_place)

        command = CheckCommand(
            text=text,
            name=part.name,
            setup=self.setup,
            seconds=seconds,
            run_id=part.prepare.id,
            job_id=self.job_id,
            is_fresh=self.is_fresh,
            prepare_seconds=self.prepare_seconds,
            trust=self.trust,
        )
        cost = times.read_cost(is_fresh=self.is_fresh)
        is_quick = cost.is_quick if cost else not can_split(text) and spread.is_needed()
        if is_quick and spread.split.counts.get(command.key, 1) == 1:
            ended = {WHOLE: await run_here(WHOLE, self.log, False)}
            spread.note_outcome(command.key, WHOLE, ended[WHOLE], ended[WHOLE].seconds)
        else:
            ended = await Pieces(
                command=command,
                tree=tree,
                spread=spread,
                cost=cost,
                install_seconds=await self._recall_install_seconds(tree),
                run_here=run_here,
                cores=self.preparations.cores,
                log=self.log,
                running=self.running,
            ).run()
        count = next(iter(ended), WHOLE).count
        if len(ended) < count and all(one.has_passed for one in ended.values()):
            return CommandOutcome(CheckOutcome.CANCELLED)
        if measured := measure_run(ended.values(), count):
            times.record_run(count, measured, is_fresh=self.is_fresh)
        outcome = join_shards(ended)
        if self.setup.check_report and not part.name and outcome.junit is None and not outcome.timed_out:
            missing = JunitReport(problem=_NO_TESTS_IN_SHARDS)
            return replace(
                overrule(outcome, missing.problem) if outcome.has_passed else outcome, junit=missing
            )
        return outcome

    async def _recall_install_seconds(self, tree: SnapshotTree) -> float:
        setup = self.setup
        if not setup.prepare:
            return 0.0
        return await asyncio.to_thread(self.preparations.latest_seconds, setup.prepare, tree, setup.directory)

    async def run_piece(
        self,
        command: str,
        tree: SnapshotTree,
        seconds: float,
        part: CheckPart,
        shard: Shard = WHOLE,
        *,
        has_place: bool = False,
    ) -> CommandOutcome:
        """Run a command of the check, or one shard of it, on this machine.

        Without `has_place`, it waits for a core.

        Raises:
            AgentError, NoSandbox, ServiceFailed: a prerequisite has failed.
        """
        prepared = await part.prepare.get(self, tree)
        async with AsyncExitStack() as stack:
            if not has_place:
                await stack.enter_async_context(part.turn)
                await stack.enter_async_context(self._reserve_core())
            if shard == WHOLE:  # shards show their progress instead
                await stack.enter_async_context(self.running.showing(part.name or command))
            return await self._run(
                command, tree, prepared, seconds, name=part.name, is_check=True, shard=shard
            )

    @asynccontextmanager
    async def _on_core(self, label: str) -> AsyncIterator[None]:
        async with self._reserve_core(), self.running.showing(label):
            yield

    def _reserve_core(self) -> AbstractAsyncContextManager[None]:
        return self.preparations.cores.reserve(self._waiting_for_core(), self.max_core_wait)

    @asynccontextmanager
    async def _waiting_for_core(self) -> AsyncIterator[None]:
        self.log.note("[waits for a free core: other checks run on all of them]")
        async with self.running.showing("waits for a free core"):
            yield

    async def _run(
        self,
        command: str,
        tree: SnapshotTree,
        prepared: Prepared | None,
        seconds: float,
        tests: bool = False,
        stdio: Stdio | None = None,
        arguments: Sequence[str] = (),
        *,
        name: str = "",
        is_check: bool = False,
        shard: Shard = WHOLE,
    ) -> CommandOutcome:
        setup = self.setup
        report = report_from(setup.directory, setup.check_report)
        warm = None
        if not self.is_fresh:
            warm = await self.preparations.warm_start(
                setup.prepare, tree, prepared, directory=setup.directory
            )
            warm.describe(self.log)
        # A check of edits that has nothing to reuse runs as in a fresh clone, so that its pass counts as one.
        is_fresh = warm is None or (is_check and warm.files is None and bool(tree.edited))
        clone = _clone_of(prepared) if is_fresh else None
        files, unneeded = await self._with_toolchain_builds(command, tree, prepared, warm)
        async with self.open(tree, seconds, files, clone=clone) as project:
            command_line = _with_arguments(command, arguments) if arguments else command
            began_ns = await mark_time()
            async with self.watching(project.sandbox):
                outcome = await run_tests(
                    project,
                    command_line,
                    directory=setup.directory,
                    stdio=stdio,
                    junit=report,
                    name=name,
                    needs_tests=tests,
                    shard=shard,
                )
            if is_check:
                writes = await project.sandbox.in_thread(
                    find_writes, project.sandbox.checkout, tree, began_ns
                )
                outcome = replace(outcome, writes=writes)
            for note_need in unneeded:
                await project.sandbox.in_thread(note_need, project.sandbox)
            if warm is not None and not (stdio or arguments):
                await warm.keep(command, project.sandbox, outcome.timed_out or outcome.was_killed)
        has_prepared = prepared is not None and not prepared.is_reused
        has_build_cache = bool(warm and warm.found)
        provenance = Provenance(is_fresh=is_fresh, has_prepared=has_prepared, has_build_cache=has_build_cache)
        return replace(outcome, provenance=provenance)

    async def _with_toolchain_builds(
        self, command: str, tree: SnapshotTree, prepared: Prepared | None, warm: WarmStart | None
    ) -> tuple[Prepared | None, list[Callable[[Sandbox], None]]]:
        """Return all that a command's sandbox gets, and a `note_need` for each build that was left out.

        A build cache holds the toolchain's own build already.
        """
        builds = self.preparations.toolchain_builds
        unneeded: list[Callable[[Sandbox], None]] = []
        files = warm.files if warm else prepared
        cached = {tool.name for tool in warm.found} if warm else set()
        for build in (build for build in TOOLCHAIN_BUILDS if build.tool not in cached):
            machine = await asyncio.to_thread(self.preparations.key, "", tree, "")
            building = partial(self._building, build.title)
            if not await asyncio.to_thread(builds.is_needed, build, machine, command):
                unneeded.append(partial(builds.note_need, build, machine, command))
            elif built := await builds.get(build, machine, command, tree, prepared, building):
                files = files.with_part(built) if files else built
        return files, unneeded

    @asynccontextmanager
    async def _building(self, title: str) -> AsyncIterator[None]:
        self.log.note(f"[builds {title}, which later runs reuse]")
        if self.report_delay is not None:
            await self.report_delay(f"{title} is built first, which may take minutes. Later runs reuse it")
        async with self.running.showing(f"builds {title}"):
            yield

    @asynccontextmanager
    async def open(
        self,
        tree: SnapshotTree,
        seconds: float,
        prepared: Prepared | None,
        tools: Prepared | None = None,
        clone: FreshClone | None = None,
        own_files: Sequence[SharedFile] = (),
    ) -> AsyncIterator[ProjectSandbox]:
        """Open a sandbox with a snapshot as `prepare` has left it, further `tools`, and the services.

        Only this sandbox gets `own_files`. They replace any files at their paths, such as a `.env` that
        `prepare` has copied from an example. The caller must store nothing of such a sandbox.

        Raises:
            Unavailable: there is no sandbox, or a service has failed.
        """
        policy = self.preparations.policy.with_files(own_files)
        limits = _limits_on(tree, seconds, self.setup.quiet_seconds, policy.check_memory_megabytes << 20)
        async with sandbox_for(tree, policy, limits, self.log, prepared, tools) as project:
            await fill_sandbox(tree, prepared, project.sandbox, clone)
            if tools is not None:
                await tools.install(project.sandbox)
            for path in place_files(own_files, tree.clone):
                with Directory(project.sandbox.checkout) as checkout, suppress(IsADirectoryError):
                    checkout.remove(path)
            await project.start_services(self.setup.services, self.setup.directory)
            yield project


def _clone_of(prepared: Prepared | None) -> FreshClone | None:
    if prepared:
        return prepared.manifest.clone
    return FreshClone.new()


def _name_of(prepared: Prepared | None) -> str:
    if prepared:
        return prepared.directory.name
    return ""


def _describe_files(tree: SnapshotTree) -> str:
    snapshot = f"snapshot {tree.number}" if tree.number else "the base commit"
    paths = first_names([shorten(path) for path in sorted(tree.edited)], _PATHS_SHOWN)
    if paths:
        return f"{snapshot} with edits of {paths}"
    return f"{snapshot} without edits"


def _describe_result(outcome: CommandOutcome) -> str:
    if outcome.status is CheckOutcome.CANCELLED:
        return "was interrupted"
    if outcome.failed_prerequisite is not None:
        if outcome.provenance.has_prepared:
            return "prepare failed"
        return "could not run"
    if outcome.timed_out:
        return "timed out"
    if outcome.exit_code:
        return "failed"
    return "passed"


def _describe_ending(outcome: CommandOutcome) -> str:
    if (result := _describe_result(outcome)) == "failed":
        return f"failed with {describe_status(outcome.exit_code)}"
    if outcome.provenance.is_remembered:
        return "has passed before"
    return result


def _with_arguments(command: str, arguments: Sequence[str]) -> list[str]:
    """Return a shell's argv. The arguments are never part of the text that it parses."""
    line = command if _ALL_ARGUMENTS.search(command) else f'{command.rstrip()} "$@"'
    return ["/bin/sh", "-c", line, "sh", *arguments]


def _limits_on(tree: SnapshotTree, seconds: float, quiet_seconds: int, memory_bytes: int) -> Limits:
    if quiet_seconds:  # the caller may have time for several runs
        seconds = min(seconds, MAX_CHECK_SECONDS)
    return replace(
        FOR_CHECKOUTS,
        memory_bytes=memory_bytes,
        memory_setting="CONVOY_CHECK_MEMORY_MEGABYTES",
        wall_seconds=seconds,
        quiet_seconds=quiet_seconds,
        cpu_seconds=math.ceil(seconds) * (os.cpu_count() or 1),  # one process may use all of them
        # The limits are for the files that the command writes, so the checkout is added.
        disk_bytes=max(FOR_CHECKOUTS.disk_bytes, memory_bytes) + tree.size,
        files=FOR_CHECKOUTS.files + 2 * len(tree.files),
    )
