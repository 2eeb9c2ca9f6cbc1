"""Does the runner's tasks that need no gate: tests, checks and finders on a snapshot.

The agents' code runs in the sandbox, on a private copy of the tree. A test that fails there also runs without
the change, since only a difference between the two runs is the change's fault.
"""

import asyncio
import posixpath
import tempfile
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from dataclasses import replace
from functools import partial
from pathlib import Path

import msgspec

from codeconvoy.schemas.errors import AgentError, UnreadableFinder
from codeconvoy.schemas.job.reviews.test_paths import fill_test_command
from codeconvoy.schemas.parts.votes import HeldProposal
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.results import UNKNOWN_SNAPSHOT, Checked, Result, Tested
from codeconvoy.schemas.tasks import CheckWork, FindWork, RunWork, Task, TrialWork
from codeconvoy.workers.campaigns.examples import holds_example
from codeconvoy.workers.campaigns.runner import Finders, count_or_relocate
from codeconvoy.workers.campaigns.task_split import answer_demand
from codeconvoy.workers.checkouts.checkouts import file_change
from codeconvoy.workers.checks.blame import Blame, investigate
from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.hooks.runner import HookRunner, with_hook_trial
from codeconvoy.workers.checks.missing_tools import suspect_tools
from codeconvoy.workers.checks.preflight.preflight import CHECK_SECONDS, run_preflight
from codeconvoy.workers.checks.runs.cores import WAIT_SHARE
from codeconvoy.workers.checks.runs.outcome import CommandOutcome, Prerequisite
from codeconvoy.workers.checks.runs.passes import Reuse
from codeconvoy.workers.checks.runs.preparation import Preparations
from codeconvoy.workers.checks.runs.trust import Trust
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.checks.spread import Spread
from codeconvoy.workers.checks.whole_check import passes_again, run_check
from codeconvoy.workers.consumers.runner.pieces.sending import PieceSender
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.machine.relocation import (
    WHOLE_TASK,
    current_relocation,
    note_success,
    suspect_worker,
    with_workers,
)
from codeconvoy.workers.machine.run_program import NOT_STARTED_STATUSES
from codeconvoy.workers.result.last_check import Control, ReadControl, may_be_workers_fault, run_last_check
from codeconvoy.workers.result.passes import has_ever_passed
from codeconvoy.workers.runtime.projection.protocol import WorkspaceView
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.sandbox.scratch import remove_left_over
from codeconvoy.workers.snapshots.snapshots import Snapshots, SnapshotTree, read_commit
from codeconvoy.workers.snapshots.update import with_edits
from codeconvoy.workers.tasks.command_outputs import CommandOutputs
from codeconvoy.workers.tasks.held_proposals import HeldProposals

_TRUE_SECONDS = 60.0
_CHECK_STEP = "the check"


class SandboxTasks:
    """Runs the commands of tasks, and proposes their results."""

    def __init__(
        self,
        files: FileReader,
        agent_id: str,
        preparations: Preparations,
        finders: Finders,
        *,
        outputs: CommandOutputs | None = None,
        held: HeldProposals | None = None,
        snapshots: Snapshots | None = None,
        sender: PieceSender | None = None,
    ) -> None:
        """Call this in a running event loop. Without `outputs`, the commands' whole output is not stored."""
        self._files = files
        self._agent_id = agent_id
        self._outputs = outputs
        self._preparations = preparations
        self._finders = finders
        self._held = held
        self._sender = sender
        self._snapshots = snapshots or Snapshots(files)
        places = (Path(tempfile.gettempdir()),)
        self._cleaning = asyncio.create_task(asyncio.to_thread(remove_left_over, places))

    async def close(self) -> None:
        await self._cleaning

    def recording(self, task: Task) -> AbstractAsyncContextManager[CommandLog]:
        if self._outputs:
            return self._outputs.recording(task)
        return nullcontext(CommandLog())

    def propose(self, task: Task, snapshot: int, result: Result, reads: tuple[str, ...] = ()) -> Proposed:
        return Proposed(
            snapshot=snapshot,
            reads=reads,
            terms=task.terms,
            result=result,
            agent_id=self._agent_id,
            role=task.role,
        )

    async def test(self, task: Task, work: RunWork) -> Proposed:
        """Run one test file. If it fails, run it on the base commit too."""
        reads = (task.path, *work.subjects)
        seen = await self._files.snapshot(task.workspace, reads, task.after)
        tree = await self._snapshots.read(task.workspace, seen.number)
        test = seen.files[task.path].content
        if test is None:
            raise AgentError(f"{task.path} no longer exists", retryable=True)
        command = fill_test_command(work.command, task.path)
        activate = 'PATH="$PWD/.venv/bin:$PATH"'
        if task.directory:  # `prepare` starts there, but the path of a test counts from the top
            top = posixpath.relpath("/", f"/{task.directory}")
            activate = f'cd {top} && PATH="$OLDPWD/.venv/bin:$PWD/.venv/bin:$PATH"'
        command = f"{activate} && {command}"

        async def run(files: SnapshotTree) -> CommandOutcome:
            outcome = await commands.run(command, files, task.deadline_seconds / 3, tests=True)
            if outcome.failed_prerequisite is Prerequisite.PREPARE and files is not tree:
                # The job itself may have added what `prepare` needs, so the base commit runs without it.
                unprepared = commands.with_setup(prepare="")
                return await unprepared.run(command, files, task.deadline_seconds / 3, tests=True)
            return outcome

        async with self.recording(task) as log:
            commands = self._commands(task, log)
            tested = await _compare(run, tree, [partial(self._base, task, test)], commands)
        return self.propose(task, tree.number, tested, reads)

    async def trial(self, task: Task, work: TrialWork) -> Proposed:
        """Run the check on a held proposal with a tester agent's new tests, and return the outcome.

        A failure is a regression only if the check passes without these tests, or without the whole proposal.
        """
        head = await self._head(task)
        tree = await self._tree_of(task, work.held)
        reuse = iter([Reuse.SAME_TREE])  # blame needs new runs

        async def run(files: SnapshotTree) -> CommandOutcome:
            return await run_check(commands, files, task.time_limit / 4, next(reuse, Reuse.NONE))

        baselines = (
            partial(self._tree_of, task, work.untested),
            # The author's edits may include failing tests of an earlier round.
            partial(self._snapshots.read, task.workspace, work.held.snapshot),
        )
        async with self.recording(task) as log:
            quiet = min(task.quiet_seconds, task.deadline_seconds // 4)
            commands = self._commands(task, log).with_setup(check=work.command, quiet_seconds=quiet)
            return self.propose(task, head, await _compare(run, tree, baselines, commands))

    async def preflight(self, task: Task, work: CheckWork) -> Proposed:
        tree = await self._snapshots.read(task.workspace, await self._head(task))
        seconds = task.time_limit * 2 / 3
        trial_seconds = min(seconds, CHECK_SECONDS)
        async with self.recording(task) as log:
            commands = self._check_commands(task, work, log)
            # A group starts no agent on a red target, so it needs the verdict.
            checked = await run_preflight(commands, tree, seconds if task.terms.group else trial_seconds)
            if checked.is_red or not checked.executed:
                suspect_worker(
                    _CHECK_STEP,
                    checked.cause or checked.reason,
                    partial(passes_again, commands, tree, trial_seconds),
                )
                checked = msgspec.structs.replace(checked, reason=with_workers(checked.reason))
            else:
                note_success(_CHECK_STEP)
            checked = await with_hook_trial(checked, HookRunner(task.hooks, commands, trial_seconds), tree)
        return self.propose(task, tree.number, checked)

    async def check(self, task: Task, work: CheckWork, head: WorkspaceView | None = None) -> Proposed:
        """Run a job's last check with the job's own settings instead of a gate's, and return the outcome.

        If the workspace's `head` is given, a failure can be compared with a run on the user's commit alone.
        """
        tree = await self._snapshots.read(task.workspace, await self._head(task))
        async with self.recording(task) as log:
            commands = self._check_commands(task, work, log)
            seconds = task.time_limit * 2 / 3
            control = self.control(task, work, head, log) if head else None
            checked = await run_last_check(partial(run_check, commands, tree), tree.number, seconds, control)
            if checked.passed:
                note_success(_CHECK_STEP)
            else:
                self_test = partial(passes_again, commands, tree, task.deadline_seconds * 2 / 3)
                is_unstarted = checked.exit_code in NOT_STARTED_STATUSES
                if not is_unstarted and await self._is_unexplained(task, checked, commands):
                    suspect_worker(_CHECK_STEP, checked.reason, self_test)
                suspect_tools(_CHECK_STEP, checked.reason, self_test, is_unstarted=is_unstarted)
        return self.propose(task, tree.number, checked)

    async def _is_unexplained(self, task: Task, checked: Checked, commands: SnapshotCommands) -> bool:
        """Return whether no control run has passed here. One is made if that may save moving the task."""
        if not may_be_workers_fault(checked):
            return False
        if checked.is_ref_red or not current_relocation().is_possible:
            return True
        base = await self._snapshots.read(task.workspace, 0)
        return not await passes_again(commands, base, task.deadline_seconds / 6)

    def control(
        self, task: Task, work: CheckWork, head: WorkspaceView, log: CommandLog
    ) -> ReadControl | None:
        """Return a function that prepares the control run: the check on the user's commit, without goals.

        A failed last check is compared with that run. Return None if `work.control` names no commit.
        """

        async def read() -> Control:
            commands = self._check_commands(task, work, log)
            if head.base.gate is not None:
                commands = replace(commands, setup=CheckSetup.of_gate(head.base))
            files = self._files
            alone = await asyncio.to_thread(
                read_commit, head.base.repository, work.control, files.cache, files.submodule_hosts
            )
            result = await self._snapshots.read(head.name, head.changes)
            deleted = [path for path in alone.files if path not in result.files]
            return Control(partial(run_check, commands, alone), deleted, has_ever_passed(head))

        if work.control:
            return read
        return None

    async def find(self, task: Task, work: FindWork) -> Proposed:
        head = await self._head(task)
        is_last = work.published != UNKNOWN_SNAPSHOT
        tree = await self._snapshots.read(task.workspace, work.published if is_last else head)
        seconds = task.deadline_seconds * 2 / 3
        async with self.recording(task) as log:
            try:
                census = await count_or_relocate(
                    self._finders, work.finder, tree, seconds, log, is_fresh=is_last
                )
            except UnreadableFinder as error:
                raise AgentError(f"the finder failed: {error}", retryable=True) from error
        result = await asyncio.to_thread(answer_demand, census, work.demand, tree.number)
        if work.groundwork is not None and await holds_example(self._files, work.groundwork, tree):
            result = msgspec.structs.replace(result, has_groundwork=True)
        return self.propose(task, head, result)

    def _commands(self, task: Task, log: CommandLog) -> SnapshotCommands:
        setup = CheckSetup.of_task(task)
        wait = task.deadline_seconds / WAIT_SHARE
        report = partial(self._outputs.report_delay, task) if self._outputs else None
        return SnapshotCommands(
            self._preparations,
            setup,
            log,
            job_id=task.job_id,
            max_core_wait=wait,
            report_delay=report,
            trust=Trust(has_internet=task.internet),
            spread=Spread(runners=self._sender.for_workspace(task.workspace) if self._sender else None),
        )

    def _check_commands(self, task: Task, work: CheckWork, log: CommandLog) -> SnapshotCommands:
        commands = self._commands(task, log).with_setup(
            check=work.command, check_report=work.check_report, other_checks=work.other_checks
        )
        if work.shared is not None:
            commands = commands.with_setup(check=work.shared.check, **work.shared.setup)
        return replace(commands, is_fresh=work.is_fresh)

    async def _head(self, task: Task) -> int:
        return (await self._files.snapshot(task.workspace, (), task.after)).number

    async def _tree_of(self, task: Task, held: HeldProposal) -> SnapshotTree:
        if self._held is None:
            raise AgentError("this runner can't read held proposals")
        proposed = await self._held.read(task.workspace, held)
        tree = await self._snapshots.read(task.workspace, held.snapshot)
        return with_edits(tree, [file_change(edit, tree) for edit in proposed.edits])

    async def _base(self, task: Task, test: bytes) -> SnapshotTree:
        return (await self._snapshots.read(task.workspace, 0)).with_file(task.path, test)


async def _compare(
    run: Callable[[SnapshotTree], Awaitable[CommandOutcome]],
    tree: SnapshotTree,
    baselines: Sequence[Callable[[], Awaitable[SnapshotTree]]],
    commands: SnapshotCommands,
) -> Tested:
    """Run a command on a tree. A failure is a regression if the command passes on one of the baselines."""
    outcomes: list[CommandOutcome] = []

    async def fails_on_tree() -> bool:
        outcomes.append(outcome := await run(tree))
        return outcome.has_verdict and not outcome.has_passed

    async def passes_on_baseline() -> bool:
        for read in baselines:
            if outcomes[-1].failed_prerequisite is None:
                outcome = await run(await read())
            else:  # only a new run of `prepare` shows that the change has broken it
                outcome = await replace(commands, is_fresh=True).run("true", await read(), _TRUE_SECONDS)
            if outcome.has_passed:
                return True
        return False

    blame = await investigate(fails_on_tree, passes_on_baseline)
    outcome = outcomes[-1]
    if blame is Blame.BASELINE or not outcome.has_verdict:
        suspect_worker(WHOLE_TASK, outcome.cause)
    elif blame is Blame.CHANGE:
        suspect_tools(WHOLE_TASK, outcome.cause, is_unstarted=outcome.may_lack_tool)
    if blame is Blame.NONE:
        verdict = "passed" if outcome.has_passed else "not_executed"
    elif blame is Blame.BASELINE and outcome.failed_prerequisite is not None:
        raise AgentError(outcome.output)
    else:
        verdict = "regressed" if blame is Blame.CHANGE else "failed"
    return Tested(outcome=verdict, detail=outcome.explain(), cause=outcome.cause)
