"""Runs tests and checks on fresh copies of snapshots, with the dependencies that their job installs."""

import asyncio
import math
import os
import posixpath
import re
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, NamedTuple, Self

import msgspec

from codeconvoy.schemas.errors import AgentError, Unavailable
from codeconvoy.schemas.excerpts import first_names, last_lines
from codeconvoy.workers.isolation.checkouts.overlay import fill_sandbox
from codeconvoy.workers.isolation.checkouts.passes import CommandPasses, Pass, Reuse, StoredFailure
from codeconvoy.workers.isolation.checkouts.preparation import Preparations
from codeconvoy.workers.isolation.checkouts.prepare_inputs import digest
from codeconvoy.workers.isolation.checkouts.prepared import Prepared
from codeconvoy.workers.isolation.checkouts.snapshots import SnapshotTree
from codeconvoy.workers.isolation.sandbox.causes import find_cause, shorten, with_cause
from codeconvoy.workers.isolation.sandbox.command_log import CommandLog
from codeconvoy.workers.isolation.sandbox.command_run import CommandOutcome, not_executed, run
from codeconvoy.workers.isolation.sandbox.limits import FOR_CHECKOUTS, Limits
from codeconvoy.workers.isolation.sandbox.sandbox import Sandbox, Stdio
from codeconvoy.workers.tasks.checks.check_setup import CheckSetup

OUTPUT_CHARS = 8_000
"""The length of the end of a command's output that is kept."""
_PATHS_SHOWN = 3
_ALL_ARGUMENTS = re.compile(r"\$\{?[@*]")


class SharedPrepare:
    """Runs `prepare` once for all commands of one check. The output goes to the first one's log."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self._result: Prepared | AgentError | None = None

    async def get(self, commands: "SnapshotCommands", tree: SnapshotTree) -> Prepared | None:
        """Return or raise what `SnapshotCommands.prepare` does."""
        async with self._lock:
            if self._result is None:
                try:
                    self._result = await commands.prepare(tree)
                except AgentError as error:
                    self._result = error
        if isinstance(self._result, AgentError):
            raise self._result
        return self._result


class CheckPart(NamedTuple):
    """Marks a command as a part of the check, whose passes are remembered."""

    name: str
    """Empty: it is the whole check."""
    reuse: Reuse
    prepare: SharedPrepare


@dataclass(frozen=True, slots=True)
class SnapshotCommands:
    """Runs each command in a sandbox of its own, without a network."""

    preparations: Preparations
    setup: CheckSetup = field(default_factory=CheckSetup)
    log: CommandLog = field(default_factory=CommandLog)
    """Receives the whole output of `prepare` and the commands."""
    take_files: Callable[[Sandbox], Awaitable[None]] | None = None
    """Reads what a command has written, before its sandbox is removed."""
    job_id: str = ""
    is_fresh: bool = False
    """Commands run as in a fresh clone: `prepare` runs again, and nothing is reused but downloads."""

    def with_setup(self, **changes: Any) -> Self:
        """Return a copy in which some fields of the setup are replaced."""
        return replace(self, setup=replace(self.setup, **changes))

    async def prepare(self, tree: SnapshotTree) -> Prepared | None:
        """Run `prepare` on a snapshot, unless its result can be reused. Return None if there is no `prepare`.

        Raises:
            AgentError: the command has failed.
        """
        setup = self.setup
        if not setup.prepare:
            return None
        return await self.preparations.get(
            setup.prepare,
            tree,
            directory=setup.directory,
            log=self.log,
            inputs=setup.prepare_inputs,
            fresh=self.is_fresh,
        )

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
            seconds: the time limit of the command, without `prepare`.
            tests: see `command_run.run`.
            stdio: connects the command to the user of `convoy shell`.
            arguments: the command's `"$@"`. They are appended if it does not use them.
            part: see `run_check`.

        Raises:
            AgentError: `prepare` has failed.
        """
        ending, name = "was interrupted", f"{part.name} on " if part and part.name else ""
        with self.log.section(lambda: f"{name}{_describe_files(tree)}: {ending}") as log:
            commands = replace(self, log=log)
            try:
                if part:
                    outcome = await commands._check(command, tree, seconds, part)
                else:
                    prepare = commands.prepare(tree)
                    outcome = await commands._run(command, tree, prepare, seconds, tests, stdio, arguments)
            except AgentError:
                ending = "prepare failed"
                raise
            ending = _describe_ending(outcome)
            return outcome

    def passes_of(self, command: str, name: str, tree: SnapshotTree) -> CommandPasses:
        """Return the remembered passes of a check's command. This blocks."""
        setup = self.setup
        machine = self.preparations.key(setup.prepare, tree, setup.directory)
        key = digest(machine, command, bool(name), setup.check_report, msgspec.to_builtins(setup.services))
        return CommandPasses(self.preparations.passes, key, tree)

    async def _check(
        self, command: str, tree: SnapshotTree, seconds: float, part: CheckPart
    ) -> CommandOutcome:
        """Run a command of the check, unless an earlier pass may replace the run."""
        passes = await asyncio.to_thread(self.passes_of, command, part.name, tree)
        failure = await asyncio.to_thread(passes.failure_in, self.job_id)
        if part.reuse is Reuse.SAME_TREE and failure is None:
            passed = await asyncio.to_thread(passes.on_same_tree)
            if passed is not None and await self._may_replace_run(passed, tree, part):
                return self._recall(command, passed)
        outcome = await self._run(
            command, tree, part.prepare.get(self, tree), seconds, needs_junit=not part.name
        )
        if outcome.exit_code and outcome.sandbox != "none":
            # A run that was stopped may only have had less time than the next one.
            failed = (
                None
                if outcome.timed_out
                else StoredFailure(cause=cause_of(outcome), is_fresh=outcome.is_fresh)
            )
            await asyncio.to_thread(passes.add_failure, self.job_id, failed)
        # Without a sandbox, any file of the machine may have had a part in the result.
        elif outcome.exit_code == 0 and outcome.sandbox == "bubblewrap":
            passed = Pass(
                seconds=outcome.seconds,
                output=outcome.output_tail,
                tests_passed=outcome.tests_passed,
                junit=outcome.junit,
                prepared=_name_of(await part.prepare.get(self, tree)),
                fresh_for=self.job_id if outcome.is_fresh else "",
            )
            await asyncio.to_thread(passes.add, passed)
        # If only the failure has used caches, these may have been outdated.
        if outcome.exit_code == 0 and failure is not None and (failure.is_fresh or not outcome.is_fresh):
            return replace(outcome, earlier_failure=failure.cause)
        return outcome

    async def _may_replace_run(self, passed: Pass, tree: SnapshotTree, part: CheckPart) -> bool:
        if self.is_fresh:  # an earlier job's pass says nothing about today's date or package index
            return self._is_own_fresh_run(passed)
        return passed.prepared == _name_of(await part.prepare.get(self, tree))

    def _is_own_fresh_run(self, passed: Pass) -> bool:
        return bool(self.job_id) and passed.fresh_for == self.job_id

    def _recall(self, command: str, passed: Pass) -> CommandOutcome:
        is_fresh = self._is_own_fresh_run(passed)
        self.log.note(f"$ {command}")
        self.log.write(passed.output)
        which = "of this job, without caches," if is_fresh else "of the last hour"
        self.log.note(f"[not run again: a pass {which} was made on the same files]")
        return CommandOutcome(
            exit_code=0,
            timed_out=False,
            output_tail=passed.output,
            sandbox="bubblewrap",
            tests_passed=passed.tests_passed,
            junit=passed.junit,
            seconds=passed.seconds,
            is_remembered=True,
            has_older_pass=True,
            is_fresh=is_fresh,
        )

    async def _run(
        self,
        command: str,
        tree: SnapshotTree,
        prepare: Awaitable[Prepared | None],
        seconds: float,
        tests: bool = False,
        stdio: Stdio | None = None,
        arguments: Sequence[str] = (),
        *,
        needs_junit: bool = True,
    ) -> CommandOutcome:
        try:
            prepared = await prepare
        except Unavailable as why:
            return not_executed(why)
        setup, report, warm = self.setup, self.setup.check_report, None
        if not self.is_fresh:
            warm = await self.preparations.warm_start(
                setup.prepare, tree, prepared, directory=setup.directory
            )
            warm.describe(self.log)
        files, limits = warm.files if warm else prepared, limits_on(tree, seconds)

        async def collect(sandbox: Sandbox, was_killed: bool) -> None:
            if self.take_files is not None:
                await self.take_files(sandbox)
            if warm is not None:
                await warm.keep(command, sandbox, was_killed)

        outcome = await run(
            _with_arguments(command, arguments) if arguments else command,
            None,
            files.add_room(limits) if files else limits,
            read_only=tree.shared,
            install=partial(fill_sandbox, tree, files),
            collect=None if stdio or arguments else collect,
            policy=self.preparations.policy.for_project(tree.clone),
            tests=tests,
            directory=setup.directory,
            log=self.log if stdio is None else None,
            stdio=stdio,
            junit=posixpath.normpath(posixpath.join(setup.directory, report)) if report else "",
            services=setup.services,
            needs_junit=needs_junit,
        )
        has_prepared = prepared is not None and not prepared.is_reused
        is_fresh = (prepared is None or has_prepared) and not (warm and warm.found)
        return replace(outcome, is_fresh=is_fresh, has_prepared=has_prepared)


def _name_of(prepared: Prepared | None) -> str:
    return prepared.directory.name if prepared else ""


def _describe_files(tree: SnapshotTree) -> str:
    snapshot = f"snapshot {tree.number}" if tree.number else "the base commit"
    paths = first_names([shorten(path) for path in sorted(tree.edited)], _PATHS_SHOWN)
    return f"{snapshot} with edits of {paths}" if paths else f"{snapshot} without edits"


def _describe_ending(outcome: CommandOutcome) -> str:
    if outcome.sandbox == "none":
        return "could not run"
    if outcome.timed_out:
        return "timed out"
    if outcome.is_remembered:
        return "has passed before"
    return f"failed with exit status {outcome.exit_code}" if outcome.exit_code else "passed"


def _with_arguments(command: str, arguments: Sequence[str]) -> list[str]:
    """Return a shell's argv. The arguments are never part of the text that it parses."""
    line = command if _ALL_ARGUMENTS.search(command) else f'{command.rstrip()} "$@"'
    return ["/bin/sh", "-c", line, "sh", *arguments]


def limits_on(tree: SnapshotTree, seconds: float) -> Limits:
    """Return the limits of a command that runs on a copy of these files."""
    return replace(
        FOR_CHECKOUTS,
        wall_seconds=seconds,
        cpu_seconds=math.ceil(seconds) * (os.cpu_count() or 1),  # one process may use all of them
        # The limits are for the files that the command writes, so the checkout is added.
        disk_bytes=FOR_CHECKOUTS.disk_bytes + tree.size,
        files=FOR_CHECKOUTS.files + 2 * len(tree.files),
    )


def output_of(outcome: CommandOutcome) -> str:
    """Return the end of a command's output, without blank lines around it: many views show one line."""
    return last_lines(outcome.output_tail.decode("utf-8", "replace").strip(), OUTPUT_CHARS)


def cause_of(outcome: CommandOutcome) -> str:
    """Explain a failed command in one line."""
    failed = sorted(map(str, outcome.junit.failed)) if outcome.junit else []
    if not failed and (outcome.timed_out or not outcome.excerpt):  # the last line is codeconvoy's own
        return shorten(output_of(outcome).rpartition("\n")[2]) or f"exit status {outcome.exit_code}"
    return find_cause(outcome.excerpt, failed)


def failure_of(outcome: CommandOutcome) -> str:
    """Return the end of a failed command's output, with its cause as the last line."""
    return with_cause(output_of(outcome), cause_of(outcome))


def failure_of_prepare(error: AgentError) -> str:
    """Return the output of a failed `prepare`, with its cause as the last line."""
    output = re.split(r" has ended with status \d+: ", error.reason, maxsplit=1)[-1]
    return with_cause(error.reason, f"prepare failed: {find_cause(output.strip() or error.reason)}")
