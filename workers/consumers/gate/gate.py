"""The gate's loop: merges the queued proposals onto the head, runs the check, and lands or rejects them.

The loop only writes records to `proposals`, and the workspace's fold ignores them if the head or the queue
has moved meanwhile. So a worker may die at any moment, and two workers may serve one workspace. `search`
chooses each move. Runs overlap if runners are idle: `schedule` has an example.

Before a run, a proposal waits briefly for the job's other agents, so that their proposals can share that run.
If the check is slow, the run of a single proposal begins before that wait is over, and is stopped if a second
proposal comes in time. A run also restarts if, during its first half, the last agent that was reworking its
change on top of the stacked proposals finishes.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial

import msgspec
from cachetools import TTLCache

from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.errors import AgentError, Relocated, TornState, Unavailable
from codeconvoy.schemas.job.branch.carrying import is_stacking
from codeconvoy.schemas.job.branch.gate import tasks_on_the_way
from codeconvoy.schemas.job.life_cycle.preflight import is_cleared, preflight_of
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.parts.gate_records import (
    RED_HEAD,
    Basis,
    CacheMisled,
    CheckOutcome,
    GateSettings,
    HeadChecked,
)
from codeconvoy.schemas.parts.project_setup import CheckCounts
from codeconvoy.schemas.proposals import ProposalRecord, Proposed
from codeconvoy.schemas.results import Checked, Effect
from codeconvoy.schemas.tasks import CheckWork, Task
from codeconvoy.schemas.workspace.gate import after_check
from codeconvoy.schemas.workspace.stacked_reworks import find_finished_reworks
from codeconvoy.schemas.workspace.state import QueueEntry
from codeconvoy.workers.checks.blame import latest_failures
from codeconvoy.workers.checks.missing_tools import suspect_tools
from codeconvoy.workers.checks.runs.cores import WAIT_SHARE
from codeconvoy.workers.checks.runs.passes import Reuse
from codeconvoy.workers.checks.spread import Split
from codeconvoy.workers.checks.time_limits import (
    ROUND_SECONDS,
    is_much_cheaper,
    patience_within,
    wait_alone,
    wait_for_others,
)
from codeconvoy.workers.consumers.gate.checker import CheckRequest, task_for
from codeconvoy.workers.consumers.gate.collisions import find_contested_folders
from codeconvoy.workers.consumers.gate.evidence import CheckRun, Doubt, Evidence
from codeconvoy.workers.consumers.gate.inspection import Inspection
from codeconvoy.workers.consumers.gate.memory import CheckMemory
from codeconvoy.workers.consumers.gate.open_runs import OpenRuns
from codeconvoy.workers.consumers.gate.quotas import QuotaRule
from codeconvoy.workers.consumers.gate.recorded_checks import RecordedChecks
from codeconvoy.workers.consumers.gate.rejections import rejection_of
from codeconvoy.workers.consumers.gate.schedule import choose_split, is_search, schedule_runs
from codeconvoy.workers.consumers.gate.search import (
    LandBatch,
    Postpone,
    PutBack,
    PutFirst,
    SendBack,
    StartRun,
    next_move,
)
from codeconvoy.workers.consumers.gate.spare_runs import SpareRuns
from codeconvoy.workers.consumers.gate.stack import Stack
from codeconvoy.workers.consumers.gate.stacking import stack_queue
from codeconvoy.workers.consumers.gate.warm import (
    find_false_pass,
    find_warm_pass,
    is_head_warm,
    may_land_warm,
)
from codeconvoy.workers.consumers.git_worker.early_commits import MergedCommit
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.job_projection.protocol import Jobs
from codeconvoy.workers.machine.relocation import (
    SelfTest,
    current_relocation,
    has_failed_elsewhere,
    note_success,
    suspect_worker,
)
from codeconvoy.workers.result.last_check import ReadControl, may_be_workers_fault, run_last_check
from codeconvoy.workers.result.passes import has_ever_passed
from codeconvoy.workers.runtime.bus.forgotten import MARK_MS
from codeconvoy.workers.runtime.projection.protocol import Records, WorkspaceView
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.snapshots.snapshots import Snapshots
from codeconvoy.workers.tasks.run_while import LOOK_SECONDS, run_while
from codeconvoy.workers.tasks.task_handler import is_awaited
from codeconvoy.workers.waiting.backoff import poll
from codeconvoy.workers.waiting.running_time import loop_time

MAX_REMEMBERED = 64
"""The number of workspaces whose runs a worker remembers."""
MAX_WAIT_RUNS = 2
"""The longest wait, in runs, for the last changes of a job while they are checked after their turns."""
MAX_CARRY_SECONDS = 10.0
"""The longest wait for the next change that git carries."""
MAX_VERDICT_SECONDS = 60.0
"""The longest wait of a batch for a preflight, which may need the gate's slot."""
_WAITS_FOR = {
    Doubt.HEAD: f"it waits, because {RED_HEAD}",
    Doubt.SLOW: "it makes the check slower, so it is checked after the others",
}


@dataclass(eq=False, repr=False)
class Gate:
    """Serves the gates of the workspaces that are assigned to one runner."""

    files: FileReader
    records: Records
    checks: RecordedChecks
    snapshots: Snapshots | None = None
    """Without them, no weakened tests are found."""
    quotas: QuotaRule | None = None
    jobs: Jobs | None = None
    """Without them, the gate does not wait for further proposals that are on their way."""
    are_checking: Callable[[Sequence[str]], Awaitable[bool]] | None = None
    """Returns whether all of some tasks run the check after a turn."""

    def __post_init__(self) -> None:
        self._workspaces = self.files.workspaces
        self._writer = self.checks.writer
        # Once its mark has expired, a forgotten workspace looks like a new one of the same name.
        self._memories: TTLCache[str, CheckMemory] = TTLCache(MAX_REMEMBERED, MARK_MS / 1000)
        """The remembered runs of each workspace's check."""
        self._open: dict[str, OpenRuns] = {}

    async def close(self) -> None:
        for runs in list(self._open.values()):
            await runs.stop()

    def count_wanted(self) -> int:
        """Return how many further check runs the gates would start now if there were idle runners."""
        return sum(runs.wanted for runs in list(self._open.values()))

    async def serve(self, workspace: str, proposal: int) -> None:
        """Check, land and reject queued proposals, until the one at offset `proposal` has left the queue.

        Raises:
            Unavailable: no check can run now.
        """
        try:
            await self._serve(workspace, proposal)
        except asyncio.CancelledError, Relocated:  # another runner takes over
            if runs := self._open.pop(workspace, None):
                await runs.stop()
            raise
        finally:
            if workspace in self._open and not self._open[workspace].runs:
                del self._open[workspace]

    async def _serve(self, workspace: str, proposal: int) -> None:
        before = None
        while True:
            await self._workspaces.catch_up(workspace)
            head = await self._workspaces.view(workspace)
            if runs := self._open.get(workspace):
                await runs.stop_unwanted(head.gate.queue if head else ())
            if head is None or all(entry.proposal != proposal for entry in head.gate.queue):
                return
            memory = await self._memory_of(head)
            await self._restore_places(head, memory)
            chosen = memory.backlog.choose(head.gate.queue, loop_time())
            if chosen and memory.slowest is None:
                await self._recall_durations(head, chosen[0].job_id, memory)
            is_checking = bool((await self._runs_of(head, memory)).runs) or memory.has_pass_beside_stack
            if not chosen or (not is_checking and await self._expects_more(head, chosen, memory)):
                await asyncio.sleep(LOOK_SECONDS / 2)
                continue
            state = (head.base, head.changes, chosen, memory.moves)
            if state == before:
                raise Unavailable("gate", "its last step had no effect on the queue", "It is retried")
            before = state
            await self._step(head, chosen, memory)

    async def serve_before_commit(self, workspace: str) -> None:
        """Work on the queue before a user's commit is checked, if the last run was also for a commit.

        Otherwise a user who commits often would starve the agents' proposals.
        """
        head = await self._workspaces.view(workspace)
        if head is None or not head.gate.queue:
            return
        memory = await self._memory_of(head)
        if memory.moves == memory.moves_at_commit:
            await self.serve(workspace, head.gate.queue[0].proposal)

    async def land_commit(self, task: Task, merged: MergedCommit) -> None:
        """Run the check on the head merged with a new commit of the user, and land the commit if it passes.

        The tasks of one gate run one at a time, so the queue is not served meanwhile. If no work of an agent
        has landed yet, the queued proposals share the commit's run instead of waiting for it.

        Raises:
            AgentError: it has not passed. One run is enough for that, since nobody is blamed.
        """
        head = merged.head
        memory = await self._memory_of(head)
        if memory.slowest is None:
            await self._recall_durations(head, task.job_id, memory)
        memory.moves_at_commit = memory.moves
        record = self._writer.record(task, merged.proposed)
        stack = await Stack.on(self._workspaces, head).with_commit(record, merged.blobs)
        if stack is None:
            raise AgentError("it does not fit the present head")
        run = None
        if all(change.commit for change in await self._workspaces.changes(head.name)):
            run = await self._check_commit(task, stack, memory, gives_way=True)
            if run is None and await self._land_below_queue(task, merged, stack, memory):
                return
        run = run or await self._check_commit(task, stack, memory)
        if run is None or not run.has_passed:
            raise AgentError("it has not passed the check on the present head")
        if landed := await _head_after(merged):
            await self._record_head(landed, run)

    async def _check_commit(
        self, task: Task, stack: Stack, memory: CheckMemory, *, gives_way: bool = False
    ) -> CheckRun | None:
        """Check a stack that begins with a commit. None if it can't land, or `gives_way` to the queue."""
        head = stack.head
        settings = _settings(head)
        size = len(stack.items)
        queued = replace(stack, items=stack.items[1:])
        seconds = memory.time_limit(size, settings.seconds, is_slow=False)
        request = CheckRequest(
            stack,
            size,
            seconds,
            reuse=Reuse.SAME_TREE,
            is_fresh=settings.fresh_check,
            prepare_seconds=seconds,
        )

        async def can_land() -> bool:
            return await self._is_current(queued, size) and await is_awaited(self._workspaces, task)

        async def is_wanted() -> bool:
            return not (gives_way and await self._read_queue(head)) and await can_land()

        if not await is_wanted():
            return None
        run = await run_while(
            is_wanted, self.checks.run(request, self.checks.make_step_id(head), ()), math.inf
        )
        return run if await can_land() else None

    async def _land_below_queue(
        self, task: Task, merged: MergedCommit, alone: Stack, memory: CheckMemory
    ) -> bool:
        """Land a commit if it passes with queued changes on top. The next step lands those by that pass."""
        stack_on = partial(stack_queue, self.files, self.records, limit=memory.batch_size)
        checked, _ = await stack_on(alone, entries=await self._read_queue(alone.head))
        queued = checked.items[1:]
        run = await self._check_commit(task, checked, memory) if queued else None
        if run is None or not run.has_passed:
            return False
        if landed := await _head_after(merged):
            entries = [item.entry for item in queued]
            stack, _ = await stack_on(Stack.on(self._workspaces, landed), entries=entries)
            if [item.changed for item in stack.items] == [item.changed for item in queued]:
                await self._move_to(stack, memory)
                memory.add(memory.trees[-1], run, run.seconds)
        return True

    async def _read_queue(self, head: WorkspaceView) -> Sequence[QueueEntry]:
        now = await self._workspaces.view(head.name)
        return now.gate.queue if now else ()

    async def _restore_places(self, head: WorkspaceView, memory: CheckMemory) -> bool:
        """Put the proposals that have returned unchanged back in their places. Return whether one has."""
        has_restored = False
        for entry in filter(memory.backlog.has_vacated_place, head.gate.queue):
            record = await self.records.proposal(head.name, entry.proposal)
            if record is not None and isinstance(record.payload, Proposed):
                has_restored |= memory.backlog.restore_place(entry, record.payload)
        return has_restored

    async def _expects_more(
        self, head: WorkspaceView, chosen: Sequence[QueueEntry], memory: CheckMemory
    ) -> bool:
        """Return whether a short wait may save a run."""
        now = self._writer.now()
        if len(chosen) >= memory.batch_size:
            return False
        if abs(now - chosen[-1].since) / 1000 < MAX_CARRY_SECONDS and await self._is_stacking(chosen):
            return True
        patience = wait_for_others(memory.latest)
        has_just_returned = abs(now - memory.returned_at) / 1000 < patience
        if has_just_returned and await self._lacks_only(memory.returned, chosen):
            return not await self._has_runner_to_spare(head, memory)
        waited = abs(now - chosen[0].since) / 1000  # the author's clock may be ahead
        if waited >= MAX_WAIT_RUNS * memory.latest:
            return False
        working = await self._working_tasks(chosen[0].job_id, chosen)
        if working and self.are_checking and await self.are_checking(working):
            memory.last_expected = now
        waited_in_vain = min(waited, (now - memory.last_expected) / 1000)
        may_get_more = working is None or len(working) > 0
        if len(chosen) == 1 and memory.last_expected <= chosen[0].since:  # see `_is_joined`
            patience = wait_alone(memory.latest)
        if may_get_more and wait_alone(memory.latest) <= waited_in_vain < patience:
            return not await self._has_runner_to_spare(head, memory)
        return may_get_more and waited_in_vain < patience

    async def _has_runner_to_spare(self, head: WorkspaceView, memory: CheckMemory) -> bool:
        """Return whether a later change would get a run of its own, so that this one need not wait."""
        if wait_for_others(memory.latest) <= wait_alone(memory.latest):  # the wait costs less than a run
            return False
        return await self.checks.checker.count_free_runs(Stack.on(self._workspaces, head)) > 1

    async def _is_stacking(self, chosen: Sequence[QueueEntry]) -> bool:
        job = await self._job(chosen[-1].job_id)  # a busy job has other agents, which are waited for too
        return job is not None and is_stacking(job, {entry.task_id for entry in chosen})

    async def _job(self, job_id: str) -> JobState | None:
        """Return a job; None if there is none, or it is too busy to be read."""
        with suppress(TornState):
            return await self.jobs.job(job_id) if self.jobs and job_id else None
        return None

    async def _is_joined(self, head: WorkspaceView, memory: CheckMemory) -> bool:
        """Return whether a second change has come so soon that a single one's first run should restart."""
        first, *others = head.gate.queue
        waited = abs(self._writer.now() - first.since) / 1000
        is_open = wait_alone(memory.latest) <= waited < wait_for_others(memory.latest)
        if others or memory.runs_on(1) or not is_open:
            return False
        return len(await self._read_queue(head)) > 1

    async def _lacks_only(self, returned: QueueEntry | None, chosen: Sequence[QueueEntry]) -> bool:
        """Return whether a change that was sent back is the last one of the job that has these proposals."""
        if returned is None or self.jobs is None:
            return False
        if any(entry.job_id != returned.job_id or entry.task_id == returned.task_id for entry in chosen):
            return False
        return await self._working_tasks(returned.job_id, (*chosen, returned)) == []

    async def _working_tasks(self, job_id: str, known: Sequence[QueueEntry] = ()) -> list[str] | None:
        """Return the tasks whose changes have yet to come; None if the job is too busy to be read.

        The tasks of the `known` proposals are left out, since a job learns of them later than the gate.
        """
        try:
            job = await self.jobs.job(job_id) if self.jobs and job_id else None
        except TornState:
            return None
        if job:
            arrived = {entry.task_id for entry in known}
            return [task_id for task_id in tasks_on_the_way(job) if task_id not in arrived]
        return []

    async def check_head(
        self,
        head: WorkspaceView,
        task: Task,
        work: CheckWork,
        log: CommandLog | None = None,
        control: ReadControl | None = None,
    ) -> Checked:
        """Run a job's last check on the workspace's head, and record whether the head has passed.

        No run is needed if the job's changes have already passed the gate, and did so from scratch if `work`
        asks for that. `control` reads the user's branch, with which a failure is compared.
        """
        green = head.gate.green
        is_enough = work.has_changes and (head.gate.fresh == green or not work.is_fresh)
        # The gate's record does not show whether the checks of other folders have counted. Only a run does.
        is_enough = is_enough and not any(other.control for other in _settings(head).other_checks)
        if green is not None and green >= task.after and head.gate.is_green_at(green) and is_enough:
            if log is not None:
                log.note(f"[not run again: snapshot {green} has passed the gate]")
            return Checked(
                snapshot=green, passed=True, executed=True, exit_code=0, detail="It has passed the gate."
            )
        seconds = task.time_limit * 2 / 3
        if control and work.is_fresh and (known := find_false_pass(head, await self._job(task.job_id))):
            alone = await (await control()).run(seconds, Reuse.SAME_TREE)
            if alone.has_passed:
                return known
        runs: list[CheckRun] = []
        stack = Stack.on(self._workspaces, head)

        async def run(limit: float, reuse: Reuse) -> CheckRun:
            request = CheckRequest(
                stack,
                0,
                min(_settings(head).seconds, limit),
                log=log,
                reuse=reuse if head.gate.red is None else Reuse.NONE,
                is_fresh=work.is_fresh,
                job_id=task.job_id,
                max_core_wait=task.deadline_seconds / WAIT_SHARE,
                split=runs[-1].split if runs else Split(),
            )
            runs.append(await self.checks.run(request, self.checks.make_step_id(head), runs))
            return runs[-1]

        checked = await run_last_check(run, head.changes, seconds, control, is_flaky=head.gate.flaky > 0)
        if checked.passed:
            note_success(_check_step(head))
        else:
            if may_be_workers_fault(checked):
                self._suspect_runner(head, runs[-1])
            self._suspect_tools(_check_step(head), stack, 0, runs[-1])
        is_excused = work.may_excuse and checked.effect is Effect.NO_WORSE
        await self._record_head(head, runs[-1], is_excused=is_excused)
        return msgspec.structs.replace(checked, needs_pass=green is not None and not is_excused)

    def _suspect_runner(self, head: WorkspaceView, run: CheckRun) -> None:
        """Let another runner try before the head counts as red, unless that failure was to be expected."""
        settings = _settings(head)
        # If these very files have passed, a sick runner may have recorded the failure while it was alone.
        is_known_red = head.gate.red is not None and head.gate.green != head.changes
        has_turned_red = has_ever_passed(head) and not is_known_red
        lacks_report = bool(settings.check_report) and run.junit is None
        stack = Stack.on(self._workspaces, head)
        if has_turned_red or lacks_report or run.status is CheckOutcome.NOT_STARTED:
            with self._forgetting_if_repeated(head):
                suspect_worker(_check_step(head), run.cause, self._self_test(stack, 0, run))
        elif run.junit is None:  # nothing shows that this is the expected failure
            self._suspect_tools(_check_step(head), stack, 0, run)

    def _suspect_tools(self, step: str, stack: Stack, prefix: int, run: CheckRun) -> None:
        with self._forgetting_if_repeated(stack.head):
            suspect_tools(
                step, run.cause, self._self_test(stack, prefix, run), is_unstarted=run.may_lack_tool
            )

    def _self_test(self, stack: Stack, prefix: int, run: CheckRun) -> SelfTest:
        seconds = _settings(stack.head).seconds
        request = CheckRequest(stack, prefix, seconds, is_fresh=run.provenance.is_fresh, split=None)

        async def passes_again() -> bool:
            return (await self.checks.checker.run(request)).has_passed

        return passes_again

    @contextmanager
    def _forgetting_if_repeated(self, head: WorkspaceView) -> Iterator[None]:
        try:
            yield
        except Unavailable:
            self._memories.pop(head.name, None)  # its failed runs must not count against a change later
            raise

    async def record_preflight(self, head: WorkspaceView, checked: Checked) -> None:
        """Record that a snapshot has passed or failed a preflight, and remember how long that took."""
        (await self._memory_of(head)).measure_preflight(checked)
        clean = self.checks.clean
        status = CheckOutcome.PASSED if checked.passed else CheckOutcome.FAILED
        run = CheckRun(status, clean(checked.detail), cause=clean(checked.cause))
        await self._record_head(head, run, counts=checked.counts)

    async def _record_head(
        self,
        head: WorkspaceView,
        run: CheckRun,
        *,
        is_excused: bool = False,
        counts: CheckCounts | None = None,
    ) -> None:
        gate = head.gate
        is_fresh = run.provenance.is_fresh and run.has_passed
        is_known = gate.is_green_at(head.changes) if run.has_passed else gate.red == head.changes
        if not is_known or is_excused or (is_fresh and gate.fresh != head.changes):
            output = self.checks.quote_failure(run)
            checked = HeadChecked(
                head=head.changes,
                passed=run.has_passed,
                output=output,
                is_fresh=is_fresh,
                cause=run.cause,
                is_excused=is_excused,
                counts=counts or run.counts,
            )
            await self.checks.write(head.name, checked)

    async def _step(self, head: WorkspaceView, chosen: Sequence[QueueEntry], memory: CheckMemory) -> None:
        bottom = Stack.on(self._workspaces, head)
        stack, conflicting = await stack_queue(self.files, self.records, bottom, memory.batch_size, chosen)
        await self._write(conflicting)
        stack = await self._within_quotas(stack)
        if not stack.items:
            return
        await self._move_to(stack, memory)
        runs = await self._runs_of(head, memory)
        runs.collect()
        await runs.stop(lambda run: run.tree not in memory.trees)
        if len(chosen) > 1 and any(memory.backlog.is_slow(item.entry) for item in stack.items):
            return  # a slow change has come again, and the next step leaves it for later
        # Only the same files show whether the other runner is at fault: a change may repair the head.
        if has_failed_elsewhere(_check_step(head)):
            await runs.stop()
            if not await self._run_and_wait(
                stack, runs, await self._evidence(stack, head, memory), StartRun(0)
            ):
                return
            if memory.runs_on(0) and memory.runs_on(0)[-1].has_passed:
                note_success(_check_step(head))
        await self._search(stack, runs)

    async def _runs_of(self, head: WorkspaceView, memory: CheckMemory) -> OpenRuns:
        runs = self._open.get(head.name)
        if runs is None or runs.memory is not memory:
            if runs is not None:  # they have other settings, or count for another workspace of this name
                await runs.stop()
            runs = self._open[head.name] = OpenRuns(self.checks, self.snapshots, memory)
        return runs

    async def _recall_durations(self, head: WorkspaceView, job_id: str, memory: CheckMemory) -> None:
        """Take over what another runner has measured, or a hanging change would get the whole time limit."""
        job = await self._job(job_id)
        checked = preflight_of(job) if job else None
        if checked and (checked.passed or checked.is_red):
            memory.measure_preflight(checked)
        elif head.gate.queue:
            record = await self.records.proposal(head.name, head.gate.queue[0].proposal)
            proposed = record.payload if record else None
            if isinstance(proposed, Proposed) and proposed.terms.earlier_check_seconds:
                memory.measure(proposed.terms.earlier_check_seconds)
                memory.warm = math.inf
        if head.gate.usual_seconds > memory.latest:
            memory.measure(head.gate.usual_seconds)

    async def _search(self, stack: Stack, runs: OpenRuns) -> None:
        """Make the policy's moves, until one changes the queue or its order."""
        head = stack.head
        memory = runs.memory
        has_suspect_first = False
        while True:
            evidence = await self._evidence(stack, head, memory)
            evidence = replace(evidence, first=replace(evidence.first, is_put_first=has_suspect_first))
            head = await self._take_note_of_head(head, evidence, memory)
            match next_move(evidence):
                case LandBatch(size=size, basis=basis):
                    # The finder has seen the whole stack, but perhaps not this part of it.
                    stack = await self._within_quotas(stack, size)
                    if len(stack.items) >= size:
                        await self._land(stack, runs, size, basis)
                        memory.note_landing(size)
                    goes_on = 0 < len(stack.items) < size
                case Postpone() as move:
                    await self._postpone(stack, memory, move)
                    goes_on = False
                case SendBack() as move:
                    await self._send_back(stack, memory, move, evidence)
                    goes_on = False
                case PutFirst(position=position):
                    reordered = await self._put_first(stack, memory, position)
                    stack, has_suspect_first = reordered or stack, reordered is not None
                    goes_on = True
                case PutBack():
                    memory.moves += 1
                    goes_on = False
                case StartRun() as move:
                    goes_on = await self._run_and_wait(stack, runs, evidence, move)
            if not goes_on:
                return

    async def _take_note_of_head(
        self, head: WorkspaceView, evidence: Evidence, memory: CheckMemory
    ) -> WorkspaceView:
        """Record the head's verdict if there is one, and return the head as it is then."""
        is_green = evidence.is_green
        if is_green is None:
            return head
        if is_green:
            memory.backlog.unblock()
        else:
            self._suspect_runner(head, evidence.head)
        await self._record_head(head, evidence.head)
        is_fresh = evidence.head.provenance.is_fresh
        return replace(
            head, gate=after_check(head.gate, head.changes, has_passed=is_green, is_fresh=is_fresh)
        )

    async def _put_first(self, stack: Stack, memory: CheckMemory, position: int) -> Stack | None:
        """Return a stack with one proposal first; None if the proposals give other files in that order."""
        entries = [item.entry for item in stack.items]
        entries.insert(0, entries.pop(position - 1))
        memory.backlog.note_put_first(entries[0])
        reordered = await self._stack_again(stack, entries)
        if reordered is None or memory.tree_of(reordered, position) != memory.trees[position]:
            return None
        await self._move_to(reordered, memory)
        return reordered

    async def _stack_again(self, stack: Stack, entries: Sequence[QueueEntry]) -> Stack | None:
        """Return a stack of exactly these proposals on the same head; None if one does not fit."""
        bottom = Stack.on(self._workspaces, stack.head)
        other, _ = await stack_queue(self.files, self.records, bottom, len(entries), entries)
        return other if len(other.items) == len(entries) else None

    async def _within_quotas(self, stack: Stack, size: int | None = None) -> Stack:
        """Cut a stack off before a campaign's change, among the first `size`, that misses its quota."""
        if self.quotas is None:
            return stack
        items = stack.items[:size]
        passed, returned, marked = await self.quotas.screen(replace(stack, items=items))
        if returned is not None and not passed:
            await self._write([returned])
        for position, item in marked:
            stack = replace(stack, items=(*stack.items[:position], item, *stack.items[position + 1 :]))
        if passed == len(items):
            return stack
        return replace(stack, items=stack.items[:passed])

    async def _land(self, stack: Stack, runs: OpenRuns, size: int, basis: Basis) -> None:
        """Land a batch, unless a proposal has to go back first because it weakens tests."""
        memory = runs.memory
        runs.note_landing(item.entry for item in stack.items[:size])
        await runs.stop(lambda run: not run.proposals)
        passes = [run for run in memory.runs_on(size) if run.has_passed and not run.tests]
        is_fresh = any(run.provenance.is_fresh for run in passes)
        is_warm = basis is Basis.PASSED and not is_fresh and any(run.is_warm for run in passes)
        stack = replace(stack, is_fresh=is_fresh, is_warm=is_warm)
        if basis is Basis.PASSED:
            memory.backlog.note_pass()
            await self._note_wrong_caches(stack, memory, size)
            if size == 1:  # in a batch, another change may have added the program
                note_success(_change_step(stack))
        verdicts = [run for run in memory.runs_on(size) if run.is_verdict]
        has_head_failed = bool(latest_failures([run for run in memory.runs_on(0) if run.is_verdict]))
        if verdicts and (basis is not Basis.PASSED or (is_warm and has_head_failed)):
            run = verdicts[-1]
            output = self.checks.quote_failure(run)
            stack = replace(stack, red_output=output, red_cause=run.cause, red_counts=run.counts)
        records = stack.batch(size, basis)
        is_current = partial(self._is_current, stack, size)
        if self.snapshots is not None:
            inspection = Inspection(self.snapshots, self.checks, stack, memory, runs.choose_step(stack.head))
            records = await run_while(is_current, inspection.records(size, basis), math.inf) or []
        early = [item for item in stack.items[:size] if item.proposed.terms.earlier_check_seconds is not None]
        for job_id in sorted({item.entry.job_id for item in early}):
            if not await run_while(is_current, self._wait_until_cleared(job_id), math.inf):
                return
        if await is_current():
            await self._write(records)
            for record in records:
                if isinstance(record.payload, Proposed) and record.payload.stamp is not None:
                    memory.backlog.note_landed(record.task_id)

    async def _wait_until_cleared(self, job_id: str) -> JobState:
        """Return a job once its preflight allows changes to land. A bad verdict voids them instead."""

        async def look() -> JobState | None:
            job = await self._job(job_id)
            return job if job and is_cleared(job) else None

        if (job := await poll(look, (0.05, LOOK_SECONDS), MAX_VERDICT_SECONDS)) is None:
            raise Unavailable("trial run", "it has no verdict yet, so no change can land", "It is retried")
        return job

    async def _note_wrong_caches(self, stack: Stack, memory: CheckMemory, size: int) -> None:
        """Record the jobs whose changes have failed a warm run, and have now passed as they were."""
        entries = [item.entry for item in stack.items[:size]]
        has_failed = any(run.is_warm and run.status is CheckOutcome.FAILED for run in memory.runs_on(size))
        misled = {entry.job_id for entry in entries if has_failed or memory.backlog.has_failed_warm(entry)}
        for job_id in sorted(misled.difference(stack.head.gate.misled_jobs)):
            await self.checks.write(stack.head.name, CacheMisled(job_id=job_id))

    async def _memory_of(self, head: WorkspaceView) -> CheckMemory:
        ends = await self._workspaces.forgotten_at(head.name)
        memory = self._memories.get(head.name)
        if (
            memory is None
            or (memory.base, memory.forgotten_at) != (head.base, ends)
            or memory.head > head.changes
        ):
            memory = CheckMemory(head.base, head.changes, forgotten_at=ends)
            self._memories[head.name] = memory
        return memory

    async def _move_to(self, stack: Stack, memory: CheckMemory) -> None:
        head = stack.head
        landed = await self._workspaces.changes(head.name, memory.head, head.changes)
        if memory.head + len(landed) != head.changes:
            self._memories.pop(head.name, None)
            raise Unavailable("projection", "it was lost, and is being rebuilt", "Wait a moment")
        memory.move_to(stack, landed)

    async def _evidence(self, stack: Stack, head: WorkspaceView, memory: CheckMemory) -> Evidence:
        gate = head.gate
        first = stack.items[0]
        standing = memory.backlog.standing_of(first, loop_time(), patience_within(_settings(head).seconds))
        if gate.distrusts_caches and memory.backlog.may_tell_early(first.entry):
            # After a false pass, one goal is expected to fail, so git need not prove that to its author.
            standing = replace(standing, free={*standing.free, Doubt.EARLY})
        is_pass_inherited = await self._is_pass_inherited(head, first.entry.job_id)
        if is_pass_inherited and all(run.failed_prerequisite is None for run in memory.runs_on(0)):
            # The user's commits have made the head red, so there is no outage to wait for.
            standing = replace(standing, expired={*standing.expired, Doubt.HEAD})
        # One of the working agents may be about to repair the head.
        if Doubt.HEAD in standing.expired and await self._working_tasks(first.entry.job_id) != []:
            standing = replace(standing, expired=set(standing.expired) - {Doubt.HEAD})
        may_be_warm = _settings(head).fresh_check and gate.trusts_caches(first.entry.job_id)
        newest = await self._workspaces.view(head.name) or head  # a run of this step may have been flaky
        job = await self._job(first.entry.job_id)
        return Evidence(
            runs=[memory.runs_on(prefix) for prefix in range(len(stack.items) + 1)],
            first=standing,
            may_go_first={n for n, item in enumerate(stack.items, 1) if memory.backlog.may_go_first(item)},
            is_flaky=newest.gate.flaky > 0,
            has_failed_lately=memory.has_failed_lately,
            was_green=has_ever_passed(head),
            is_pass_inherited=is_pass_inherited,
            has_head_passed=gate.green == head.changes,
            is_head_red=gate.red == head.changes,
            is_half_landed=gate.next_in_batch is not None and gate.next_in_batch.head == head.changes,
            # `recheck` can't run the tests of another directory.
            can_recheck=bool(_settings(head).recheck) and not _settings(head).other_checks,
            prefers_warm=may_be_warm and is_much_cheaper(memory.warm, memory.latest),
            may_land_warm=may_land_warm(replace(stack, head=newest), job),
            warm_pass=find_warm_pass(replace(stack, head=newest), job, memory),
            is_head_warm=is_head_warm(head),
            needs_check=first.proposed.needs_check,
            added={
                prefix: [path for path, before, _ in item.changed if before is None]
                for prefix, item in enumerate(stack.items, 1)
            },
            deleted={
                prefix: [path for path, entry in stack.edited(prefix).items() if entry is None]
                for prefix in range(1, len(stack.items) + 1)
            },
        )

    async def _is_pass_inherited(self, head: WorkspaceView, job_id: str) -> bool:
        """Return whether the result has passed only before the user's commits that the head has now."""
        gate = head.gate
        if gate.green is None:
            return head.base.has_passed
        if gate.green == head.changes:
            return False
        job = await self._job(job_id)  # if it is busy, the next move reads it again
        return job is not None and job.purpose.is_update

    async def _run_and_wait(self, stack: Stack, runs: OpenRuns, evidence: Evidence, move: StartRun) -> bool:
        """Schedule the runs for a move, and wait until one ends. False: the queue must be stacked again."""
        memory = runs.memory
        if move.is_proof and await self._gives_way(stack, memory):
            return False
        memory.moves += 1
        schedule = schedule_runs(evidence, move, runs.on_stack())
        wanted = [runs.find(stack, one) for one in (schedule.needed, *schedule.kept)]
        await runs.stop(lambda run: run.tree in memory.trees and run not in wanted and not run.task.done())
        if needed := wanted[0]:
            needed.is_needed = True
        else:
            prefix = schedule.needed.prefix
            split = choose_split(evidence, schedule.needed)
            runs.start(stack, schedule.needed, split, is_search=is_search(evidence, prefix), is_needed=True)
        without_suspect = None
        if schedule.may_skip_suspect:
            without_suspect = await self._stack_again(stack, [item.entry for item in stack.items[1:]])
        spare = SpareRuns(runs, stack, evidence, schedule, without_suspect)
        # A later restart would cost the stack more time than it saves the reworks.
        restarts_until = min(run.began for run in runs.runs) + stack.head.gate.usual_seconds / 2
        first = stack.items[0].entry

        async def is_wanted() -> bool:
            if move.is_proof and await self._gives_way(stack, memory):
                return False
            now = await self._workspaces.view(stack.head.name) or stack.head
            may_be_overtaken = await self._restore_places(now, memory) or memory.backlog.is_slow(first)
            if may_be_overtaken and memory.backlog.choose(now.gate.queue, loop_time())[:1] != (first,):
                return False
            if not await self._is_current(stack, max(1, move.prefix)):
                return False
            has_arrival = schedule.welcomes_arrivals and self._has_arrival(stack, now, memory)
            if await spare.start(has_arrival=has_arrival):
                return False
            await spare.start_fallbacks()
            has_reworks = loop_time() < restarts_until and _has_new_reworks(stack, now, memory)
            if has_reworks or (len(runs.runs) == 1 and await self._is_joined(stack.head, memory)):
                await runs.stop()
                return False
            return True

        try:
            if needed:  # a new run has not taken its places yet, so they would count as idle
                await spare.start(has_arrival=False)
            has_ended = await run_while(is_wanted, runs.wait_for_one(), math.inf)
        finally:
            runs.wanted = 0
        runs.collect()
        # Further spare runs with a withdrawn proposal would each be stopped at once.
        return bool(has_ended) and await self._is_current(stack, len(stack.items))

    def _has_arrival(self, stack: Stack, now: WorkspaceView, memory: CheckMemory) -> bool:
        """Return whether a new change has waited long enough for those that arrive together with it."""
        is_campaign = any(item.proposed.terms.quota for item in stack.items)  # its finder runs on each stack
        if is_campaign or len(stack.items) >= memory.batch_size:
            return False
        arrived = (entry for entry in now.gate.queue if entry not in stack.head.gate.queue)
        return any(abs(self._writer.now() - entry.since) / 1000 >= ROUND_SECONDS for entry in arrived)

    async def _gives_way(self, stack: Stack, memory: CheckMemory) -> bool:
        """Return whether a user's correction would wait behind the proof of the first proposal's blame."""
        queue = await self._read_queue(stack.head)
        jobs = {job_id: await self._job(job_id) for job_id in sorted({entry.job_id for entry in queue})}
        corrections = set()
        for entry in queue:
            job = jobs[entry.job_id]
            if job and (state := job.tasks.get(entry.task_id)) and state.task.messages:
                corrections.add(entry.proposal)
        return memory.backlog.give_way(stack.items[0].entry, corrections)

    async def _is_current(self, stack: Stack, size: int) -> bool:
        """Return whether the first proposals of a stack are still queued, on the same head."""
        now = await self._workspaces.view(stack.head.name)
        if now is None or (now.base, now.changes) != (stack.head.base, stack.head.changes):
            return False
        return all(item.entry in now.gate.queue for item in stack.items[:size])

    async def _postpone(self, stack: Stack, memory: CheckMemory, move: Postpone) -> None:
        entry = stack.items[0].entry
        memory.moves += 1
        memory.backlog.postpone(entry, move.doubt, loop_time(), memory.moves + 1)
        await self._writer.report_delay(task_for(stack, 1), f"{_WAITS_FOR[move.doubt]}: {move.run.cause}")

    async def _send_back(self, stack: Stack, memory: CheckMemory, move: SendBack, evidence: Evidence) -> None:
        head = stack.head
        entry = stack.items[0].entry
        with self._forgetting_if_repeated(head):
            current_relocation().check_cache()
        self._suspect_tools(_change_step(stack), stack, 1, move.run)
        contested = await self._find_collision(stack, move) if evidence.first.has_agent else ()
        is_joint = bool(stack.items[0].proposed.parts)
        failed = rejection_of(
            move, evidence, head.changes, entry.proposal, self.checks.clean, is_joint=is_joint
        )
        failed = msgspec.structs.replace(failed, contested=contested)
        await self._writer.append(
            self._writer.of_round(head.name, entry.job_id, entry.task_id, entry.round, failed)
        )
        memory.note_rejection(entry, self._writer.now(), can_recheck=evidence.can_recheck)
        if contested and not failed.failed_tests:  # the others may collide too, and spoil the repair's run
            memory.returned = None
        if move.doubt is not None:
            memory.backlog.note_question(entry, move.doubt, move.run, loop_time(), contested)

    async def _find_collision(self, stack: Stack, move: SendBack) -> tuple[str, ...]:
        if move.doubt not in (None, Doubt.EARLY) or move.is_unproven:
            return ()
        first = stack.items[0]
        queued = first.record.payload
        assert isinstance(queued, Proposed), "only proposals are queued"
        changes = await self._workspaces.changes(stack.head.name, queued.start, stack.head.changes)
        landed = (
            file for change in changes if change.task_id != first.entry.task_id for file in change.files
        )
        return find_contested_folders(first.changed, landed)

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


async def _head_after(merged: MergedCommit) -> WorkspaceView | None:
    """Land a commit. Return the new head, unless that differs from the one that was checked."""
    answer = await merged.land()
    if answer is not None and (answer.kind, answer.change) == (AnswerKind.LANDED, merged.head.changes + 1):
        return replace(merged.head, changes=answer.change)
    return None


def _has_new_reworks(stack: Stack, now: WorkspaceView, memory: CheckMemory) -> bool:
    """Return whether reworks have come during the first run of their stack, and could share that run."""
    size = len(stack.items)
    reworks = find_finished_reworks(now.claims, now.gate, {item.entry.proposal for item in stack.items})
    has_new = bool(reworks.difference(entry.proposal for entry in stack.head.gate.queue))
    return has_new and size + len(reworks) <= memory.batch_size and not memory.runs_on(size)


def _check_step(head: WorkspaceView) -> str:
    return f"the check of snapshot {head.changes}"


def _change_step(stack: Stack) -> str:
    return f"{_check_step(stack.head)} with proposal {stack.items[0].entry.proposal}"


def _settings(head: WorkspaceView) -> GateSettings:
    assert head.base.gate is not None, "the workspace has a gate"
    return head.base.gate
