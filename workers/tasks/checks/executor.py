"""Runs tests and checks on snapshots: tasks of the service role `runner`.

The agents' code runs in the sandbox, on a private copy of the tree. A test that fails there also runs without
the change, since only a difference between the two runs is the change's fault.
"""

import asyncio
import posixpath
import shlex
import tempfile
from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from pathlib import Path

from typing_extensions import override

from codeconvoy.schemas.errors import AgentError, DownloadFailed
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.results import Checked, Result, Tested
from codeconvoy.schemas.tasks import CheckWork, RunWork, Task, TrialWork
from codeconvoy.schemas.votes import HeldProposal
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.isolation.checkouts.checkouts import file_change
from codeconvoy.workers.isolation.checkouts.passes import Reuse
from codeconvoy.workers.isolation.checkouts.preparation import Preparations
from codeconvoy.workers.isolation.checkouts.snapshots import Snapshots, SnapshotTree
from codeconvoy.workers.isolation.checkouts.update import with_edits
from codeconvoy.workers.isolation.sandbox.command_log import CommandLog
from codeconvoy.workers.isolation.sandbox.scratch import remove_left_over
from codeconvoy.workers.runtime.projection.protocol import Snapshot
from codeconvoy.workers.tasks.checks.check_setup import CheckSetup
from codeconvoy.workers.tasks.checks.command_outputs import CommandOutputs
from codeconvoy.workers.tasks.checks.comparison import REGRESSED, cause_in, compare, result_of
from codeconvoy.workers.tasks.checks.hooks.runner import HookRunner, with_hook_trial
from codeconvoy.workers.tasks.checks.preflight.preflight import CHECK_SECONDS, run_preflight
from codeconvoy.workers.tasks.checks.snapshot_commands import (
    SnapshotCommands,
    cause_of,
    failure_of_prepare,
    output_of,
)
from codeconvoy.workers.tasks.checks.whole_check import run_check
from codeconvoy.workers.tasks.held_proposals import HeldProposals
from codeconvoy.workers.tasks.task_handler import Executor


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
        """Call this in a running event loop. Without `outputs`, the commands' whole output is not stored."""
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
        work = task.work
        reads = (task.path, *work.subjects) if isinstance(work, RunWork) else ()
        seen = await self._files.snapshot(task.workspace, reads, task.after)
        tree = await self._snapshots.read(task.workspace, seen.number)
        async with self._outputs.recording(task) if self._outputs else nullcontext(CommandLog()) as log:
            commands = SnapshotCommands(self._preparations, CheckSetup.of_task(task), log, job_id=task.job_id)
            match work:
                case RunWork():
                    result: Result = await self._test(commands, task, work, seen, tree)
                case TrialWork():
                    result = await self._try(commands, task, work)
                case CheckWork():
                    result = await _check(commands, task, work, tree)
                case _:
                    raise AgentError(f"role runner can't do {type(work).__name__}")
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
    ) -> Tested:
        """Run one test file. If it fails, run it on the base commit too."""
        test = seen.files[task.path].content
        if test is None:
            raise AgentError(f"{task.path} is not there any more", retryable=True)
        command = work.command.replace("{python}", "python3").replace("{path}", shlex.quote(task.path))
        activate = 'PATH="$PWD/.venv/bin:$PATH"'
        if task.directory:  # `prepare` starts there, but the path of a test counts from the top
            top = posixpath.relpath("/", f"/{task.directory}")
            activate = f'cd {top} && PATH="$OLDPWD/.venv/bin:$PWD/.venv/bin:$PATH"'
        command = f"{activate} && {command}"
        read_base = partial(self._base, task, test)

        async def run(files: SnapshotTree) -> Tested:
            # The job itself may have added what `prepare` needs, and then the base commit runs without it.
            is_prepared = files is tree or await _can_prepare(commands, files)
            runner = commands if is_prepared else commands.with_setup(prepare="")
            try:
                return result_of(await runner.run(command, files, task.deadline_seconds / 3, tests=True))
            except AgentError as broken:
                if (
                    broken.retryable
                    or files is not tree
                    or not await _can_prepare(replace(commands, is_fresh=True), await read_base())
                ):
                    raise
                return Tested(outcome=REGRESSED, detail=broken.reason, cause=cause_in(broken.reason))

        return await compare(run, tree, [read_base])

    async def _try(self, commands: SnapshotCommands, task: Task, work: TrialWork) -> Tested:
        """Run the check with a tester's tests. A check that failed without them too is no regression."""

        check, tree = commands.with_setup(check=work.command), await self._tree_of(task, work.held)

        async def run(files: SnapshotTree) -> Tested:
            reuse = Reuse.SAME_TREE if files is tree else Reuse.NONE  # blame needs a fresh run
            return result_of(await run_check(check, files, task.deadline_seconds / 4, reuse))

        baselines = (
            partial(self._tree_of, task, work.untested),
            # The author's edits may include failing tests of an earlier round.
            partial(self._snapshots.read, task.workspace, work.held.snapshot),
        )
        return await compare(run, tree, baselines)

    async def _tree_of(self, task: Task, held: HeldProposal) -> SnapshotTree:
        if self._held is None:
            raise AgentError("this runner can't read held proposals")
        proposed = await self._held.read(task.workspace, held)
        tree = await self._snapshots.read(task.workspace, held.snapshot)
        return with_edits(tree, [file_change(edit, tree) for edit in proposed.edits])

    async def _base(self, task: Task, test: bytes) -> SnapshotTree:
        """Return the base commit with the test file added."""
        return (await self._snapshots.read(task.workspace, 0)).with_file(task.path, test)


async def _check(commands: SnapshotCommands, task: Task, work: CheckWork, tree: SnapshotTree) -> Checked:
    commands = commands.with_setup(check=work.command, check_report=work.check_report)
    seconds = task.deadline_seconds * 2 / 3
    if work.is_preflight:
        seconds = min(seconds, CHECK_SECONDS)
        checked = await run_preflight(commands, tree, seconds)
        return await with_hook_trial(checked, HookRunner(task.hooks, commands, seconds), tree)
    try:
        outcome = await run_check(replace(commands, is_fresh=work.is_fresh), tree, seconds, Reuse.SAME_TREE)
    except AgentError as error:
        if error.retryable or isinstance(error, DownloadFailed):  # its reason has the remedy
            raise
        detail = failure_of_prepare(error)
        cause = detail.rpartition("\n")[2]
        return Checked(
            passed=False, executed=True, exit_code=-1, detail=detail, reason=cause, snapshot=tree.number
        )
    return Checked(
        passed=outcome.exit_code == 0,
        executed=outcome.sandbox != "none",
        exit_code=outcome.exit_code,
        detail=output_of(outcome),
        reason=cause_of(outcome) if outcome.exit_code else "",
        snapshot=tree.number,
        is_remembered=outcome.is_remembered,
        earlier_failure=outcome.earlier_failure,
    )


async def _can_prepare(commands: SnapshotCommands, tree: SnapshotTree) -> bool:
    try:
        await commands.prepare(tree)
    except AgentError as error:
        if error.retryable:
            raise
        return False
    return True
