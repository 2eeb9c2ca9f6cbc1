"""Runs tests and checks on fresh copies of snapshots, with the dependencies that their job installs."""

import math
import os
import posixpath
import re
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from codeconvoy.schemas.errors import AgentError, Unavailable
from codeconvoy.schemas.excerpts import first_names, last_lines
from codeconvoy.schemas.services import Services
from codeconvoy.workers.checkouts.overlay import fill_sandbox
from codeconvoy.workers.checkouts.preparation import Preparations
from codeconvoy.workers.checkouts.prepared import Prepared
from codeconvoy.workers.checkouts.snapshots import SnapshotTree
from codeconvoy.workers.sandbox.causes import find_cause, shorten, with_cause
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.sandbox.command_run import CommandOutcome, not_executed, run
from codeconvoy.workers.sandbox.limits import FOR_CHECKOUTS, Limits
from codeconvoy.workers.sandbox.sandbox import Stdio

OUTPUT_CHARS = 8_000
"""Of the end of what a command writes."""
_PATHS_SHOWN = 3
_ALL_ARGUMENTS = re.compile(r"\$\{?[@*]")


@dataclass(frozen=True, slots=True)
class SnapshotCommands:
    """Runs each command in a sandbox of its own, without a network."""

    preparations: Preparations
    directory: str = ""
    """The folder of the repository in which `prepare` and the commands start; empty: the top."""
    log: CommandLog = field(default_factory=CommandLog)
    """Receives the whole output of `prepare` and the commands."""
    services: Services = field(default_factory=dict)
    """The servers that run beside each command, but not beside `prepare`."""

    async def prepare(self, command: str, tree: SnapshotTree) -> Prepared:
        """Run the job's `prepare` on a snapshot, unless its result can be reused. See `Preparations.get`."""
        return await self.preparations.get(command, tree, directory=self.directory, log=self.log)

    async def run(
        self,
        command: str,
        tree: SnapshotTree,
        seconds: float,
        *,
        prepare: str,
        tests: bool,
        stdio: Stdio | None = None,
        report: str = "",
        arguments: Sequence[str] = (),
    ) -> CommandOutcome:
        """Run a command on a snapshot.

        Args:
            command: a line for /bin/sh.
            tree: the snapshot.
            seconds: the time limit of the command, without `prepare`.
            prepare: the job's command that installs what the snapshot depends on; empty: there is none.
            tests: see `command_run.run`.
            stdio: connects the command to the user of `convoy shell`.
            report: the job's `check_report`.
            arguments: the command's `"$@"`. They are appended if it does not use them.

        Raises:
            AgentError: `prepare` has failed.
        """
        ending = "was interrupted"
        with self.log.section(lambda: f"{_describe_files(tree)}: {ending}") as log:
            try:
                outcome = await replace(self, log=log)._run(
                    command, tree, seconds, prepare, tests, stdio, report, arguments
                )
            except AgentError:
                ending = "prepare failed"
                raise
            ending = _describe_ending(outcome)
            return outcome

    async def _run(
        self,
        command: str,
        tree: SnapshotTree,
        seconds: float,
        prepare: str,
        tests: bool,
        stdio: Stdio | None,
        report: str,
        arguments: Sequence[str],
    ) -> CommandOutcome:
        try:
            prepared = await self.prepare(prepare, tree) if prepare else None
        except Unavailable as why:
            return not_executed(why)
        warm = await self.preparations.warm_start(prepare, tree, prepared, directory=self.directory)
        warm.describe(self.log)
        prepared = warm.files
        limits = limits_on(tree, seconds)
        return await run(
            _with_arguments(command, arguments) if arguments else command,
            None,
            prepared.add_room(limits) if prepared else limits,
            read_only=tree.shared,
            install=partial(fill_sandbox, tree, prepared),
            collect=None if stdio or arguments else partial(warm.keep, command),
            policy=self.preparations.policy.for_project(tree.clone),
            tests=tests,
            directory=self.directory,
            log=self.log if stdio is None else None,
            stdio=stdio,
            junit=posixpath.normpath(posixpath.join(self.directory, report)) if report else "",
            services=self.services,
        )


def _describe_files(tree: SnapshotTree) -> str:
    snapshot = f"snapshot {tree.number}" if tree.number else "the base commit"
    paths = first_names([shorten(path) for path in sorted(tree.edited)], _PATHS_SHOWN)
    return f"{snapshot} with edits of {paths}" if paths else f"{snapshot} without edits"


def _describe_ending(outcome: CommandOutcome) -> str:
    if outcome.sandbox == "none":
        return "could not run"
    if outcome.timed_out:
        return "timed out"
    return f"failed with exit status {outcome.exit_code}" if outcome.exit_code else "passed"


def _with_arguments(command: str, arguments: Sequence[str]) -> list[str]:
    """Return a shell's argv. The arguments are never part of the text that it parses."""
    line = command if _ALL_ARGUMENTS.search(command) else f'{command.rstrip()} "$@"'
    return ["/bin/sh", "-c", line, "sh", *arguments]


def limits_on(tree: SnapshotTree, seconds: float) -> Limits:
    """The limits of a command that runs on a copy of these files."""
    return replace(
        FOR_CHECKOUTS,
        wall_seconds=seconds,
        cpu_seconds=math.ceil(seconds) * (os.cpu_count() or 1),  # one process may use all of them
        # Of what it writes. The checkout comes on top.
        disk_bytes=FOR_CHECKOUTS.disk_bytes + tree.size,
        files=FOR_CHECKOUTS.files + 2 * len(tree.files),
    )


def output_of(outcome: CommandOutcome) -> str:
    """The end of what a command has written, without blank lines around it: many views show one line."""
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
