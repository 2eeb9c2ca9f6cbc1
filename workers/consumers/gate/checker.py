"""Runs a workspace's check on a prefix of a stack, in a sandbox."""

import asyncio
import math
from collections.abc import Callable, Collection
from dataclasses import dataclass, field, replace
from typing import Protocol, override

from codeconvoy.schemas.errors import NotStarted
from codeconvoy.schemas.job.branch.gate import gate_task
from codeconvoy.schemas.job_facts import Queued
from codeconvoy.schemas.parts.gate_records import CheckOutcome
from codeconvoy.schemas.parts.named_checks import shell_line
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.runs.junit import argument_for
from codeconvoy.workers.checks.runs.outcome import Prerequisite
from codeconvoy.workers.checks.runs.passes import Reuse
from codeconvoy.workers.checks.runs.preparation import Preparations
from codeconvoy.workers.checks.runs.running import Report, RunningCommands
from codeconvoy.workers.checks.runs.trust import Trust
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.checks.spread import OtherRunners, Split, Spread
from codeconvoy.workers.checks.whole_check import count_free_runs, run_check
from codeconvoy.workers.consumers.gate.evidence import CheckRun
from codeconvoy.workers.consumers.gate.stack import Stack
from codeconvoy.workers.job_projection.protocol import Jobs
from codeconvoy.workers.machine.run_program import NOT_STARTED_STATUSES
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.snapshots.snapshots import Snapshots, SnapshotTree
from codeconvoy.workers.snapshots.update import FileChange, with_edits
from codeconvoy.workers.tasks.command_outputs import CommandOutputs


@dataclass(frozen=True, slots=True)
class CheckRequest:
    """Asks for one run of the check, or of some tests, on the first `prefix` proposals of a stack."""

    stack: Stack
    prefix: int
    seconds: float
    """The time limit."""
    tests: tuple[str, ...] = ()
    """The tests to run with `recheck`; empty: the whole check."""
    log: CommandLog | None = None
    """Receives the whole output."""
    arguments: tuple[str, ...] = ()
    """The arguments that select `tests`. Without a `recheck`, the check itself gets them."""
    unedited: tuple[str, ...] = ()
    """Files that stay as they are on the head, so that old tests run on the new code."""
    reuse: Reuse = Reuse.NONE
    is_fresh: bool = False
    """Reuse nothing but downloads."""
    is_warm: bool = False
    """The run uses caches although verdicts may not."""
    job_id: str = ""
    """The job for which the head is checked. A prefix is checked for the job of its last proposal."""
    report: Report | None = None
    """Receives the commands that are running."""
    max_core_wait: float = math.inf
    """See `SnapshotCommands.max_core_wait`."""
    prepare_seconds: float | None = None
    """See `SnapshotCommands.prepare_seconds`."""
    split: Split | None = field(default_factory=Split)
    """The split to repeat, as far as it is fixed. None: the run tests this runner, and so stays on it."""
    is_search: bool = False
    """See `Spread.is_search`."""
    is_needed: Callable[[], bool] = lambda: True
    """See `Spread.is_needed`."""


class Checker(Protocol):
    """Runs checks for the gate."""

    async def run(self, request: CheckRequest) -> CheckRun:
        """Run the check once. Cancelling this stops it.

        Raises:
            Unavailable: this worker can't run any check now.
        """
        ...

    async def count_free_runs(self, stack: Stack) -> int:
        """Return how many further runs of the whole check could begin on idle runners now."""
        ...


@dataclass(frozen=True, slots=True)
class SandboxChecker(Checker):
    """Runs each check on a fresh copy of its tree."""

    snapshots: Snapshots
    preparations: Preparations
    outputs: CommandOutputs | None = None
    """Stores a run's whole output with the round for which it counts: see `task_for`."""
    jobs: Jobs | None = None
    """Shows whether a job has `--internet`."""
    runners_for: Callable[[str], OtherRunners] | None = None
    """Returns the other runners that a workspace may use."""

    @override
    async def count_free_runs(self, stack: Stack) -> int:
        head = stack.head
        setup = CheckSetup.of_gate(head.base)
        commands = SnapshotCommands(
            self.preparations, setup, is_fresh=setup.fresh_check, spread=self._spread(head.name)
        )
        return await count_free_runs(commands, await self.snapshots.read(head.name, head.changes))

    def _spread(self, workspace: str) -> Spread:
        return Spread(runners=self.runners_for(workspace) if self.runners_for else None)

    @override
    async def run(self, request: CheckRequest) -> CheckRun:
        if self.outputs is None or not request.stack.items:
            return await self._run(request)
        head = request.stack.head
        task = task_for(request.stack, request.prefix)
        queued = f"and {request.prefix} queued, ending with" if request.prefix else "without"
        old_tests = ", with the old tests" if request.unedited else ""
        async with self.outputs.recording(task) as log:
            log.note(f"[gate: snapshot {head.changes} {queued} this task{old_tests}]")
            return await self._run(replace(request, log=log))

    async def _run(self, request: CheckRequest) -> CheckRun:
        head = request.stack.head
        setup = CheckSetup.of_gate(head.base)
        below = await self.snapshots.read(head.name, head.changes)
        tree = await asyncio.to_thread(with_prefix, below, request.stack, request.prefix, request.unedited)
        job_id = request.stack.items[request.prefix - 1].entry.job_id if request.prefix else request.job_id
        job = await self.jobs.job(job_id) if self.jobs and job_id else None
        spread = replace(
            self._spread(head.name),
            split=request.split or Split(),
            is_needed=request.is_needed,
            is_search=request.is_search,
        )
        commands = SnapshotCommands(
            self.preparations,
            setup,
            request.log or CommandLog(),
            job_id=job_id,
            is_fresh=request.is_fresh,
            running=RunningCommands(request.report),
            max_core_wait=request.max_core_wait,
            prepare_seconds=request.prepare_seconds,
            trust=Trust(has_internet=bool(job and job.spec and job.spec.internet)),
            spread=spread if request.split else None,
        )
        if request.arguments:
            command = setup.recheck or shell_line(setup.check)
            outcome = await commands.run(command, tree, request.seconds, arguments=request.arguments)
        else:
            outcome = await run_check(commands, tree, request.seconds, request.reuse)
        if outcome.failed_prerequisite is Prerequisite.SANDBOX:
            raise NotStarted("Sandbox", outcome.output, outcome.remedy)
        junit = outcome.junit if outcome.junit and outcome.junit.tests else None
        failed = junit.failed if junit else ()
        files = paths_from_every_folder(tree) if failed else set()
        has_no_result = outcome.status is CheckOutcome.FAILED and junit is None
        is_unstarted = has_no_result and outcome.exit_code in NOT_STARTED_STATUSES
        status = CheckOutcome.NOT_STARTED if is_unstarted else outcome.status
        outcome = replace(
            outcome,
            status=status,
            output=outcome.digest or "no output",
            junit=junit,
            excerpt="",
        )
        return CheckRun(
            **vars(outcome),
            arguments={str(test): argument_for(test, files) for test in failed},
            split=spread.split,
            is_partial=spread.is_partial,
            is_unconfirmed=spread.is_unconfirmed,
        )


def task_for(stack: Stack, prefix: int) -> Task:
    """Return the task under which a check run on a prefix is logged: that of the prefix's last proposal.

    A run on the head alone (prefix 0) is logged under the task of the stack's first proposal.
    """
    last = stack.items[max(prefix, 1) - 1].entry
    queued = Queued(task_id=last.task_id, round=last.round, proposal=last.proposal)
    return gate_task(stack.head.name, last.job_id, queued)


def paths_from_every_folder(tree: SnapshotTree) -> set[str]:
    """Return each file's path relative to each folder above it: `a/b/c.py`, `b/c.py` and `c.py`.

    A check may `cd` into any of these folders, and its test report then names files from there.
    """
    return {path.split("/", level)[-1] for path in tree.files for level in range(path.count("/") + 1)}


def with_prefix(
    tree: SnapshotTree, stack: Stack, prefix: int, unedited: Collection[str] = ()
) -> SnapshotTree:

    def content(blob: str) -> bytes:
        if blob in stack.blobs:
            return stack.blobs[blob]
        return tree.contents.read(blob)

    edits = []
    for path, after in stack.edited(prefix).items():
        if path not in unedited:
            new_content = content(after.blob) if after else None
            edits.append(FileChange(path, tree.files.get(path), after, new_content))
    return with_edits(tree, edits)
