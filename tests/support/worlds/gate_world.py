"""A workspace in memory with a real gate, whose check is a function of the files."""

import asyncio
import dataclasses
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import nullcontext
from random import Random
from types import SimpleNamespace
from typing import Any

from msgspec.structs import replace

from codeconvoy.schemas.job.branch.gate import gate_task
from codeconvoy.schemas.job_facts import Queued
from codeconvoy.schemas.parts.gate_records import CheckOutcome, GateSettings, HeadChecked
from codeconvoy.schemas.proposals import ProposalPayload, ProposalRecord, Proposed
from codeconvoy.schemas.results import Checked
from codeconvoy.schemas.tasks import CheckWork, Task
from codeconvoy.schemas.workspace.landing import Verdict
from codeconvoy.schemas.workspace.state import GateState, QueueEntry
from codeconvoy.workers.checks.runs.junit import JunitReport, ReportedTest
from codeconvoy.workers.checks.runs.outcome import Provenance
from codeconvoy.workers.consumers.gate.checker import CheckRequest
from codeconvoy.workers.consumers.gate.evidence import CheckRun
from codeconvoy.workers.consumers.gate.gate import Gate
from codeconvoy.workers.consumers.gate.recorded_checks import RecordedChecks
from codeconvoy.workers.consumers.runner.executor import RunnerTasks
from codeconvoy.workers.result.last_check import ReadControl
from tests.simulation.loop import SimulationLoop
from tests.support.fakes.workspaces import NAME
from tests.support.worlds.task_world import Files, TaskWorld

LIMIT_SECONDS = 1_000
WHOLE_SECONDS, RECHECK_SECONDS = 3.0, 0.1
"""The durations that runs report."""
MAX_STEPS = 500_000


class GateWorld(TaskWorld):
    """Each file is a test, which fails if it contains `broken`, or `needs NAME` without such a file.

    Like pytest, `recheck` runs nothing if one of its tests does not exist.
    """

    def __init__(self, files: Mapping[str, bytes], *, width: int = 1, has_report: bool = False) -> None:
        self.loop = SimulationLoop(Random(0), MAX_STEPS, lambda task: None, lambda error: False)
        """Its clock jumps over the gate's pauses."""
        super().__init__(files, gate=GateSettings(seconds=LIMIT_SECONDS, recheck="recheck" * has_report))
        self.writer = dataclasses.replace(self.writer, now=lambda: int(self.loop.time() * 1000))
        self.requests: list[CheckRequest] = []
        self.interfere: Callable[[CheckRequest], Awaitable[CheckRun | None]] | None = None
        """Called in each run. Its result, if any, replaces the check's."""
        self._has_report = has_report
        self.gate = Gate(self.files, self.log, RecordedChecks(self, self.writer))
        self.width = width
        """The number of runs that the runners can make at once."""
        self._busy = 0
        self.executor = runner_with(self.gate, self.log, self.merger)
        if not _failures(files):  # as a preflight does
            self.log.add(self.record(HeadChecked(head=0, passed=True), ""))

    @property
    def state(self) -> GateState:
        return self.log.workspace.gate

    def record(self, payload: ProposalPayload, task: str, round_: int = 1) -> ProposalRecord:
        return replace(super().record(payload, task, round_), timestamp=int(self.loop.time() * 1000))

    def queue(self, task: str, files: Files, **fields: Any) -> Verdict:
        """Propose edits that have to pass the gate."""
        return self.propose(files, task, is_gated=True, **fields)

    def measure(self, seconds: float) -> None:
        """Let a preflight pass in this time."""
        checked = Checked(passed=True, executed=True, exit_code=0, seconds=seconds)
        asyncio.run(self.gate.record_preflight(asyncio.run(self.log.view(NAME)), checked))

    def first_task(self) -> Task:
        """Return the gate's task for the oldest queued proposal."""
        entry = self.state.queue[0]
        return gate_task(NAME, "j", Queued(task_id=entry.task_id, round=entry.round, proposal=entry.proposal))

    def drain(self, *, disputes: bool = True) -> None:
        """Do the tasks of the gate and of merges until none is left.

        With `disputes`, a change whose failure was shown early comes again, so that blame is proved.
        """
        self.merge()
        while self.state.queue:
            queue = self.state.queue
            assert not self.loop.run_until_complete(self.handle(self.executor, self.first_task()))
            for entry in queue:
                answer = self.log.workspace.round(entry.task_id).answer
                if disputes and answer and answer.is_early:
                    self._propose_again(entry)
            self.merge()

    def _propose_again(self, entry: QueueEntry) -> None:
        record = asyncio.run(self.log.proposal(NAME, entry.proposal))
        proposed = replace(record.payload, merge=None)
        self.log.add(self.record(proposed, entry.task_id, entry.round + 1))

    def last_check(self, control: ReadControl | None = None, **work: bool) -> Checked:
        """Run the check with which a job ends."""
        task = replace(
            gate_task(NAME, "j", Queued(task_id="check", round=1, proposal=0)),
            work=CheckWork(command="check", **work),
            after=self.log.workspace.changes,
        )
        head = asyncio.run(self.log.view(NAME))
        return self.loop.run_until_complete(self.gate.check_head(head, task, task.work, control=control))

    def blamed(self) -> set[str]:
        """Return the tasks that the gate has sent back."""
        rounds = self.log.workspace.rounds.items()
        answers = {task: known.answer for task, known in rounds if known.answer}
        return {task for task, answer in answers.items() if answer.check_output and not answer.is_head_red}

    async def count_free_runs(self, stack) -> int:
        """See `Checker`."""
        return max(0, self.width - self._busy)

    async def run(self, request: CheckRequest) -> CheckRun:
        """See `Checker`."""
        self._busy += 1
        try:
            return await self._check(request)
        finally:
            self._busy -= 1

    async def _check(self, request: CheckRequest) -> CheckRun:
        self.requests.append(request)
        files = self.holds()
        for path, entry in request.stack.edited(request.prefix).items():
            files.pop(path, None)
            if entry is not None:
                files[path] = request.stack.blobs[entry.blob]
        if self.interfere and (other := await self.interfere(request)):
            return other
        seconds = RECHECK_SECONDS if request.tests else WHOLE_SECONDS
        if not files.keys() >= set(request.tests):
            return CheckRun(CheckOutcome.FAILED, "not found", seconds=seconds)
        failed = _failures(files) & frozenset(request.tests or files)
        outcome = CheckOutcome.FAILED if failed else CheckOutcome.PASSED
        report = report_of(failed, set(files).intersection(request.tests or files) - failed)
        return CheckRun(
            outcome,
            f"FAILED {sorted(failed)}",
            report if self._has_report else None,
            arguments={test: test for test in failed},
            provenance=Provenance(is_fresh=request.is_fresh),
            seconds=seconds,
        )


def runner_with(gate, workspaces, stub) -> RunnerTasks:
    """Return the runner's executor with a real gate, and with a stub executor in place of the sandboxes."""

    def execute(task, work, head=None):
        return stub.execute(task)

    def propose(task, snapshot, result):
        return Proposed(snapshot=snapshot, terms=task.terms, result=result, agent_id="", role=task.role)

    sandboxed = dict.fromkeys(("test", "trial", "preflight", "check", "find"), execute)
    others = {"close": stub.close, "recording": lambda task: nullcontext(), "propose": propose}
    return RunnerTasks(gate, workspaces, SimpleNamespace(**sandboxed, **others, control=lambda *_: None))


def report_of(failed: Iterable[str], passed: Iterable[str] = ()) -> JunitReport:
    """Return a report with tests of these names."""
    return JunitReport(*(frozenset(ReportedTest(name, name) for name in names) for names in (passed, failed)))


def _failures(files: Mapping[str, bytes]) -> frozenset[str]:
    return frozenset(
        path
        for path, text in files.items()
        if b"broken" in text or (text.startswith(b"needs ") and text.split()[1].decode() not in files)
    )
