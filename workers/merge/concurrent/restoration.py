"""Puts back the work of others that an agent has overwritten.

The changes that a file lacks are applied to it again, as by `git cherry-pick`: the result is that of a
worktree and a merge. If that is not clean for some file, no file is changed, and the agent has to decide.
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
from codeconvoy.workers.merge.concurrent.fate import Fate, Trace, trace_changes
from codeconvoy.workers.merge.concurrent.work import ConcurrentWork
from codeconvoy.workers.merge.edits.balance import Balance
from codeconvoy.workers.merge.history.file_history import (
    FileVersion,
    History,
    find_lacking,
    find_renames,
    only_repeats,
)
from codeconvoy.workers.merge.lines.kinds import LONG_WORD, find_distinctive_lines
from codeconvoy.workers.merge.lines.text_merge import merge_union
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.standalone import merge_files

Files = Mapping[str, Entry | None]


class Undoing(NamedTuple):
    """Work of others that one of the agent's files lacks."""

    path: str
    changes: Sequence[tuple[FileVersion, FileVersion]]
    """The file before and after each change that it lacks."""
    needs_agent: bool = False
    """The work can't be merged back, so the agent is asked for it."""
    targets: Sequence[str] = ()
    """The files to which the agent has moved code from this one."""


@dataclass(slots=True)
class Restoration:
    """How an agent's files have to be changed, so that they undo nothing."""

    files: dict[str, Entry | None] = field(default_factory=dict)
    contents: dict[str, bytes] = field(default_factory=dict)
    """The contents that merges have made, by blob id."""
    undoings: list[Undoing] = field(default_factory=list)


def restore(work: ConcurrentWork, traces: Sequence[Trace]) -> Restoration:
    """Put back the overwritten ones among the traced changes."""
    return _Restorer(work, traces).restore()


def list_undoings(traces: Iterable[Trace]) -> list[Undoing]:
    """Group traced changes by file."""
    return [_describe(file) for file in _group_by_file(traces)]


def _group_by_file(traces: Iterable[Trace]) -> Iterable[Sequence[Trace]]:
    files = defaultdict(list)
    for trace in traces:
        files[trace.edited.path].append(trace)
    return files.values()


def _describe(file: Sequence[Trace], *, needs_agent: bool = False) -> Undoing:
    changes = [(trace.history[trace.position - 1], trace.version) for trace in file]
    return Undoing(file[0].path, changes, needs_agent, file[0].targets)


def _is_missed(trace: Trace) -> bool:
    """Return whether a change that is traced after a clean merge may be out of that merge's reach."""
    return trace.fate is Fate.GONE or bool(trace.targets)


class _Restorer:
    def __init__(self, work: ConcurrentWork, traces: Sequence[Trace]) -> None:
        self._result = Restoration()
        self._work = replace(work, contents=ChainMap(self._result.contents, dict(work.contents)))
        self._read = self._work.read
        self._is_text = self._work.is_text
        self._edits = work.edits
        self._overwritten = [trace for trace in traces if trace.is_overwritten]
        rewritten = {trace.version for trace in traces if trace.fate is not Fate.KEPT}
        self._settled = rewritten - {trace.version for trace in self._overwritten}
        """The changes that the agent has built on. To apply them again would only conflict."""

    def restore(self) -> Restoration:
        merged = []
        asked = []
        for file in _group_by_file(self._overwritten):
            files = self._put_back(file[0].history, file[0].edited, {trace.position for trace in file})
            if files == {} and not any(map(_is_missed, file)):
                continue
            if not files or self._seems_deliberate(file) or self._is_blocked(files):
                asked.append(file)
            else:
                merged.append(file)
                self._result.files.update(files)
        asked += self._find_unmended(merged)
        if asked:  # the clean merges are made after its answer
            return Restoration(undoings=[_describe(file, needs_agent=True) for file in asked])
        self._result.undoings = [_describe(file) for file in merged]
        return self._result

    def _find_unmended(self, merged: Sequence[Sequence[Trace]]) -> Sequence[Sequence[Trace]]:
        """Trace the merged files again, since a clean merge misses the code that has moved."""
        if not merged:
            return []
        edits = dict(self._edits)
        for path, entry in self._result.files.items():
            edits[path] = Changed(path, self._find_newest_entry(path), entry)
        edits = {path: edit for path, edit in edits.items() if edit.before != edit.after}
        if not edits:  # all of its work was to undo that of others, which may be its task
            return merged
        traces = trace_changes(replace(self._work, edits=edits))
        lacking = {trace.version for trace in traces if trace.is_overwritten and _is_missed(trace)}
        return [file for file in merged if any(trace.version in lacking for trace in file)]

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

    def _put_back(self, history: History, edited: FileVersion, lacking: set[int]) -> Files | None:
        """Return the files that restore one; empty if a merge changes nothing, and None if it fails."""
        now = history[-1]
        if edited.entry is None:
            is_new = history[min(lacking) - 1].entry is None
            return {now.path: now.entry} if is_new else None
        if now.entry is None:
            is_unedited = any(edited.entry == version.entry for version in history)
            return {edited.path: None} if is_unedited else None
        path = self._path_for(history, edited, lacking)
        if path is None or lacking & whole_files.find_overwritten_rename(self._work, history, edited):
            return None
        merged = self._merge(history, edited.entry, lacking, path)
        if merged is None:
            return {} if self._lacks_only_blank_lines(history, edited, lacking) else None
        if (path, merged) == (edited.path, edited.entry):  # equal lines have misled the diff
            return {}
        if path != edited.path and path in self._edits and not self._work.is_deleted(path):
            return None  # it has written the file under both of its names
        return {edited.path: None} | {path: merged}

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

    def _seems_deliberate(self, file: Sequence[Trace]) -> bool:
        """Return whether a merge could thwart the agent, or double code that it has adapted."""
        history = file[0].history
        # Nobody writes from memory the lines of a change that they have never seen.
        held = self._added | self._read_lines(file[0].edited.entry)
        for index in (trace.position for trace in file):
            version = history[index]
            earlier = history[whole_files.list_contents(history[:index])[-1]]
            if (self._read_lines(version.entry) - self._read_lines(earlier.entry)) & held:
                return True
            if self._is_requested(earlier.entry, version.entry):
                return True
            # The change has reverted the agent's own work, which it may have been asked to do again.
            is_revert = index > 1 and version.entry == history[index - 2].entry
            if is_revert and not self._work.is_protected(history[index - 1]):
                return True
        return False

    def _is_requested(self, before: Entry | None, after: Entry | None) -> bool:
        """Return whether the user's message has a word that a change has brought to its file."""
        old, new = (set(LONG_WORD.findall(self._read(entry))) for entry in (before, after))
        return not (new - old).isdisjoint(LONG_WORD.findall(self._work.requests.encode()))

    @cached_property
    def _added(self) -> set[bytes]:
        return {line for edit in self._work.read_edited_texts() for line in Balance([edit]).added}

    def _read_lines(self, entry: Entry | None) -> set[bytes]:
        return find_distinctive_lines(self._read(entry)) if self._is_text(entry) else set()

    def _is_blocked(self, files: Files) -> bool:
        """Return whether a file of the agent is in the way of a restored file, or of its folder."""
        own = [path for path, _, after in self._edits.values() if files.get(path, after)]
        pairs = ((restored, path) for restored, entry in files.items() if entry for path in own)
        return any(
            path.startswith(f"{restored}/") or restored.startswith(f"{path}/") for restored, path in pairs
        )

    def _keep(self, content: bytes, mode: Mode) -> Entry:
        blob = blob_id(content)
        self._result.contents[blob] = content
        return Entry(blob=blob, mode=mode)
