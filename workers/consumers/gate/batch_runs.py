"""Makes the check runs by which `Inspection` finds out whether a batch of proposals weakens tests.

There are two kinds: the whole check with the proposals, and the head's old tests on the proposals' new code.
If possible, only the affected old tests run, selected by name. A failure of such a run counts only if the new
versions of these tests pass when they are selected in the same way, since a test may need the others, or the
command may demand a coverage. Otherwise the whole check runs with the old tests.
"""

import asyncio
from dataclasses import dataclass, field, replace

from codeconvoy.schemas import ids
from codeconvoy.schemas.parts.gate_records import GateSettings
from codeconvoy.workers.checks.runs.junit import JunitReport, argument_for
from codeconvoy.workers.checks.runs.passes import Reuse
from codeconvoy.workers.consumers.gate.checker import CheckRequest, paths_from_every_folder
from codeconvoy.workers.consumers.gate.evidence import CheckRun
from codeconvoy.workers.consumers.gate.memory import CheckMemory
from codeconvoy.workers.consumers.gate.recorded_checks import RecordedChecks
from codeconvoy.workers.consumers.gate.stack import Stack
from codeconvoy.workers.ecosystems.catalog import arguments_for_tests
from codeconvoy.workers.snapshots.snapshots import SnapshotTree
from codeconvoy.workers.weakening import by_runs
from codeconvoy.workers.weakening.by_diff import TestDiff
from codeconvoy.workers.weakening.by_runs import RunResult
from codeconvoy.workers.weakening.source_tests import SourceTest

MAX_SELECTED = 200
"""The most tests that are named on a command line."""


@dataclass(slots=True)
class BatchRuns:
    """Runs the check, or old tests, on the first n proposals of one stack, each when it is first needed."""

    checks: RecordedChecks
    stack: Stack
    memory: CheckMemory
    step: str
    _whole: dict[int, CheckRun] = field(default_factory=dict)
    _results: dict[int, RunResult] = field(default_factory=dict)

    @property
    def settings(self) -> GateSettings:
        assert self.stack.head.base.gate is not None, "only a workspace with a gate has a stack"
        return self.stack.head.base.gate

    async def result(self, prefix: int) -> RunResult:
        """Return the result of the latest run of the whole check on a prefix."""
        if prefix not in self._results:
            self._results[prefix] = _result_of(await self._whole_run(prefix))
        return self._results[prefix]

    async def with_old_tests(
        self, head: SnapshotTree, prefix: int, diff: TestDiff, selected: list[SourceTest], attempt: int
    ) -> RunResult:
        """Run the head's version of the tests on the code of a stack's first `prefix` proposals.

        Only the `selected` tests run if the command can select them. If that list is empty, all tests run.
        """
        if not diff.changes_code:
            return await self.result(0)
        # An old test may hang on the new code, while the queue waits.
        seconds = self.memory.time_limit(prefix, self.settings.seconds, is_slow=False)
        whole = CheckRequest(
            self.stack, prefix, seconds, unedited=tuple(diff.test_paths), reuse=Reuse.SAME_TREE
        )
        if arguments := await self.arguments_for(head, selected):
            named = replace(whole, tests=tuple(map(str, selected)), arguments=arguments)
            old = await self._run(named, attempt)
            if old.has_passed or (await self._run(replace(named, unedited=()), attempt)).has_passed:
                return by_runs.with_unselected(_result_of(old), await self.result(0), selected)
        return _result_of(await self._run(whole, attempt))

    async def arguments_for(self, head: SnapshotTree, tests: list[SourceTest]) -> tuple[str, ...]:
        """Return the arguments that make `recheck` or the check run only these tests; () if impossible."""
        if not 0 < len(tests) <= MAX_SELECTED or self.settings.other_checks:
            return ()
        before = await self._whole_run(0)
        if not before.has_passed:
            return ()
        if self.settings.recheck:
            return await asyncio.to_thread(_recheck_arguments, head, before.junit or JunitReport(), tests)
        check = self.stack.head.base.check
        if isinstance(check, str):
            return arguments_for_tests(check, [test.name for test in tests])
        return ()

    async def _whole_run(self, prefix: int) -> CheckRun:
        if prefix in self._whole:
            return self._whole[prefix]
        known = self.memory.runs_on(prefix)
        ended = (run for run in known if not run.is_cut_short)
        whole = [run for run in ended if run.is_verdict or (run.is_warm and run.has_passed)]
        # A pass that is known only from the log has no output, and no report.
        if whole and (whole[-1].output or not self.settings.check_report):
            run = whole[-1]
        else:
            # The head's report may be that of the pass which has stood for the preflight.
            reuse = Reuse.SAME_TREE if prefix else Reuse.SAME_FILES
            request = CheckRequest(self.stack, prefix, self.settings.seconds, reuse=reuse)
            run = await self._run(request, 0)
            if whole and not run.has_passed:
                run = await self._run(request, 1)
            if run.has_passed and not prefix:  # the next batch may be stacked on the same head
                known.append(run)
        self._whole[prefix] = run
        return run

    async def _run(self, request: CheckRequest, attempt: int) -> CheckRun:
        step = ids.derived(self.step, attempt) if attempt else self.step
        return await self.checks.run(request, step, ())


def _recheck_arguments(head: SnapshotTree, report: JunitReport, tests: list[SourceTest]) -> tuple[str, ...]:
    reported = {str(case): case for case in report.passed | report.skipped}
    cases = by_runs.cases_of(tests, reported)
    if len(cases) > MAX_SELECTED or not all(by_runs.cases_of([test], cases) for test in tests):
        return ()
    files = paths_from_every_folder(head)
    arguments = {argument_for(reported[case], files) for case in cases}
    if "" in arguments:
        return ()
    return tuple(sorted(arguments))


def _result_of(run: CheckRun) -> RunResult:
    report = run.junit or JunitReport()
    tests = (report.passed, report.failed, report.skipped)
    passed, failed, skipped = (frozenset(str(test) for test in some if not test.is_module) for some in tests)
    return RunResult(run.has_passed, run.output, passed, failed, skipped)
