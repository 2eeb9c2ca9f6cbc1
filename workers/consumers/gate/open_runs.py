"""Keeps the runs of one workspace's check going while the gate lands, rejects and stacks anew.

A run belongs to a tree, not to a step. So the run of changes A and B goes on after A has landed, and is then
the run of B alone. It also outlives the gate's task, since the task for the next proposal follows at once.
"""

import asyncio
import math
from collections.abc import Callable, Collection, Iterable
from copy import copy
from dataclasses import dataclass, field, replace

from codeconvoy.schemas.workspace.state import QueueEntry
from codeconvoy.workers.checks.blame import latest_failures
from codeconvoy.workers.checks.runs.passes import Reuse
from codeconvoy.workers.checks.spread import Split
from codeconvoy.workers.consumers.gate.checker import CheckRequest
from codeconvoy.workers.consumers.gate.evidence import CheckRun
from codeconvoy.workers.consumers.gate.inspection import Inspection
from codeconvoy.workers.consumers.gate.memory import CheckMemory
from codeconvoy.workers.consumers.gate.recorded_checks import RecordedChecks
from codeconvoy.workers.consumers.gate.search import StartRun
from codeconvoy.workers.consumers.gate.stack import Stack
from codeconvoy.workers.consumers.gate.warm import is_head_new
from codeconvoy.workers.runtime.projection.protocol import WorkspaceView
from codeconvoy.workers.snapshots.snapshots import Snapshots
from codeconvoy.workers.tasks.run_while import LOOK_SECONDS, run_while
from codeconvoy.workers.waiting.running_time import loop_time


@dataclass(eq=False, slots=True)
class OpenRun:
    """A run of the check that has started, and whose result is not in the gate's `CheckMemory` yet."""

    tree: int
    move: StartRun
    """The move that has started it, with the prefix of that time."""
    proposals: set[int]
    """The offsets of its proposals that have not landed."""
    began: float
    is_needed: bool
    task: asyncio.Task[tuple[CheckRun, float] | None] = field(init=False)
    """Returns the run and its duration; None if the run was no longer wanted."""

    def is_wanted(self, queue: Collection[QueueEntry]) -> bool:
        queued = {entry.proposal for entry in queue}
        if self.move.prefix == 0:
            return bool(queued)
        return bool(self.proposals) and self.proposals <= queued


@dataclass(eq=False, repr=False)
class OpenRuns:
    """Starts, stops and collects the runs of one workspace's check, several of which may go on at once."""

    checks: RecordedChecks
    snapshots: Snapshots | None
    memory: CheckMemory
    step: str = ""
    """The id that overlapping runs share on the log: see `CheckBegun.step`."""
    wanted: int = 0
    """The number of spare runs that have found no idle runner."""
    runs: list[OpenRun] = field(default_factory=list)

    @property
    def age(self) -> float:
        """The seconds since the oldest run has begun."""
        return max((loop_time() - run.began for run in self.runs), default=0.0)

    def on_stack(self) -> list[StartRun]:
        """Return the ongoing runs that check a prefix of the current stack, each with its prefix now.

        For example, a run that began on proposals A and B has prefix 1 once A has landed.
        """
        trees = list(enumerate(self.memory.trees))
        return [
            replace(run.move, prefix=prefix)
            for run in self.runs
            for prefix, tree in trees
            if tree == run.tree
        ]

    def find(self, stack: Stack, move: StartRun) -> OpenRun | None:
        tree = self.memory.tree_of(stack, move.prefix)
        same_tree = (run for run in self.runs if run.tree == tree)
        return next((run for run in same_tree if replace(run.move, prefix=move.prefix) == move), None)

    def choose_step(self, head: WorkspaceView) -> str:
        """Return the `CheckBegun.step` for a new run: that of the ongoing runs, or else a new id.

        Runs that overlap share this id, so that screens show all of them.
        """
        if not self.runs:
            self.step = self.checks.make_step_id(head)
        return self.step

    def start(self, stack: Stack, move: StartRun, split: Split, *, is_search: bool, is_needed: bool) -> None:
        step = self.choose_step(stack.head)
        proposals = {item.entry.proposal for item in stack.items[: move.prefix]}
        run = OpenRun(self.memory.tree_of(stack, move.prefix), move, proposals, loop_time(), is_needed)
        request = self._request(stack, move)
        request = replace(request, split=split, is_search=is_search, is_needed=lambda: run.is_needed)
        earlier = list(self.memory.runs.get(run.tree, ()))
        inspection = self._inspection_beside(stack, move) if is_needed and not earlier else None

        async def is_wanted() -> bool:  # the gate may be busy with other tasks
            now = await stack.below.view(stack.head.name)
            return now is not None and run.is_wanted(now.gate.queue)

        work = self._run(request, step, earlier, inspection, self.memory.moves)
        run.task = asyncio.create_task(run_while(is_wanted, work, math.inf))
        self.runs.append(run)

    def _request(self, stack: Stack, move: StartRun) -> CheckRequest:
        settings = stack.head.base.gate
        assert settings is not None, "only a workspace with a gate has a stack"
        memory = self.memory
        first = stack.items[0].entry
        seconds = memory.time_limit(move.prefix, settings.seconds, is_slow=memory.backlog.is_slow(first))
        # The runs for blame may differ only in the change: if one has installed, all do.
        failures = (run for tree in memory.trees for run in latest_failures(memory.runs[tree]))
        needs_fresh = settings.fresh_check or any(run.provenance.has_prepared for run in failures)
        # A control run is never from memory. The first look at a new head is no control run.
        is_control = move.prefix == 0 and not (is_head_new(stack.head) and not memory.runs_on(0))
        return CheckRequest(
            stack,
            move.prefix,
            seconds,
            move.tests,
            arguments=move.arguments,
            reuse=Reuse.NONE if is_control else Reuse.SAME_TREE,
            is_fresh=needs_fresh and not (move.tests or move.is_warm),
            is_warm=move.is_warm,
            job_id=first.job_id,
            prepare_seconds=seconds if seconds < settings.seconds else None,
        )

    def _inspection_beside(self, stack: Stack, move: StartRun) -> Inspection | None:
        """Return the inspection whose old tests run beside a run that is likely to land."""
        is_guide = bool(move.tests) or (move.is_warm and move.prefix < len(stack.items))
        if self.snapshots is None or is_guide or move.prefix == 0 or stack.head.gate.red is not None:
            return None
        # The copy keeps this stack's prefixes, whatever the gate stacks meanwhile.
        return Inspection(self.snapshots, self.checks, stack, copy(self.memory), self.step)

    async def _run(
        self,
        request: CheckRequest,
        step: str,
        earlier: list[CheckRun],
        inspection: Inspection | None,
        order: int,
    ) -> tuple[CheckRun, float]:
        began = loop_time()
        ended: list[tuple[CheckRun, float]] = []

        async def run_check() -> CheckRun:
            run = await self.checks.run(request, step, earlier)
            if not run.has_passed:
                place = self.memory.moves  # a run that has begun meanwhile is no control for this failure
            elif run.provenance.has_older_pass:
                place = 0  # once this prefix is the head, an older pass must not count as a later run
            else:
                place = order
            is_cut_short = run.timed_out and request.prepare_seconds is not None
            run = replace(run, is_cut_short=is_cut_short, order=place, was_alone=request.prefix == 1)
            ended.append((run, loop_time() - began))
            return run

        await (inspection.run_old_tests_beside(run_check(), request.prefix) if inspection else run_check())
        return ended[0]

    async def wait_for_one(self) -> bool:
        """Wait until a run has ended, which may be one that starts meanwhile."""
        while (tasks := [run.task for run in self.runs]) and not any(task.done() for task in tasks):
            await asyncio.wait(tasks, timeout=LOOK_SECONDS, return_when=asyncio.FIRST_COMPLETED)
        return True

    def collect(self) -> None:
        """Add the runs that have ended to the memory.

        Raises:
            Unavailable: one could not run. The others go on, and count at the next try.
        """
        for run in [run for run in self.runs if run.task.done()]:
            self.runs.remove(run)
            if (result := run.task.result()) is not None:
                ended, seconds = result
                if run.move.is_warm and not ended.is_warm:  # there is nothing to reuse
                    self.memory.warm = math.inf
                self.memory.add(run.tree, ended, seconds)

    def note_landing(self, entries: Iterable[QueueEntry]) -> None:
        landed = {entry.proposal for entry in entries}
        for run in self.runs:
            run.proposals -= landed

    async def stop_unwanted(self, queue: Collection[QueueEntry]) -> None:
        await self.stop(lambda run: not run.is_wanted(queue))

    async def stop(self, is_useless: Callable[[OpenRun], bool] = lambda run: True) -> None:
        """Stop some runs, and wait until they have ended."""
        useless = list(filter(is_useless, self.runs))
        self.runs = [run for run in self.runs if run not in useless]
        for run in useless:
            run.task.cancel()
        await asyncio.gather(*(run.task for run in useless), return_exceptions=True)
