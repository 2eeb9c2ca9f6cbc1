"""Decides whether an agent's edits keep, adapt or undo each change that landed while the agent worked.

The notice to the agent, the job's summary and `convoy audit` all rely on this decision.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from enum import Enum, auto
from functools import cached_property
from itertools import pairwise
from typing import NamedTuple

from codeconvoy.workers.merge.concurrent import whole_files
from codeconvoy.workers.merge.concurrent.evidence import LineEvidence
from codeconvoy.workers.merge.concurrent.places import Places
from codeconvoy.workers.merge.concurrent.remains import (
    has_only_new_values,
    is_addition_lost,
    is_only_edited,
    is_removal_undone,
)
from codeconvoy.workers.merge.concurrent.work import ConcurrentWork
from codeconvoy.workers.merge.edits.balance import Balance, TextChange
from codeconvoy.workers.merge.edits.renames import (
    Renames,
    count_names,
    find_renamed_names,
    rename,
    rename_change,
)
from codeconvoy.workers.merge.history.file_history import (
    FileVersion,
    History,
    blame_lines,
    find_lacking,
    find_replaced_lines,
)
from codeconvoy.workers.merge.lines.kinds import split_lines, strip_lines
from codeconvoy.workers.merge.lines.line_diff import diff_lines


class Fate(Enum):
    """How much of a landed change of one file survives in an agent's edits of that file."""

    KEPT = auto()
    """Its lines are untouched."""
    ADAPTED = auto()
    """The agent has evidently built on it: its lines are moved, renamed, extended or generated again."""
    DOUBTFUL = auto()
    """Much of it remains, but the agent may have written from memory."""
    REPLACED = auto()
    """Only its numbers or its binary content differ. `trace_changes` turns this into doubtful or gone."""
    GONE = auto()
    """Most of its lines are nowhere in the tree, or what it has removed is back."""


class Trace(NamedTuple):
    """One landed change of one file, with its `Fate`: whether an agent's edits keep or undo the change."""

    history: History
    position: int
    """The index of the change's version in the history."""
    edited: FileVersion
    """The agent's version of the file."""
    fate: Fate
    is_known: bool
    targets: tuple[str, ...] = ()
    """The files to which the agent has moved code from this one."""

    @property
    def version(self) -> FileVersion:
        return self.history[self.position]

    @property
    def path(self) -> str:
        return self.history[-1].path

    @property
    def is_altered(self) -> bool:
        return self.fate is Fate.GONE and self.is_known

    @property
    def is_overwritten(self) -> bool:
        return self.fate in (Fate.DOUBTFUL, Fate.GONE) and not self.is_known


def trace_changes(work: ConcurrentWork) -> list[Trace]:
    """Return a `Trace` for each landed change of each file that the agent edited: is it kept or undone?

    The changes in `work.exempt`, such as the agent's own, are left out.
    """
    if not work.histories:
        return []
    tracer = _Tracer(work)
    traces = [trace for history, edited in work.pair_files() for trace in tracer.trace_file(history, edited)]
    return _settle_replaced(work, [trace for trace in traces if trace.version.change not in work.exempt])


def _settle_replaced(work: ConcurrentWork, traces: Sequence[Trace]) -> list[Trace]:
    """Count a replaced file as gone, unless both sides have edited a file from which it may be generated."""
    lost: dict[int, set[str]] = defaultdict(set)
    for trace in traces:
        if trace.fate in (Fate.REPLACED, Fate.GONE):
            lost[trace.version.change].update(version.path for version in trace.history)

    def settle(trace: Trace) -> Trace:
        paths = lost[trace.version.change]
        has_sources = work.edits.keys() - paths and work.paths[trace.version.change] - paths
        return trace._replace(fate=Fate.DOUBTFUL if has_sources else Fate.GONE)

    return [settle(trace) if trace.fate is Fate.REPLACED else trace for trace in traces]


def _weigh(evidence: LineEvidence, everywhere: Balance, own_sides: Set[bytes]) -> Fate:
    """Decide on a change whose lines the agent has touched."""
    if is_removal_undone(evidence, everywhere):
        return Fate.GONE
    if evidence.keeps_copies:
        return Fate.ADAPTED
    is_credible = evidence.is_conclusive and not evidence.brings_back
    if is_credible and not evidence.unexplained:
        return Fate.ADAPTED
    if is_credible and evidence.keeps_most:
        return Fate.ADAPTED if is_only_edited(evidence) else Fate.DOUBTFUL
    if is_addition_lost(evidence, everywhere, own_sides):
        return Fate.REPLACED if has_only_new_values(evidence, own_sides) else Fate.GONE
    return Fate.DOUBTFUL


def _choose_renames(
    own: Renames, theirs: Renames, texts: Sequence[bytes], edited: Iterable[bytes]
) -> Renames:
    """Return the renames that can be left out of a comparison, because that hides no undoing.

    Args:
        own: the agent's renames.
        theirs: the renames of the other changes.
        texts: the versions of a file, the oldest first.
        edited: the agent's version of that file, and the lines that it has moved out of it.
    """
    if not (own or theirs):
        return {}
    versions = [count_names([text]) for text in texts]
    mine = count_names(edited)

    def was_exchanged(old: bytes, new: bytes) -> bool:
        growths = (
            (after[old] - before[old], after[new] - before[new]) for before, after in pairwise(versions)
        )
        return any(min(growth) < 0 < max(growth) for growth in growths)

    def is_adopted(old: bytes, new: bytes) -> bool:
        return mine[old] <= versions[-1][old] and mine[new] > versions[0][new]

    adopted = {old: new for old, new in theirs.items() if is_adopted(old, new)}
    return adopted | {old: new for old, new in own.items() if not was_exchanged(old, new)}


class _Tracer:
    def __init__(self, work: ConcurrentWork) -> None:
        self._work = work
        edits = work.read_edited_texts()
        oldest = [work.read(history[0].entry) for history in work.list_histories()]
        oldest += [edit.before for edit in edits if edit.path not in work.histories]
        self._older = {line for text in oldest for line in strip_lines(text)}
        """The lines that the agent has had from its start."""
        self._renames = find_renamed_names(edits, self._older, is_own=True)
        self._places = Places(work, self._renames)
        self._carried: dict[int, set[bytes]] = {}
        self._balances: dict[frozenset[tuple[bytes, bytes]], Balance] = {}

    def trace_file(self, history: History, edited: FileVersion) -> Iterator[Trace]:
        work = self._work
        if whole_files.reuses_free_name(work, history, edited):
            return
        fates: dict[int, Fate] = {}
        targets: Sequence[TextChange] = ()
        if whole_files.has_lines(work, history, edited):
            own = TextChange(edited.path, work.read(history[-1].entry), work.read(edited.entry))
            targets = self._places.find_targets(own, work.read(history[0].entry))
            fates = dict(self._trace_lines(history, own, targets))
        if edited.entry is not None or not targets:  # a split may leave nothing of the file
            for index in whole_files.find_undone_versions(work, history, edited):
                if fates.get(index) is not Fate.GONE:
                    fates[index] = self._weigh_whole_file(history, index, edited)
        if not targets:
            fates |= dict.fromkeys(whole_files.find_overwritten_rename(work, history, edited), Fate.GONE)
        paths = tuple(target.path for target in targets)
        for index in range(1, len(history)):
            yield Trace(
                history, index, edited, fates.get(index, Fate.KEPT), work.has_notice(history[index]), paths
            )

    def _weigh_whole_file(self, history: History, index: int, edited: FileVersion) -> Fate:
        work = self._work
        if whole_files.is_taken_back(work, history, index, edited):
            return Fate.GONE
        entry = history[index].entry
        if entry is None or whole_files.has_lines(work, history, edited):
            return Fate.DOUBTFUL
        if any(edit.after and edit.after.blob == entry.blob for edit in work.edits.values()):
            return Fate.DOUBTFUL
        return Fate.REPLACED if edited.entry else Fate.GONE

    def _trace_lines(
        self, history: History, own: TextChange, targets: Sequence[TextChange]
    ) -> Iterator[tuple[int, Fate]]:
        """Yield the fate of each version whose lines are not simply kept, with its index."""
        indices = whole_files.list_contents(history)
        texts = [self._work.read(history[index].entry) for index in indices]
        rewritten = find_lacking(texts, own.after)
        edited_texts = [own.after, *Balance(targets).added.elements()]
        renames = _choose_renames(self._renames, self._their_renames, texts, edited_texts)
        texts = [rename(text, renames) for text in texts]
        own = rename_change(own, renames)
        targets = [rename_change(target, renames) for target in targets]
        lacking = find_lacking(texts, own.after) if renames else rewritten
        writers = blame_lines(texts)
        touched = find_replaced_lines(own.before, own.after)
        mine = Balance([own, *targets])
        for step, index in enumerate(indices[1:], 1):
            change = TextChange(own.path, texts[step - 1], texts[step])
            written = {line for line, writer in enumerate(writers) if writer == step}
            carried = {rename(line, renames) for line in self._find_carried_lines(history[index].change)}
            evidence = LineEvidence(change, own, targets, mine, written, touched, carried)
            # Blame does not show that a deleted line is back in moved code.
            has_returned = (targets or evidence.is_disturbed) and evidence.brings_back
            if (step in lacking or has_returned) and not evidence.shares_only_headings:
                yield index, _weigh(evidence, self._count_all_edits(renames), self._work.own_sides)
            elif step in rewritten:
                yield index, Fate.ADAPTED

    def _count_all_edits(self, renames: Renames) -> Balance:
        key = frozenset(renames.items())
        if key not in self._balances:
            edits = self._work.read_edited_texts()
            self._balances[key] = Balance(rename_change(edit, renames) for edit in edits)
        return self._balances[key]

    @cached_property
    def _their_renames(self) -> Renames:
        found = (find_renamed_names(files, self._older, is_own=False) for files in self._changes.values())
        return {old: new for renames in found for old, new in renames.items()}

    def _find_carried_lines(self, number: int) -> set[bytes]:
        """Return the older lines that a change has removed at one place, and has added at another."""
        if number not in self._carried:
            removed = set[bytes]()
            added = set[bytes]()
            for _, before, after in self._changes.get(number, ()):
                old = split_lines(before)
                new = split_lines(after)
                for hunk in diff_lines(old, new):
                    old_lines = {old[line].strip() for line in hunk.old}
                    new_lines = {new[line].strip() for line in hunk.new}
                    removed |= old_lines - new_lines
                    added |= new_lines - old_lines
            # After `follow_authors`, the mover adds lines as they were before the earlier changes.
            self._carried[number] = (removed | self._replaced) & added & self._older
        return self._carried[number]

    @cached_property
    def _replaced(self) -> set[bytes]:
        """Return the older lines that no changed file has any more."""
        newest = (strip_lines(self._work.read(history[-1].entry)) for history in self._work.list_histories())
        oldest = (strip_lines(self._work.read(history[0].entry)) for history in self._work.list_histories())
        return set[bytes]().union(*oldest).difference(*newest)

    @cached_property
    def _changes(self) -> Mapping[int, Sequence[TextChange]]:
        """Return the texts of each change, by its number."""
        changes = defaultdict(list)
        for history in self._work.list_histories():
            for index, change in self._read_changes(history):
                changes[history[index].change].append(change)
        return changes

    def _read_changes(self, history: History) -> Iterator[tuple[int, TextChange]]:
        work = self._work
        for index, (old, new) in enumerate(pairwise(history), 1):
            if work.is_text(old.entry) and work.is_text(new.entry):
                yield index, TextChange(new.path, work.read(old.entry), work.read(new.entry))
