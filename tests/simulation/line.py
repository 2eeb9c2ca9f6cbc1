"""The log of a workspace, read once more by rules that are simpler than the fold's.

The fold says what became of each record. Here that is compared with a plain list of trees, one for each
change: nothing is merged, indexed or remembered about rounds but what has landed.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.events import Entry, Strategy
from codeconvoy.schemas.proposals import Close, Edit, ProposalRecord, Proposed, WorkspaceOpened
from codeconvoy.schemas.workspace.landing import Verdict, fold
from codeconvoy.schemas.workspace.state import Workspace
from codeconvoy.workers.runtime.projection.contents import contents_of

Tree = Mapping[str, Entry]


@dataclass(slots=True)
class Line:
    """The changes of one workspace."""

    contents: dict[str, bytes]
    """By blob id: at first those in the repository, then also those on the log."""
    workspace: Workspace
    trees: list[Tree] = field(default_factory=lambda: [{}])
    """The files as each change left them; first the base tree."""
    problems: list[str] = field(default_factory=list)
    landed: dict[tuple[str, int], int] = field(default_factory=dict)
    """The change of each round of a task."""
    _records: dict[int, ProposalRecord] = field(default_factory=dict)
    _answers: dict[tuple[str, int], Answer] = field(default_factory=dict)
    _closed: set[str] = field(default_factory=set)

    def add(self, record: ProposalRecord, offset: int) -> Verdict:
        """Fold a record, and see that what became of it is right."""
        self._records[offset] = record
        self.contents |= dict(contents_of(record))
        before = self.workspace
        self.workspace, verdict = fold(before, record, offset)
        payload = record.payload
        if isinstance(payload, WorkspaceOpened) and not verdict.is_repeat:
            self.trees[0] = {**self.trees[0], **{listed.path: listed.entry for listed in payload.files}}
        found: list[str] = []
        if verdict.changed and isinstance(payload, Proposed):
            found += self._land(record, payload, verdict, before)
        if record.job_id and record.task_id and record.job_id not in self._closed:
            found += self._answered(record, verdict)
        if isinstance(payload, Close) and verdict.answer and verdict.answer.kind is AnswerKind.CLOSED:
            self._closed.add(record.job_id)
        self.problems += [f"offset {offset}, task {record.task_id} {record.round}: {one}" for one in found]
        return verdict

    def _answered(self, record: ProposalRecord, verdict: Verdict) -> Iterator[str]:
        """A round has one answer."""
        key = (record.task_id, record.round)
        answer = verdict.answer
        if answer is not None and self._answers.setdefault(key, answer) != answer:
            yield f"answered {self._answers[key]}, then {answer}"

    def _land(
        self, record: ProposalRecord, proposed: Proposed, verdict: Verdict, before: Workspace
    ) -> Iterator[str]:
        """A proposal lands whole, once, as the next change, on what it was made for, before its job's end."""
        tree = self.trees[-1]
        answer = verdict.answer
        if answer is None or answer.change != len(self.trees):
            yield f"landed as {answer}, should be change {len(self.trees)}"
        if record.job_id in self._closed:
            yield "landed after its job's end"
        if (record.task_id, record.round) in self.landed:
            yield "landed twice"
        self.landed[record.task_id, record.round] = len(self.trees)
        strategy = proposed.merge.strategy if proposed.merge else next(iter(proposed.terms.strategies), None)
        for edit in proposed.edits:
            if strategy is not Strategy.LAST_WRITER_WINS and tree.get(edit.path) not in (
                edit.base,
                edit.result,
            ):
                yield f"{edit.path} landed over something else than its base"
        if proposed.merge is not None and strategy is Strategy.THREE_WAY:
            conflict = before.round(record.task_id).conflict
            offset = conflict.proposal if conflict is not None else proposed.dequeues
            original = self._records[offset].payload if offset in self._records else None
            if isinstance(original, Proposed):
                yield from self._merged(original.edits, proposed.edits)
        results = {edit.path: edit.result for edit in proposed.edits}
        after = {**tree, **results}
        self.trees.append({path: entry for path, entry in after.items() if entry is not None})

    def _merged(self, original: Sequence[Edit], merged: Sequence[Edit]) -> Iterator[str]:
        """A merge adds and removes only lines that its author has added and removed."""
        wanted = {edit.path: self._lines(edit) for edit in original}
        for edit in merged:
            if edit.path in wanted:
                (added, removed), (may_add, may_remove) = self._lines(edit), wanted[edit.path]
                if removed - may_remove or added - may_add:
                    yield f"{edit.path}: its merge removed {removed - may_remove}, added {added - may_add}"

    def _lines(self, edit: Edit) -> tuple[Counter[bytes], Counter[bytes]]:
        """The lines that an edit adds, and those that it removes."""
        base, result = (
            Counter(self.contents[entry.blob].splitlines()) if entry is not None else Counter[bytes]()
            for entry in (edit.base, edit.result)
        )
        return result - base, base - result
