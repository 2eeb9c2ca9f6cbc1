"""Runs tests and checks on snapshots: tasks of the service role `runner`.

What agents wrote is executed in the sandbox, on a private copy of the tree. A test that fails there is run on
the base commit too: only the difference says something about the change.
"""

import asyncio
import posixpath
import re
import shlex
import sys
import tempfile
from contextlib import nullcontext
from functools import partial
from pathlib import Path

from typing_extensions import override

from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.excerpts import MAX_CAUSE_CHARS
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.results import Checked, Result, Tested
from codeconvoy.schemas.tasks import CheckWork, RunWork, Task, TrialWork
from codeconvoy.schemas.votes import HeldProposal
from codeconvoy.workers.checkouts.checkouts import file_change
from codeconvoy.workers.checkouts.preparation import Preparations
from codeconvoy.workers.checkouts.snapshots import Snapshots, SnapshotTree
from codeconvoy.workers.checkouts.update import with_edits
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.projection.protocol import Snapshot
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.sandbox.command_run import CommandOutcome
from codeconvoy.workers.sandbox.scratch import remove_left_over
from codeconvoy.workers.tasks.command_outputs import CommandOutputs
from codeconvoy.workers.tasks.held_proposals import HeldProposals
from codeconvoy.workers.tasks.hooks.runner import HookRunner, with_hook_trial
from codeconvoy.workers.tasks.preflight import CHECK_SECONDS, run_preflight
from codeconvoy.workers.tasks.snapshot_commands import SnapshotCommands, cause_of, output_of
from codeconvoy.workers.tasks.task_handler import Executor

_ERROR = re.compile(r"[\w.]*(?:Error|Exception)\b")
"""The beginning of a line that names an exception."""


class RunnerTasks(Executor):
    """The `Executor` of the role `runner`."""

    def __init__(
        self,
        files: FileReader,
        agent_id: str,
        preparations: Preparations,
        *,
        outputs: CommandOutputs | None = None,
        held: HeldProposals | None = None,
        snapshots: Snapshots | None = None,
    ) -> None:
        """Begin in a running event loop.

        Args:
            files: reads workspaces.
            agent_id: this process, as proposals name it.
            preparations: runs `prepare`, and holds the worker's settings for sandboxes.
            outputs: stores the whole output of the commands.
            held: reads the proposals whose added tests are run.
            snapshots: reads trees, and keeps their contents; by default, one of its own.
        """
        self._files, self._agent_id, self._outputs = files, agent_id, outputs
        self._preparations = preparations
        self._held = held
        self._snapshots = snapshots or Snapshots(files)
        places = (Path(tempfile.gettempdir()),)
        self._cleaning = asyncio.create_task(asyncio.to_thread(remove_left_over, places))

    @override
    async def close(self) -> None:
        await self._cleaning

    @override
    async def execute(self, task: Task) -> Proposed:
        match task.work:
            case RunWork(subjects=subjects):
                reads = (task.path, *subjects)
            case CheckWork() | TrialWork():
                reads = ()
            case other:
                raise AgentError(f"role runner can't do {type(other).__name__}")
        seen = await self._files.snapshot(task.workspace, reads, task.after)
        tree = await self._snapshots.read(task.workspace, seen.number)
        async with self._outputs.recording(task) if self._outputs else nullcontext(CommandLog()) as log:
            commands = SnapshotCommands(self._preparations, task.directory, log, services=task.services)
            if isinstance(task.work, RunWork):
                result = await self._test(commands, task, task.work, seen, tree)
            elif isinstance(task.work, TrialWork):
                result = await self._try(commands, task, task.work)
            else:
                result = await _check(commands, task, task.work, tree)
        return Proposed(
            snapshot=seen.number,
            reads=reads,
            terms=task.terms,
            result=result,
            agent_id=self._agent_id,
            role=task.role,
        )

    async def _test(
        self, commands: SnapshotCommands, task: Task, work: RunWork, seen: Snapshot, tree: SnapshotTree
    ) -> Result:
        test = seen.files[task.path].content
        if test is None:
            raise AgentError(f"{task.path} is not there any more", retryable=True)
        command = work.command.replace("{python}", shlex.quote(sys.executable))
        command = command.replace("{path}", shlex.quote(task.path))
        if task.directory:  # `prepare` starts there, but the path of a test counts from the top
            command = f"cd {posixpath.relpath('/', f'/{task.directory}')} && {command}"
        # The test may have to run on the base commit, too.
        run = partial(commands.run, command, seconds=task.deadline_seconds / 3, tests=True)
        try:
            here = await run(tree, prepare=work.prepare)
        except AgentError as broken:
            if broken.retryable or not await _can_prepare(commands, work, await self._base(task, test)):
                raise
            return Tested(outcome="regressed", detail=broken.reason, cause=cause_in(broken.reason))
        before: CommandOutcome | None = None
        if here.sandbox != "none" and here.exit_code != 0:
            base = await self._base(task, test)
            # What the job depends on may be its own addition.
            before = await run(base, prepare=work.prepare if await _can_prepare(commands, work, base) else "")
        outcome, output = outcome_of(here, before), output_of(here)
        return Tested(outcome=outcome, detail=output, cause="" if outcome == "passed" else cause_in(output))

    async def _try(self, commands: SnapshotCommands, task: Task, work: TrialWork) -> Tested:
        """Run the check with a tester's tests. A check that failed all along blames nobody."""
        seconds = task.deadline_seconds / 4
        run = partial(commands.run, work.command, seconds=seconds, prepare=work.prepare, tests=False)
        here, before = await run(await self._tree_of(task, work.held)), None
        if here.sandbox != "none" and here.exit_code != 0:
            before = await run(await self._tree_of(task, work.untested))
            if before.exit_code != 0:  # the author's edits may include failing tests of an earlier round
                before = await run(await self._snapshots.read(task.workspace, work.held.snapshot))
        outcome, output = outcome_of(here, before), output_of(here)
        return Tested(outcome=outcome, detail=output, cause="" if outcome == "passed" else cause_in(output))

    async def _tree_of(self, task: Task, held: HeldProposal) -> SnapshotTree:
        if self._held is None:
            raise AgentError("this runner can't read held proposals")
        proposed = await self._held.read(task.workspace, held)
        tree = await self._snapshots.read(task.workspace, held.snapshot)
        return with_edits(tree, [file_change(edit, tree) for edit in proposed.edits])

    async def _base(self, task: Task, test: bytes) -> SnapshotTree:
        """The workspace without any change, but for the test."""
        return (await self._snapshots.read(task.workspace, 0)).with_file(task.path, test)


async def _check(commands: SnapshotCommands, task: Task, work: CheckWork, tree: SnapshotTree) -> Checked:
    seconds = task.deadline_seconds * 2 / 3
    if work.is_preflight:
        seconds = min(seconds, CHECK_SECONDS)
        checked = await run_preflight(commands, tree, work.prepare, work.command, seconds, work.check_report)
        return await with_hook_trial(checked, HookRunner(task.hooks, commands, work.prepare, seconds), tree)
    outcome = await commands.run(
        work.command, tree, seconds, prepare=work.prepare, tests=False, report=work.check_report
    )
    return Checked(
        passed=outcome.exit_code == 0,
        executed=outcome.sandbox != "none",
        exit_code=outcome.exit_code,
        detail=output_of(outcome),
        reason=cause_of(outcome) if outcome.exit_code else "",
        snapshot=tree.number,
    )


async def _can_prepare(commands: SnapshotCommands, work: RunWork, tree: SnapshotTree) -> bool:
    try:
        return not work.prepare or bool(await commands.prepare(work.prepare, tree))
    except AgentError as error:
        if error.retryable:
            raise
        return False


def outcome_of(here: CommandOutcome, before: CommandOutcome | None) -> str:
    """What a run shows of the change, as a difference from the base commit."""
    if here.sandbox == "none":
        return "not_executed"
    if here.exit_code == 0:
        return "passed"
    return "regressed" if before is not None and before.exit_code == 0 else "failed"


def cause_in(output: str) -> str:
    """The last error that a test run has printed (pytest begins it with an E), or else its last line."""
    lines = [line.removeprefix("E ").strip() for line in output.splitlines() if line.strip()]
    errors = [line for line in lines if _ERROR.match(line)]
    return (errors or lines or ["without output"])[-1][:MAX_CAUSE_CHARS]
