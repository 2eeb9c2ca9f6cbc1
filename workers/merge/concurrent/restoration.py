"""Puts back the work of others that an agent has overwritten.

The changes that a file lacks are applied to it again, as by `git cherry-pick`: the result is that of a
worktree and a merge. If that fails, or if the agent has evidently seen the change, the agent has to decide.
"""

from collections import ChainMap, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import pairwise
from typing import NamedTuple

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.workspace.landing import Changed
from codeconvoy.workers.merge.concurrent import whole_files
from codeconvoy.workers.merge.concurrent.across_files import follow_overwritten, locate_change
from codeconvoy.workers.merge.concurrent.balance import find_distinctive_lines
from codeconvoy.workers.merge.concurrent.fate import Fate, Trace, trace_changes
from codeconvoy.workers.merge.concurrent.work import ConcurrentWork
from codeconvoy.workers.merge.file_history import (
    FileVersion,
    History,
    find_lacking,
    find_renames,
    only_repeats,
)
from codeconvoy.workers.merge.markers import OTHERS, YOURS, aside_of, has_conflict
from codeconvoy.workers.merge.moved_code.blocks import MIN_LINES
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.standalone import mark_conflicts, merge_files
from codeconvoy.workers.merge.text_merge import merge_union

SEEN = "you have removed a part of this work, and it was put back"
MARKED = "both sides changed the same lines, which are now between conflict markers"
DELETED = "you have deleted the file, and it was put back"
FOLLOWED = "both edits are now at the new place of the code, and no check verifies that merge"
OUTDATED = "your version still lacks this change"
"""The only question that leaves the agent's file as it is, since a copy may differ on purpose."""


class Undoing(NamedTuple):
    """Work of others that one of the agent's files lacks."""

    path: str
    changes: Sequence[tuple[FileVersion, FileVersion]]
    """The file before and after each change that it lacks."""
    question: str = ""
    """Why the agent has to decide; empty if the work was merged in."""


@dataclass(slots=True)
class Restoration:
    """How an agent's files have to be changed, so that they undo nothing."""

    files: dict[str, Entry | None] = field(default_factory=dict)
    contents: dict[str, bytes] = field(default_factory=dict)
    """The contents that merges have made, by blob id."""
    undoings: list[Undoing] = field(default_factory=list)


def restore(work: ConcurrentWork, traces: Sequence[Trace], *, is_checked: bool = False) -> Restoration:
    """Put back the overwritten ones among the traced changes. `is_checked`: the project's check follows."""
    return _Restorer(work, traces, is_checked=is_checked).restore()


def list_undoings(traces: Iterable[Trace]) -> list[Undoing]:
    """Group traced changes by file."""
    return [_describe(file) for file in _group_by_file(traces)]


def _group_by_file(traces: Iterable[Trace]) -> Iterable[Sequence[Trace]]:
    files = defaultdict(list)
    for trace in traces:
        files[trace.edited.path, trace.is_copy].append(trace)
    return files.values()


def _describe(file: Sequence[Trace], question: str = "") -> Undoing:
    return Undoing(file[0].path, [(one.history[one.position - 1], one.version) for one in file], question)


class _Restorer:
    def __init__(self, work: ConcurrentWork, traces: Sequence[Trace], *, is_checked: bool) -> None:
        self._result = Restoration()
        self._work = replace(work, contents=ChainMap(self._result.contents, dict(work.contents)))
        self._read = self._work.read
        self._is_text = self._work.is_text
        self._edits = work.edits
        self._is_checked = is_checked
        self._overwritten = [trace for trace in traces if trace.is_overwritten]
        self._altered = {trace.version for trace in traces if trace.is_altered}
        rewritten = {trace.version for trace in traces if trace.fate is not Fate.KEPT}
        self._settled = rewritten - {trace.version for trace in self._overwritten}
        """The changes that the agent has built on. To apply them again would only conflict."""

    def restore(self) -> Restoration:
        moved = []
        for file in _group_by_file(self._overwritten):
            if file[0].is_copy:
                self._result.undoings.append(_describe(file, OUTDATED))
            elif sides := self._follow(file):
                moved.append((file, sides))
            else:
                self._restore_in_place(file)
        # These come last, since they also write to other files.
        for file, sides in moved:
            self._restore_moved(file, sides)
        self._report_leftovers()
        self._make_room()
        return self._result

    def _follow(self, file: Sequence[Trace]) -> Mapping[str, Sides]:
        """Return the sides for a merge across files, unless one within the file is enough."""
        first = file[0]
        sides = follow_overwritten(self._work, first)
        if sides and not first.targets and first.edited.entry and first.history[-1].entry:
            lacking = {trace.position for trace in file}
            if self._merge(first.history, first.edited.entry, lacking, first.path):
                return {}
        return sides

    def _restore_in_place(self, file: Sequence[Trace]) -> None:
        first = file[0]
        question = self._put_back(first.history, first.edited, {trace.position for trace in file})
        if question is not None:
            self._result.undoings.append(_describe(file, question))

    def _restore_moved(self, file: Sequence[Trace], followed: Mapping[str, Sides]) -> None:
        first = file[0]
        question = self._doubt(first.history, {trace.position for trace in file})
        if self._altered.intersection(first.history):  # the merge brings that work back, too
            question = SEEN
        if not (question or self._is_checked):
            question = FOLLOWED
        for path, sides in followed.items():
            current = self._result.files.get(path, self._find_own_entry(path))
            content = self._merge_or_mark(sides, path)
            # The merge lacks what the agent, or the restoration of another file, has made of a further file.
            is_own = path in (first.edited.path, *first.targets)
            merged_from = self._edits[path].after if is_own else self._find_newest_entry(path)
            if current and merged_from and content is not None and current != merged_from:
                joined = Sides(self._read(merged_from), content, self._read(current))
                content = self._merge_or_mark(joined, path)
            entry = None if content is None else self._keep(content, current.mode if current else Mode.FILE)
            if entry != current:
                self._result.files[path] = entry
                own_question = MARKED if has_conflict(content or b"") else question
                self._result.undoings.append(_describe(file, own_question)._replace(path=path))

    def _report_leftovers(self) -> None:
        """Trace the restored files, since a merge misses the moved code that it can't follow."""
        undoings = self._result.undoings
        asked = {after for _, changes, question in undoings if question for _, after in changes}
        merged = {trace.version for trace in self._overwritten if self._may_have_moved(trace)} - asked
        if not merged:
            return
        edits = dict(self._edits)
        for path, entry in self._result.files.items():
            edits[path] = Changed(path, self._find_newest_entry(path), entry)
        edits = {path: edit for path, edit in edits.items() if edit.before != edit.after}
        restored = replace(self._work, edits=edits)
        traces = trace_changes(restored)
        for file in _group_by_file(one for one in traces if one.is_overwritten and one.version in merged):
            path = locate_change(restored, file[0])
            undoings[:] = [undoing for undoing in undoings if undoing.question or undoing.path != path]
            undoings.append(_describe(file, OUTDATED)._replace(path=path))

    def _may_have_moved(self, trace: Trace) -> bool:
        """Return whether the agent has moved code out of a file, or the change has removed a block."""
        before = trace.history[trace.position - 1].entry
        removed = self._find_new_lines(trace.version.entry, before)
        added = self._find_new_lines(before, trace.version.entry)
        return bool(trace.targets) or len(removed) - len(added) >= MIN_LINES

    def _merge_or_mark(self, sides: Sides, path: str) -> bytes | None:
        base, others, mine = sides
        if others is None or mine is None:
            return mine if others == base else others
        merged = self._merge_sides(sides, path, is_text=True)
        return mark_conflicts(base, mine, others, (YOURS, OTHERS)) if merged is None else merged

    def _find_own_entry(self, path: str) -> Entry | None:
        return self._edits[path].after if path in self._edits else self._find_newest_entry(path)

    def _find_newest_entry(self, path: str) -> Entry | None:
        if path not in self._work.histories:
            return self._edits[path].before if path in self._edits else None
        newest = self._work.histories[path][-1]
        return newest.entry if newest.path == path else None

    def _is_protected(self, version: FileVersion) -> bool:
        return self._work.is_protected(version) and version not in self._settled

    def _lacks_only_blank_lines(self, history: History, edited: FileVersion, lacking: set[int]) -> bool:
        if lacking & whole_files.find_undone_versions(self._work, history, edited):
            return False
        indices = whole_files.list_contents(history)
        texts = [self._read(history[index].entry) for index in indices]
        steps = find_lacking(texts, self._read(edited.entry), ignores_blank=True)
        return lacking.isdisjoint(indices[step] for step in steps)

    def _put_back(self, history: History, edited: FileVersion, lacking: set[int]) -> str | None:
        """Restore one file. Return the question for the agent, if any, or None if nothing was lacking."""
        now = history[-1]
        before = history[min(lacking) - 1]
        files = self._result.files
        if edited.entry is None:
            files[now.path] = now.entry
            return DELETED if before.entry is not None else self._doubt(history, lacking)
        if now.entry is None:
            if all(edited.entry != version.entry for version in history):
                return self._set_aside(edited, now, "others have deleted the file")
            files[edited.path] = None
            return self._doubt(history, lacking)
        if lacking & whole_files.find_overwritten_rename(self._work, history, edited):
            return self._set_aside(edited, now, "others have given this name to another file")
        path = self._path_for(history, edited, lacking)
        if path is None:
            return self._set_aside(edited, now, "others have created or renamed the file")
        merged = self._merge(history, edited.entry, lacking, path)
        if merged is None and self._lacks_only_blank_lines(history, edited, lacking):
            return None
        if (path, merged) == (edited.path, edited.entry):  # equal lines have misled the diff
            return None
        question = self._doubt(history, lacking)
        if merged is None:
            if not all(map(self._is_text, (before.entry, now.entry, edited.entry))):
                return self._set_aside(edited, now, "the file is binary, or a link")
            base, mine, others = map(self._read, (before.entry, edited.entry, now.entry))
            marked = mark_conflicts(base, mine, others, (YOURS, OTHERS))
            merged = self._keep(marked, self._mode_for(history, edited.entry, lacking))
            question = MARKED
        if path != edited.path and path in self._edits and not self._work.is_deleted(now.path):
            merged = self._join(now.entry, merged, files.get(path, self._edits[path].after), path)
            if merged is None:
                return self._set_aside(edited, now, "others have renamed the file")
        files.update({edited.path: None} | {path: merged})
        return question

    def _path_for(self, history: History, edited: FileVersion, lacking: set[int]) -> str | None:
        """Return the path of the restored file; None if the agent has to choose it."""
        now = history[-1]
        if edited.path == now.path or not lacking & whole_files.find_last_name(history):
            return edited.path
        old = next(
            (version for version in reversed(history) if version.path == edited.path and version.entry), None
        )
        if old is None:
            return None
        # Under an old name it may also have written another file, such as one that forwards to the new name.
        pair = (Changed("old", old.entry, None), Changed("new", None, edited.entry))
        if find_renames(pair, self._work.contents):
            return now.path
        return None

    def _mode_for(self, history: History, edited: Entry, lacking: set[int]) -> Mode:
        now = history[-1].entry
        has_changed = lacking & whole_files.find_last_mode(history)
        if now is not None and has_changed:
            return now.mode
        return edited.mode

    def _merge(self, history: History, edited: Entry, lacking: set[int], path: str) -> Entry | None:
        """Apply the lacking changes to the agent's version; None if they conflict with it."""
        mode = self._mode_for(history, edited, lacking)
        now = history[-1].entry
        # The first lacking change may rewrite the lines of an earlier one, which the agent lacks too.
        for start in dict.fromkeys((min(lacking), 1)):
            content = self._cherry_pick(history, start, edited, path)
            if content is not None:
                edited_content = self._read(edited)
                if only_repeats(content, edited_content, self._read(now)):
                    kept_content = edited_content
                else:
                    kept_content = content
                merged = self._keep(kept_content, mode)
                keeps_kind = (mode is Mode.SYMLINK) == (edited.mode is Mode.SYMLINK)
                if keeps_kind or merged == now:
                    return merged
                return None
        return None

    def _cherry_pick(self, history: History, start: int, edited: Entry, path: str) -> bytes | None:
        content: bytes | None = self._read(edited)
        indices = whole_files.list_contents(history)
        for earlier, index in pairwise(indices):
            if content is not None and index >= start and self._is_protected(history[index]):
                base = history[earlier].entry
                after = history[index].entry
                is_text = all(map(self._is_text, (base, after, edited)))
                sides = Sides(self._read(base) if base else None, self._read(after), content)
                content = self._merge_sides(sides, path, is_text=is_text)
        return content

    def _merge_sides(self, sides: Sides, path: str, *, is_text: bool) -> bytes | None:
        base = sides.base
        ours = sides.ours or b""
        theirs = sides.theirs or b""
        if base in (ours, theirs) or ours == theirs:
            if base == ours:
                return theirs
            return ours
        if not is_text:
            return None
        if path in self._work.unions:
            return merge_union(sides)
        merged = merge_files(base, ours, theirs, path)
        if merged.refusal:
            return None
        return merged.content

    def _join(self, base: Entry, left: Entry, right: Entry | None, path: str) -> Entry | None:
        """Merge what the agent has written under two names of one file."""
        sides = Sides(*map(self._read, (base, left, right)))
        content = self._merge_sides(sides, path, is_text=all(map(self._is_text, (base, left, right))))
        if content is None:
            return None
        return self._keep(content, left.mode)

    def _doubt(self, history: History, lacking: set[int]) -> str:
        """Return a question if the agent seems to have acted on purpose, so that a merge would thwart it."""
        for index in lacking:
            before = history[index - 1]
            version = history[index]
            earlier = history[whole_files.list_contents(history[:index])[-1]]
            added = self._find_new_lines(earlier.entry, version.entry)
            # Nobody writes from memory the lines of a change that they have never seen.
            if added and 2 * len(added & self._written) >= len(added):
                return SEEN
            # The change has reverted the agent's own work, which it may have been asked to do again.
            if (
                index > 1
                and not self._work.is_protected(before)
                and version.entry == history[index - 2].entry
            ):
                return SEEN
        return ""

    @cached_property
    def _written(self) -> set[bytes]:
        return {line for edit in self._edits.values() for line in self._find_new_lines(None, edit.after)}

    def _find_new_lines(self, before: Entry | None, after: Entry | None) -> set[bytes]:
        old, new = (self._read(entry) if self._is_text(entry) else b"" for entry in (before, after))
        return find_distinctive_lines(new) - find_distinctive_lines(old)

    def _set_aside(self, edited: FileVersion, now: FileVersion, reason: str) -> str:
        """Restore the others' version of a file, with the agent's beside it. Return the question."""
        files = self._result.files
        aside = aside_of(edited.path)
        files.update({edited.path: None, aside: edited.entry})
        if edited.path == now.path or self._work.is_deleted(now.path):
            files[now.path] = now.entry
        return f"{reason}, so your version is now {aside}"

    def _make_room(self) -> None:
        """Set aside the agent's files that are in the way of a restored file, or of its folder."""
        files = self._result.files
        for index, undoing in enumerate(self._result.undoings):
            restored = undoing.path
            for path, _, after in self._edits.values() if files.get(restored) else ():
                is_below = path.startswith(f"{restored}/")
                entry = files.get(path, after)
                if entry is not None and (is_below or restored.startswith(f"{path}/")):
                    aside = aside_of(path, restored if is_below else "")
                    files.update({path: None, aside: entry})
                    question = f"one side made a directory of a file, so your version is now {aside}"
                    self._result.undoings[index] = undoing._replace(question=question)

    def _keep(self, content: bytes, mode: Mode) -> Entry:
        blob = blob_id(content)
        self._result.contents[blob] = content
        return Entry(blob=blob, mode=mode)
