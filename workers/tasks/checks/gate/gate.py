"""The gate's worker. Each step stacks the queue on the head, and searches until it can land or reject.

It decides nothing by itself: the workspace's fold ignores its records if the head or the queue has moved. So
it may die at any moment, and two of them may serve one workspace.
"""

import asyncio
import math
from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from cachetools import LRUCache

from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.excerpts import first_names
from codeconvoy.schemas.gate_records import Basis, CheckFailed, CheckOutcome, GateSettings, HeadChecked
from codeconvoy.schemas.proposals import ProposalRecord
from codeconvoy.schemas.reasons import FailedTests
from codeconvoy.schemas.results import Checked
from codeconvoy.schemas.tasks import CheckWork, Task
from codeconvoy.schemas.workspace.gate import after_check
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.isolation.sandbox.command_log import CommandLog
from codeconvoy.workers.isolation.snapshots.snapshots import Snapshots
from codeconvoy.workers.runtime.projection.protocol import Records, WorkspaceView
from codeconvoy.workers.tasks.checks.commands.causes import NAMED_TESTS, describe_failed, shorten
from codeconvoy.workers.tasks.checks.commands.cores import WAIT_SHARE
from codeconvoy.workers.tasks.checks.commands.passes import Reuse
from codeconvoy.workers.tasks.checks.gate.checker import CheckRequest
from codeconvoy.workers.tasks.checks.gate.inspection import Inspection
from codeconvoy.workers.tasks.checks.gate.memory import FIRST_BATCH, CheckMemory
from codeconvoy.workers.tasks.checks.gate.quotas import QuotaRule
from codeconvoy.workers.tasks.checks.gate.recorded_checks import RecordedChecks
from codeconvoy.workers.tasks.checks.gate.search import (
    BlameFirst,
    CheckRun,
    Evidence,
    LandBatch,
    RunChecks,
    judge_head,
    latest_failures,
    next_move,
)
from codeconvoy.workers.tasks.checks.gate.stack import Stack
from codeconvoy.workers.tasks.checks.gate.stacking import stack_queue
from codeconvoy.workers.tasks.run_while import run_while

MAX_REMEMBERED = 64
"""Workspaces whose runs a worker remembers."""
SHARE, MAX_GAP_SECONDS = 0.15, 3.0
"""Proposals belong to one burst if they are at most this share of a check apart, and at most this time."""


def burst_wait(last_queued: int, now: int, check_seconds: float) -> float:
    """Return the seconds until a burst is over. Times are in milliseconds.

    A proposal that just misses a run would wait for all of it, and then need its own.
    """
    gap = min(SHARE * check_seconds, MAX_GAP_SECONDS)
    return min(gap, max(0.0, gap - (now - last_queued) / 1000))  # the author's clock may be ahead


class Gate:
    """Serves the gates of the workspaces that are assigned to one runner."""

    def __init__(
        self,
        files: FileReader,
        records: Records,
        checks: RecordedChecks,
        width: int = 1,
        snapshots: Snapshots | None = None,
        quotas: QuotaRule | None = None,
    ) -> None:
        """`width` checks run at once for one workspace. Only with `snapshots` are weakened tests found."""
        self._snapshots, self._quotas = snapshots, quotas
        self._files, self._records, self._checks, self._width = files, records, checks, width
        self._workspaces, self._writer = files.workspaces, checks.writer
        self._memories = LRUCache[str, CheckMemory](MAX_REMEMBERED)
        """The remembered runs of each workspace's check."""

    async def serve(self, workspace: str, proposal: int) -> None:
        """Run steps until the proposal at this offset has left the queue.

        Raises:
            Unavailable: no check can run now.
        """
        before = None
        while True:
            head = await self._head_after_burst(workspace)
            if head is None or all(entry.proposal != proposal for entry in head.gate.queue):
                return
            if before == (now := (head.base, head.changes, head.gate.queue)):
                raise Unavailable("gate", "its last step had no effect on the queue", "It is retried")
            before = now
            await self._step(head)

    async def _head_after_burst(self, workspace: str) -> WorkspaceView | None:
        """Read the workspace, once proposals have stopped arriving in quick succession, or fill a batch."""
        known = 0
        while True:
            await self._workspaces.catch_up(workspace)
            head, memory = await self._workspaces.view(workspace), self._memories.get(workspace)
            if head is None or memory is None or not known < len(head.gate.queue) < memory.batch_size:
                return head
            known = len(head.gate.queue)
            if not (seconds := burst_wait(head.gate.queue[-1].since, self._writer.now(), memory.latest)):
                return head
            await asyncio.sleep(seconds)

    async def check_head(
        self, head: WorkspaceView, task: Task, work: CheckWork, log: CommandLog | None = None
    ) -> Checked:
        """Run a job's last check, unless its changes have passed the gate in the way that it asks for."""
        green, clock = head.gate.green, asyncio.get_running_loop().time
        is_enough = work.has_changes and (head.gate.fresh == green or not work.is_fresh)
        if green is not None and green >= task.after and head.gate.is_green_at(green) and is_enough:
            if log is not None:
                log.note(f"[not run again: snapshot {green} has passed the gate]")
            return Checked(
                snapshot=green, passed=True, executed=True, exit_code=0, detail="It has passed the gate."
            )
        seconds = task.deadline_seconds * 2 / 3
        runs: list[CheckRun] = []
        stack, ends, took = Stack.on(self._workspaces, head), clock() + seconds, 0.0
        while judge_head(Evidence([runs], is_flaky=head.gate.flaky > 0)) is None and clock() + took < ends:
            begun = clock()
            reuse = Reuse.SAME_TREE if not runs and head.gate.red is None else Reuse.NONE
            limit = min(_settings(head).seconds, ends - begun)
            request = CheckRequest(
                stack, 0, limit, log=log, reuse=reuse, is_fresh=work.is_fresh, job_id=task.job_id
            )
            request = replace(request, max_core_wait=task.deadline_seconds / WAIT_SHARE)
            runs.append(await self._checks.run(request, self._step_id(head), runs))
            took = clock() - begun
        last = runs[-1]
        await self._record_head(head, last)
        return Checked(
            snapshot=head.changes,
            passed=last.has_passed,
            executed=True,
            exit_code=last.exit_code,
            detail=last.output,
            reason=last.cause,
            is_remembered=last.is_remembered,
        )

    async def record_preflight(self, head: WorkspaceView, checked: Checked) -> None:
        """Record that a snapshot has passed or failed a preflight, and remember how long that took."""
        if (memory := self._memories.get(head.name)) is None or memory.base != head.base:
            memory = self._memories[head.name] = CheckMemory(head.base, head.changes)
        memory.measure(checked.seconds, sum(checked.durations.values()))
        clean, status = self._checks.clean, CheckOutcome.PASSED if checked.passed else CheckOutcome.FAILED
        await self._record_head(head, CheckRun(status, clean(checked.detail), cause=clean(checked.cause)))

    async def _record_head(self, head: WorkspaceView, run: CheckRun) -> None:
        gate, is_fresh = head.gate, run.is_fresh and run.has_passed
        is_known = gate.is_green_at(head.changes) if run.has_passed else gate.red == head.changes
        if not is_known or (is_fresh and gate.fresh != head.changes):
            output = "" if run.has_passed else run.output
            checked = HeadChecked(
                head=head.changes, passed=run.has_passed, output=output, is_fresh=is_fresh, cause=run.cause
            )
            await self._checks.write(head.name, checked)

    async def _step(self, head: WorkspaceView) -> None:
        size = known.batch_size if (known := self._memories.get(head.name)) else FIRST_BATCH
        stack, conflicting = await stack_queue(self._files, self._records, head, max(size, self._width))
        await self._write(conflicting)
        if not (stack := await self._within_quotas(stack)).items:
            return
        memory = await self._memory_of(stack)
        while True:
            evidence = self._evidence(stack, memory)
            if (is_green := judge_head(evidence)) is not None:
                last = evidence.whole_runs(0)[-1]
                await self._record_head(head, last)
                gate = after_check(head.gate, head.changes, has_passed=is_green, is_fresh=last.is_fresh)
                head = replace(head, gate=gate)
            match next_move(evidence):
                case LandBatch(size=size, basis=basis):
                    # The finder has seen the whole stack, but perhaps not this part of it.
                    stack = await self._within_quotas(stack, size)
                    if len(stack.items) >= size:
                        await self._land(stack, memory, size, basis)
                        memory.note_landing(size)
                        return
                    if not stack.items:
                        return
                case BlameFirst() as blame:
                    await self._reject_first(stack, blame)
                    memory.reject_first()
                    return
                case RunChecks() as move:
                    if not await self._run_while_current(stack, memory, move):
                        return

    async def _within_quotas(self, stack: Stack, size: int | None = None) -> Stack:
        """Cut a stack off before a campaign's change, among the first `size`, that misses its quota."""
        if self._quotas is None:
            return stack
        items = stack.items[:size]
        passed, returned = await self._quotas.screen(replace(stack, items=items))
        if returned is not None and not passed:
            await self._write([returned])
        return stack if passed == len(items) else replace(stack, items=items[:passed])

    async def _land(self, stack: Stack, memory: CheckMemory, size: int, basis: Basis) -> None:
        """Land a batch, unless a proposal has to go back first because it weakens tests."""
        is_fresh = any(run.has_passed and run.is_fresh and not run.tests for run in memory.runs_on(size))
        stack = replace(stack, is_fresh=is_fresh)
        records, is_current = stack.batch(size, basis), partial(self._is_current, stack, size)
        if self._snapshots is not None:
            inspection = Inspection(self._snapshots, self._checks, stack, memory, self._step_id(stack.head))
            records = await run_while(is_current, inspection.records(size, basis), math.inf) or []
        if await is_current():
            await self._write(records)

    async def _memory_of(self, stack: Stack) -> CheckMemory:
        head = stack.head
        memory = self._memories.pop(head.name, None)
        if memory is None or memory.base != head.base or memory.head > head.changes:
            memory = CheckMemory(head.base, head.changes)
        landed = await self._workspaces.changes(head.name, memory.head, head.changes)
        if memory.head + len(landed) != head.changes:
            raise Unavailable("projection", "it was lost, and is being rebuilt", "Wait a moment")
        memory.move_to(stack, landed)
        self._memories[head.name] = memory
        return memory

    def _evidence(self, stack: Stack, memory: CheckMemory) -> Evidence:
        gate = stack.head.gate
        return Evidence(
            runs=[memory.runs_on(prefix) for prefix in range(len(stack.items) + 1)],
            width=self._width,
            is_flaky=gate.flaky > 0,
            can_recheck=bool(_settings(stack.head).recheck),
            risky=frozenset(n for n, item in enumerate(stack.items, 1) if item.proposed.needs_check),
            is_half_landed=gate.turn is not None and gate.turn.head == stack.head.changes,
            deleted={
                prefix: [path for path, entry in stack.edited(prefix).items() if entry is None]
                for prefix in range(1, len(stack.items) + 1)
            },
            may_be_slow=stack.items[0].proposed.terms.may_be_slow,
        )

    async def _run_while_current(self, stack: Stack, memory: CheckMemory, move: RunChecks) -> bool:
        """Run checks side by side. Stop them and return False if their proposals can't land any more."""
        step, limit = self._step_id(stack.head), _settings(stack.head).seconds
        clock = asyncio.get_running_loop().time
        arguments = memory.arguments_for(move.tests)
        order = memory.moves = memory.moves + 1
        # Only a whole report can be compared with that of a red head.
        is_red = stack.head.gate.red is not None or bool(latest_failures(memory.runs_on(0)))
        # The runs for blame may differ only in the change: if one has installed, all do.
        failures = (run for runs in memory.runs.values() for run in latest_failures(runs))
        is_fresh = _settings(stack.head).fresh_check or any(run.has_prepared for run in failures)
        may_be_slow = stack.items[0].proposed.terms.may_be_slow

        async def run(prefix: int) -> None:
            seconds, begun = memory.time_limit(prefix, limit, may_be_slow=may_be_slow), clock()
            request = CheckRequest(stack, prefix, seconds, move.tests, arguments=arguments, is_fresh=is_fresh)
            if arguments and prefix != 1:  # it only guides the search, and blames nobody
                request = replace(request, is_fresh=False)
            if prefix:
                request = replace(request, reuse=Reuse.SAME_TREE, stops_early=not is_red)
            else:  # the head is run for blame, so no earlier pass counts
                request = replace(request, job_id=stack.items[0].entry.job_id)
            ended = await self._checks.run(request, step, memory.runs_on(prefix))
            is_cut_short = ended.timed_out and seconds < limit
            # Once this prefix is the head, an older pass must not count as a run after the failure.
            place = 0 if ended.has_passed and ended.has_older_pass else order
            ended = replace(ended, is_cut_short=is_cut_short, order=place, proposals=prefix)
            memory.add(prefix, ended, clock() - begun)

        async def run_all() -> bool:
            # If one can't run, the others still end: their results are remembered for the next try.
            for error in await asyncio.gather(*map(run, move.prefixes), return_exceptions=True):
                if error is not None:
                    raise error
            return True

        size = max(1, *move.prefixes)
        return bool(await run_while(lambda: self._is_current(stack, size), run_all(), math.inf))

    async def _is_current(self, stack: Stack, size: int) -> bool:
        """Return whether the first proposals of a stack are still queued, on the same head."""
        head, now = stack.head, await self._workspaces.view(stack.head.name)
        if now is None or (now.base, now.changes) != (head.base, head.changes):
            return False
        return all(item.entry in now.gate.queue for item in stack.items[:size])

    async def _reject_first(self, stack: Stack, blame: BlameFirst) -> None:
        head, entry, regressions = stack.head, stack.items[0].entry, blame.regressions
        output, cause, named = blame.run.output, blame.run.cause, blame.run.name_failed_tests()
        if lost := sorted(regressions.lost):
            output += f"\n\nTests that run only without it: {', '.join(self._checks.test_names(lost))}"
            cause, named = shorten(f"{first_names(lost, NAMED_TESTS)} did not run"), []
        if tests := sorted(regressions.failed):
            output += f"\n\nTests that fail only with it: {', '.join(self._checks.test_names(tests))}"
            cause, named = describe_failed(tests), tests
        if blame.is_unproven:
            cause = "it fails without the change too, and its merge lands only with a check that passes"
            named = []
        failed = CheckFailed(
            head=head.changes,
            proposal=entry.proposal,
            output=output,
            cause=self._checks.clean(blame.overdue or cause),
            failed_tests=FailedTests.of(named, self._checks.clean),
            is_overdue=bool(blame.overdue),
        )
        await self._writer.append(
            self._writer.of_round(head.name, entry.job_id, entry.task_id, entry.round, failed)
        )

    async def _write(self, records: Sequence[ProposalRecord]) -> None:
        """Write records in this worker's name, and together, so that a batch is seldom interrupted."""
        own = [
            self._writer.of_round(
                record.workspace, record.job_id, record.task_id, record.round, record.payload
            )
            for record in records
        ]
        for record in own:
            await self._workspaces.cache_contents(record)
        if own:
            await self._writer.append_all(own)

    def _step_id(self, head: WorkspaceView) -> str:
        return ids.derived("step", head.name, head.changes, self._writer.source, self._writer.now())


def _settings(head: WorkspaceView) -> GateSettings:
    assert head.base.gate is not None, "the workspace has a gate"
    return head.base.gate
