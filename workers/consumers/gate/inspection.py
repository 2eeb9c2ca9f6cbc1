"""Finds out which proposals of a batch weaken tests or the check, just before the batch lands.

The test report of the whole batch is compared with that of the head. If the batch edits existing tests, their
old versions also run on the new code, at the same time as the batch's own run. If the diffs don't show which
proposal has caused a finding, runs on fewer proposals find it by bisection.
"""

import asyncio
from collections.abc import Awaitable, Collection
from dataclasses import dataclass, field, replace

import msgspec

from codeconvoy.schemas.parts.findings import CheckFinding, FindingKind, for_record
from codeconvoy.schemas.parts.gate_records import Basis, GateSettings
from codeconvoy.schemas.proposals import ProposalRecord, Proposed
from codeconvoy.schemas.workspace.protection import must_explain
from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.runs.causes import find_failed_tests
from codeconvoy.workers.checks.weakening import judge_edits_of
from codeconvoy.workers.consumers.gate.batch_runs import BatchRuns
from codeconvoy.workers.consumers.gate.checker import with_prefix
from codeconvoy.workers.consumers.gate.evidence import CheckRun
from codeconvoy.workers.consumers.gate.memory import CheckMemory
from codeconvoy.workers.consumers.gate.recorded_checks import RecordedChecks
from codeconvoy.workers.consumers.gate.stack import Stack, Stacked
from codeconvoy.workers.snapshots.snapshots import Snapshots, SnapshotTree
from codeconvoy.workers.snapshots.update import FileChange
from codeconvoy.workers.waiting.backoff import sleep_unless
from codeconvoy.workers.weakening import by_runs
from codeconvoy.workers.weakening.by_diff import TestDiff
from codeconvoy.workers.weakening.by_runs import RunResult
from codeconvoy.workers.weakening.judge import Judgement
from codeconvoy.workers.weakening.source_tests import SourceTest

HEAD_START = 0.2
"""Old tests that run by name begin after this share of the batch's own run. Any sooner, they would slow down
its install, and be wasted on code that fails at once."""


@dataclass(slots=True)
class Inspection:
    """Examines one batch of proposals for weakened tests, just before the gate lands it."""

    snapshots: Snapshots
    checks: RecordedChecks
    stack: Stack
    memory: CheckMemory
    step: str
    _runs: BatchRuns = field(init=False)
    _diffs: dict[tuple[int, int], Judgement] = field(default_factory=dict)
    _found: dict[int, Collection[CheckFinding]] = field(default_factory=dict)
    """The findings of each prefix."""

    def __post_init__(self) -> None:
        self._runs = BatchRuns(self.checks, self.stack, self.memory, self.step)

    async def run_old_tests_beside(self, verdict: Awaitable[CheckRun], prefix: int) -> None:
        """Await the check run `verdict`, and meanwhile run the head's old tests on the same new code.

        The old tests run only if the first `prefix` proposals edit tests, and are stopped if the check fails.
        """
        if self.memory.slowest is None:  # their time limit has to come from that run
            await verdict
            return
        head_start = HEAD_START * self.memory.slowest
        has_passed = asyncio.Event()

        async def run_old_tests() -> None:
            head = await self.snapshots.read(self.stack.head.name, self.stack.head.changes)
            diff = (await self._diff(head, 0, prefix)).tests
            if not self._needs_old_tests(diff):
                return
            if await self._runs.arguments_for(head, await self._select(head, prefix, diff)):
                await sleep_unless(has_passed, head_start)
            await self._with_old_tests(head, prefix, diff, 0)

        running = asyncio.create_task(run_old_tests())
        try:
            if (await verdict).has_passed:
                has_passed.set()
                await running
        finally:
            running.cancel()
            await asyncio.gather(running, return_exceptions=True)

    async def records(self, size: int, basis: Basis) -> list[ProposalRecord]:
        """Return the records that land the first `size` proposals, each with the tests that it weakens.

        If a proposal must first go back to its agent or its reviewers because of such a finding, only the
        records that send proposals back are returned, and nothing lands.

        Raises:
            Unavailable: no check can run now.
        """
        head = await self.snapshots.read(self.stack.head.name, self.stack.head.changes)
        items = [
            item._replace(proposed=await self._judge(head, position, size, basis))
            for position, item in enumerate(self.stack.items[:size], 1)
        ]
        returned = (_returned(item, is_first=item is items[0]) for item in items)
        return list(filter(None, returned)) or replace(self.stack, items=tuple(items)).batch(size, basis)

    @property
    def _settings(self) -> GateSettings:
        return self._runs.settings

    async def _judge(self, head: SnapshotTree, position: int, size: int, basis: Basis) -> Proposed:
        proposed = self.stack.items[position - 1].proposed
        own = await self._diff(head, position - 1, position)
        changed = list[CheckFinding]()
        if basis is Basis.UNCHECKED:  # a later change may fix the rest, and the job would then succeed
            outputs = (text for run in self.memory.runs_on(0) for text in (run.output, run.cause))
            failures = [test for output in outputs for test in find_failed_tests(output) or [output]]
            rewritten = by_runs.failing_among(own.tests.edited, failures)
            findings = own.findings + [
                CheckFinding(kind=FindingKind.REWRITTEN, name=name) for name in rewritten
            ]
            evades = bool(by_runs.failing_among((test for test, _ in own.tests.weakened), failures))
        else:
            after = await self._runs.result(size)
            own = replace(own, tests=await self._without_idle_skips(own.tests, size))
            findings = own.findings + [
                finding
                for finding in await self._by_runs(head, size)
                if await self._author(head, finding, size) == position
            ]
            late = _edits_after_failure(proposed, own.tests)
            has_report = bool(after.listed and self._settings.check_report)  # not only another directory's
            findings, changed = by_runs.split_changed(findings, late, has_report=has_report)
            evades = bool(findings) and by_runs.evades_failure(
                own.tests, findings, await self._runs.result(0), after
            )
        terms = msgspec.structs.replace(
            proposed.terms, has_failed_check=proposed.terms.has_failed_check or evades
        )
        silenced = tuple(
            finding for finding in proposed.weakened if finding.silences
        )  # found before it was proposed
        weakened = self._for_record(findings, proposed.reason) + silenced
        tests = tuple(finding.name for finding in self._for_record(changed, ""))
        return msgspec.structs.replace(proposed, weakened=weakened, changed_tests=tests, terms=terms)

    def _for_record(self, findings: Collection[CheckFinding], reason: str) -> tuple[CheckFinding, ...]:
        named = (
            msgspec.structs.replace(finding, name=self.checks.redact(finding.name)) for finding in findings
        )
        return for_record(named, reason)

    async def _without_idle_skips(self, diff: TestDiff, prefix: int) -> TestDiff:
        if not self._settings.check_report:
            return diff
        before = await self._runs.result(0)
        after = await self._runs.result(prefix)
        return await asyncio.to_thread(by_runs.without_idle_skips, diff, before, after)

    async def _author(self, head: SnapshotTree, finding: CheckFinding, size: int) -> int:
        """Return the position of the proposal with which a finding of the whole batch appears."""
        if finding.kind is FindingKind.OUTDATED:
            diffs = [(await self._diff(head, index, index + 1)).tests for index in range(size)]
            editors = by_runs.editors_of(finding.name, diffs)
            # Without a late edit, the test is only listed as adapted, which is worth no further run.
            if len(editors) == 1 or (editors and not await self._late_edits(head, size)):
                return editors[0] + 1
        without = 0
        with_it = size
        while with_it - without > 1:
            middle = (without + with_it) // 2
            if finding in await self._by_runs(head, middle):
                with_it = middle
            else:
                without = middle
        return with_it

    async def _diff(self, head: SnapshotTree, low: int, high: int) -> Judgement:

        def judge() -> Judgement:
            old, new = (with_prefix(head, self.stack, prefix) for prefix in (low, high))
            edits = []
            for path, entry in sorted(new.files.since(old.files).items()):
                content = new.contents.read(entry.blob) if entry else None
                edits.append(FileChange(path, old.files.get(path), entry, content))
            return judge_edits_of(old, edits, CheckSetup.of_gate(self.stack.head.base))

        if (low, high) not in self._diffs:
            self._diffs[low, high] = await asyncio.to_thread(judge)
        return self._diffs[low, high]

    async def _by_runs(self, head: SnapshotTree, prefix: int) -> Collection[CheckFinding]:
        """Return what runs show of a prefix, beyond its diff."""
        if prefix in self._found:
            return self._found[prefix]
        diff = await self._without_idle_skips((await self._diff(head, 0, prefix)).tests, prefix)
        findings = list[CheckFinding]()
        if self._settings.check_report:
            before = await self._runs.result(0)
            after = await self._runs.result(prefix)
            findings += await asyncio.to_thread(by_runs.lost_tests, diff, before, after)
        if self._needs_old_tests(diff):
            before = await self._runs.result(0)
            after = await self._runs.result(prefix)

            async def outdated(attempt: int) -> list[CheckFinding]:
                old = await self._with_old_tests(head, prefix, diff, attempt)
                return by_runs.outdated_tests(diff, before, after, old)

            first = await outdated(0)
            second = await outdated(1) if first and await self._needs_proof(head, prefix) else first
            findings += [finding for finding in first if finding in second]
        self._found[prefix] = dict.fromkeys(findings)
        return self._found[prefix]

    def _needs_old_tests(self, diff: TestDiff) -> bool:
        return diff.alters_tests or (diff.moves_tests and not self._settings.check_report)

    async def _with_old_tests(
        self, head: SnapshotTree, prefix: int, diff: TestDiff, attempt: int
    ) -> RunResult:
        known = self.memory.old_tests
        key = (self.memory.trees[0], self.memory.trees[prefix], attempt)
        if key not in known:
            selected = await self._select(head, prefix, diff)
            known[key] = await self._runs.with_old_tests(head, prefix, diff, selected, attempt)
        return known[key]

    async def _select(self, head: SnapshotTree, prefix: int, diff: TestDiff) -> list[SourceTest]:
        # Other files may import a fixture, so all tests run if one was edited after a failure.
        return [] if None in await self._late_edits(head, prefix) else diff.affected

    async def _needs_proof(self, head: SnapshotTree, prefix: int) -> bool:
        """Return whether one failed run is not enough: it may be flaky, or would send a proposal back."""
        if self.stack.head.gate.flaky > 0:
            return True
        if (await self._runs.result(0)).has_passed:
            return bool(await self._late_edits(head, prefix))
        return any(item.proposed.terms.has_failed_check for item in self.stack.items[:prefix])

    async def _late_edits(self, head: SnapshotTree, prefix: int) -> list[SourceTest | None]:
        late = []
        for position, item in enumerate(self.stack.items[:prefix], 1):
            own = await self._diff(head, position - 1, position)
            late += _edits_after_failure(item.proposed, own.tests)
        return late


def _edits_after_failure(proposed: Proposed, diff: TestDiff) -> list[SourceTest | None]:
    """Return the tests that were edited after the check had failed; see `TestDiff.edits`."""
    if not proposed.terms.has_failed_check:
        return []
    early = set(proposed.early_test_edits)
    return [test for digest, test in diff.edits.items() if digest not in early]


def _returned(item: Stacked, *, is_first: bool) -> ProposalRecord | None:
    """Return the record that sends a proposal back to its agent or its reviewers; None if it may land."""
    queued = item.record.payload
    judged = item.proposed
    assert isinstance(queued, Proposed), "only proposals are queued"
    if not must_explain(judged):
        is_known = {(finding.kind, finding.name) for finding in judged.weakened} <= {
            (finding.kind, finding.name) for finding in queued.weakened
        }
        if is_known or judged.approval is None or not judged.approval.ballots:
            return None
        judged = msgspec.structs.replace(judged, terms=msgspec.structs.replace(judged.terms, hold=True))
    # A later one may be merged with the proposals before it, which have not landed.
    edits = judged if is_first else queued
    again = msgspec.structs.replace(edits, weakened=judged.weakened, terms=judged.terms, approval=None)
    return item._replace(proposed=again).dequeued(None)
