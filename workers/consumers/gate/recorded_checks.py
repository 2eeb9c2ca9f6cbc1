"""Runs checks, and records their start and end on `proposals`, without secrets."""

import asyncio
import logging
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import count

from codeconvoy.schemas import ids
from codeconvoy.schemas.parts.gate_records import (
    CheckBegun,
    CheckEnded,
    CheckOutcome,
    CheckProgress,
    GateRecord,
)
from codeconvoy.schemas.text.excerpts import (
    MAX_CAUSE_CHARS,
    MAX_REASON_CHARS,
    first_lines,
    last_lines,
    without_colours,
)
from codeconvoy.workers.checks.blame import latest_failures
from codeconvoy.workers.consumers.gate.checker import Checker, CheckRequest
from codeconvoy.workers.consumers.gate.evidence import CheckRun
from codeconvoy.workers.credentials.redact import PATTERN_REDACTOR, Redact
from codeconvoy.workers.runtime.engine.handler import OUTAGE_ERRORS
from codeconvoy.workers.runtime.projection.protocol import WorkspaceView
from codeconvoy.workers.tasks.proposal_writer import ProposalWriter
from codeconvoy.workers.tasks.redact_results import clean_text

MAX_NAMED_TESTS = 20
WRITE_SECONDS = 3.0
"""The time for recording the end of a run: its worker may be shutting down."""

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class RecordedChecks:
    """Runs checks for the gate, and writes the start, progress and end of each run to `proposals`."""

    checker: Checker
    writer: ProposalWriter
    redact: Redact = PATTERN_REDACTOR
    _numbers: Iterator[int] = field(default_factory=count)

    def make_step_id(self, head: WorkspaceView) -> str:
        """Return a new id for runs that go on at the same time: see `CheckBegun.step`."""
        return ids.derived("step", head.name, head.changes, self.writer.source, self.writer.now())

    async def run(self, request: CheckRequest, step: str, earlier: Sequence[CheckRun]) -> CheckRun:
        """Run the check once. `earlier` are the runs on the same tree."""
        head = request.stack.head
        clock = asyncio.get_running_loop().time
        begun = CheckBegun(
            run_id=ids.derived("run", step, next(self._numbers)),
            head=head.changes,
            tasks=tuple(item.entry.task_id for item in request.stack.items[: request.prefix]),
            is_recheck=bool(request.tests or request.unedited) or request.is_warm,
            step=step,
            commit=next((item.proposed.commit for item in request.stack.items), ""),
        )
        started = clock()
        run = CheckRun(CheckOutcome.CANCELLED)
        try:
            await self.write(head.name, begun)
            run = await self.checker.run(
                replace(request, report=partial(self._report, head.name, begun.run_id))
            )
            run = replace(
                run,
                output=self.clean(run.output),
                cause=self.clean(run.cause),
                tests=request.tests,
                is_warm=request.is_warm and not run.provenance.is_fresh,
            )
            return run
        finally:
            await self._try_to_write(head.name, self._ended(begun, run, earlier, clock() - started))

    def quote_failure(self, run: CheckRun) -> str:
        """Return a run's failure in at most `MAX_REASON_CHARS` characters; empty if the run has passed.

        The text is cut here, since the fold would keep only the end of a longer one, and lose the first
        error.
        """
        if run.has_passed:
            return ""
        if run.failures and run.status is CheckOutcome.FAILED:
            return first_lines(self.clean(run.explain()), MAX_REASON_CHARS)
        return last_lines(run.output, MAX_REASON_CHARS)

    async def _report(self, workspace: str, run_id: str, commands: tuple[str, ...]) -> None:
        await self._try_to_write(workspace, CheckProgress(run_id=run_id, commands=self.test_names(commands)))

    async def _try_to_write(self, workspace: str, record: CheckProgress | CheckEnded) -> None:
        try:
            async with asyncio.timeout(WRITE_SECONDS):
                await self.write(workspace, record)
        except (*OUTAGE_ERRORS, TimeoutError) as error:  # the run's result still counts
            logger.warning("a run of the check of workspace %s was not recorded: %r", workspace, error)

    async def write(self, workspace: str, record: GateRecord) -> None:
        await self.writer.append(self.writer.ownerless(workspace, "", record))

    def clean(self, output: str) -> str:
        return clean_text(without_colours(output), self.redact)

    def test_names(self, tests: Sequence[str]) -> tuple[str, ...]:
        return tuple(clean_text(test, self.redact, MAX_CAUSE_CHARS) for test in tests[:MAX_NAMED_TESTS])

    def _ended(
        self, begun: CheckBegun, run: CheckRun, earlier: Sequence[CheckRun], seconds: float
    ) -> CheckEnded:
        ended = [run for run in earlier if run.failed_prerequisite is None and not run.is_cut_short]
        failures = latest_failures([run for run in ended if run.is_verdict])
        if not failures and run.earlier_failure:
            failures = [CheckRun(CheckOutcome.FAILED, self.clean(run.earlier_failure))]
        is_flaky = run.has_passed and run.is_verdict and bool(failures)
        shown = failures[-1] if is_flaky else run
        failure_output = self.quote_failure(shown)
        return CheckEnded(
            run_id=begun.run_id,
            head=begun.head,
            tasks=begun.tasks,
            is_recheck=begun.is_recheck,
            outcome=run.status,
            seconds=seconds,
            is_flaky=is_flaky,
            is_remembered=run.provenance.is_remembered,
            output=failure_output,
            failed_tests=self.test_names(sorted(shown.failed_tests)),
        )
