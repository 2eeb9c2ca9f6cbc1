"""Audits the gate: only changes that passed the check may count as green, and be published.

The rules are checked record by record, while the audit folds `proposals` again.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import override

from codeconvoy.orchestrator.admin.audit.report import Check, Report
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.parts.gate_records import HeadChecked, Stamp
from codeconvoy.schemas.proposals import ProposalRecord, Proposed, Void
from codeconvoy.schemas.results import Published
from codeconvoy.schemas.topics import Topics
from codeconvoy.schemas.workspace.state import Workspace
from codeconvoy.workers.consumers.detector.conflict_detector import Detector
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Record
from codeconvoy.workers.runtime.bus.records import decoded


@dataclass(slots=True)
class GateHistory:
    """What the audit has seen of one workspace's gate: which snapshots passed, and which rounds ended.

    It is built from the records themselves, so that it can check the detector's fold.
    """

    passed: set[int] = field(default_factory=set)
    """The snapshots that have passed the check."""
    published: set[int] = field(default_factory=lambda: {0})
    ended: set[tuple[str, int]] = field(default_factory=set)
    """The rounds that have landed or were voided."""
    batch: list[Stamp] = field(default_factory=list)
    """The stamps of the current batch that have landed so far, in order."""

    def violations(self, before: Workspace, record: ProposalRecord, after: Workspace) -> Iterator[str]:
        """Note one record of `proposals`, and yield a description of each rule of the gate that it breaks.

        `before` and `after` are the workspace's state around the record.
        """
        match record.payload:
            case Void():
                self.ended.add((record.task_id, record.round))
            case HeadChecked(head=head, passed=True):
                self.passed.add(head)
            case Proposed(result=Published() as published):
                yield from self._check_publication(published)
            case Proposed() as proposed:
                yield from self._check_landing(before, record, proposed, after)
        was = before.gate.green
        green = after.gate.green
        if green != was and (green is None or not (was or 0) <= green <= after.changes):
            yield f"the last green change has moved from {was} to {green}, with the head at {after.changes}"
        elif green != was and green not in self.passed:
            yield f"change {green} is green, and has not passed the check"

    def _check_publication(self, published: Published) -> Iterator[str]:
        number = published.change
        is_exempt = published.is_unchecked or number == published.rewritten or number in self.published
        if not is_exempt and number not in self.passed:
            yield f"{published.branch!a} was moved to change {number}, which has not passed the check"
        self.published.add(number)

    def _check_landing(
        self, before: Workspace, record: ProposalRecord, proposed: Proposed, after: Workspace
    ) -> Iterator[str]:
        stamp = proposed.stamp
        round_ = (record.task_id, record.round)
        if after.changes > before.changes:
            if round_ in self.ended:
                yield f"change {after.changes} has landed after its round had ended"
            if stamp is None and proposed.terms.is_gated and not proposed.commit:
                yield f"change {after.changes} has bypassed the queue"
            if stamp is None:
                self.batch = []
            self.ended.add(round_)
        # A proposal whose edits are all there already lands in its batch without a number.
        answer = after.round(record.task_id).answer
        is_new = answer != before.round(record.task_id).answer
        if stamp is not None and is_new and answer is not None and answer.kind is AnswerKind.LANDED:
            is_first = stamp.position == 1 and stamp.head == before.changes
            if is_first:
                self.batch = [stamp]
            elif self.batch:
                self.batch = [*self.batch, stamp]
            else:
                self.batch = []
            expected = [(stamp.batch, position) for position in range(1, stamp.position + 1)]
            if [(queued.batch, queued.position) for queued in self.batch] != expected:
                yield f"change {after.changes} has not landed on the files with which it was checked"
            elif stamp.is_green:
                self.passed.add(after.changes)


class AuditedDetector(Detector):
    """The detector's fold, which also adds each violation of the gate's rules to the audit's report."""

    def __init__(self, codec: Codec, topics: Topics, report: Report) -> None:
        super().__init__(codec, topics)
        self._report = report
        self._histories = defaultdict[str, GateHistory](GateHistory)

    @override
    def step(self, state: Workspace, record: Record, now: int) -> tuple[Workspace, Sequence[Outgoing]]:
        after, outputs = super().step(state, record, now)
        if after.base is not None and after.base.gate is not None:
            proposal = decoded(self._codec, record, ProposalRecord)
            for what in self._histories[after.name].violations(state, proposal, after):
                self._report.add(Check.GATE, after.name, what)
        return after, outputs
