"""Finds the work of others that an agent's edits would undo, and puts it back.

An agent whose checkout is updated under it may write a file from memory, or restore a folder from a copy. So
its edits are compared with the history of each file, never with what it has read. The changes that a file
lacks are applied to it again, as by `git cherry-pick`: the result is that of a worktree and a merge. If that
fails, or if the agent has evidently seen the change, the agent has to decide.
"""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import pairwise
from typing import NamedTuple

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.workspace.landing import Changed
from codeconvoy.workers.merge.adapted_work import Rename, find_renamed_names, is_adapted
from codeconvoy.workers.merge.file_history import (
    FileVersion,
    History,
    find_lacking,
    find_renames,
    only_repeats,
)
from codeconvoy.workers.merge.gone_work import TextChange, is_gone, shares_only_headings
from codeconvoy.workers.merge.markers import OTHERS, YOURS, aside_of
from codeconvoy.workers.merge.regions import BINARY_PROBE
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.standalone import mark_conflicts, merge_files
from codeconvoy.workers.merge.text_merge import merge_union

SEEN = "you have removed or moved this work, and it was put back"
MARKED = "both sides changed the same lines, which are now between conflict markers"
DELETED = "you have deleted the file, and it was put back"
_WORD = re.compile(rb"[\w\x80-\xff]")
_TWO_WORDS = re.compile(rb"\w\W+\w")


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


@dataclass(frozen=True, slots=True)
class ConcurrentWork:
    """The changes that have landed in the files of some edits while those were being made."""

    histories: Mapping[str, History]
    contents: Mapping[str, bytes]
    """The contents of these histories and of the edits, by blob id."""
    unions: frozenset[str] = frozenset()
    """The paths with the attribute `merge=union`."""

    def restore(self, edits: Sequence[Changed], is_protected: Callable[[FileVersion], bool]) -> Restoration:
        """Put back the protected changes that edits of the newest versions would undo."""
        if self.histories:
            return _Restorer(self, edits, is_protected).restore()
        return Restoration()

    def find_gone(
        self, edits: Sequence[Changed], is_protected: Callable[[FileVersion], bool]
    ) -> list[Undoing]:
        """Return the protected changes that edits undo, without those that they join with their own."""
        return _Restorer(self, edits, is_protected).find_gone()

    def find_adapted(
        self, edits: Sequence[Changed], is_protected: Callable[[FileVersion], bool]
    ) -> list[Undoing]:
        """Return the protected changes whose lines the agent has evidently edited, and not overwritten.

        `contents` must also hold each edited file as it was before.
        """
        return list(_Restorer(self, edits, is_protected).find_adapted())


class _Restorer:
    def __init__(
        self, work: ConcurrentWork, edits: Sequence[Changed], is_protected: Callable[[FileVersion], bool]
    ) -> None:
        self._work = work
        self._is_protected = is_protected
        self._edits = {edit.path: edit for edit in edits}
        self._result = Restoration()

    def restore(self) -> Restoration:
        for history, edited in self._edited_files():
            lacking = self._lacking(history, edited)
            if lacking and not self._only_extends(history, edited, lacking):
                question = self._put_back(history, edited, lacking)
                if question is not None:
                    self._result.undoings.append(_undoing(history, lacking, question))
        self._make_room()
        return self._result

    def find_gone(self) -> list[Undoing]:
        is_gone_everywhere = partial(self._is_gone, may_move=True)
        files = (
            (history, self._lacking(history, edited, counts=is_gone_everywhere))
            for history, edited in self._edited_files()
        )
        return [_undoing(history, gone) for history, gone in files if gone]

    def find_adapted(self) -> Iterator[Undoing]:
        renames = set(self._find_renamed_names())
        for history, edited in self._edited_files():
            versions = (*history, edited)
            identities = {(version.path, version.entry.mode) for version in versions if version.entry}
            if len(identities) > 1 or not all(self._is_text(version.entry) for version in versions):
                continue
            texts = [self._read(version.entry) for version in versions]
            *changes, own = (TextChange(edited.path, *pair) for pair in pairwise(texts))
            lacking = self._lacking(history, edited)
            if lacking and all(is_adapted(changes[index - 1], own, renames) for index in lacking):
                yield _undoing(history, lacking)

    def _find_renamed_names(self) -> Iterator[Rename]:
        for path, before, after in self._edits.values():
            if self._is_text(before) and self._is_text(after):
                history = self._work.histories.get(path)
                oldest = self._read(history[0].entry if history else before)
                yield from find_renamed_names(TextChange(path, self._read(before), self._read(after)), oldest)

    def _edited_files(self) -> Iterator[tuple[History, FileVersion]]:
        histories = self._work.histories
        candidates = [edit for edit in self._edits.values() if edit.path in histories or edit.before is None]
        renames = find_renames(candidates, self._work.contents)
        sources = set(renames.values())
        # New files come last: one that is an old name of another file is merged into that.
        for path, _, after in sorted(candidates, key=lambda edit: edit.before is None):
            if path not in sources and (history := histories.get(renames.get(path, path))):
                yield history, FileVersion(path, after)

    def _lacking(
        self,
        history: History,
        edited: FileVersion,
        *,
        ignores_blank: bool = False,
        counts: Callable[[History, int, FileVersion], bool] | None = None,
    ) -> set[int]:
        """Return the indices of the protected versions whose work the agent's version lacks.

        `counts` chooses among those of which it lacks only lines.
        """
        now = history[-1]
        steps = range(1, len(history))
        if edited.entry is None:
            indices = set(steps)
        elif now.entry is None:
            indices = {steps[-1]}
        else:
            indices = self._lacking_content(history, edited.entry, ignores_blank=ignores_blank)
            if counts is not None:
                indices = {index for index in indices if counts(history, index, edited)}
            if edited.entry.mode is not now.entry.mode:
                indices |= _last_change(history, lambda version: version.entry and version.entry.mode)
            if edited.path != now.path:
                named = _last_change(history, lambda version: version.entry and version.path)
                if self._is_copy(now) and not any(self._is_protected(history[index]) for index in named):
                    return set()  # an ordinary new file, since the agent knows that the name is free
                indices |= named
            indices |= self._overwritten_rename(history, edited)
        return {index for index in indices if self._is_protected(history[index])}

    def _is_gone(self, history: History, index: int, edited: FileVersion, may_move: bool = False) -> bool:
        entries = (
            history[_with_content(history[:index])[-1]].entry,
            history[index].entry,
            history[-1].entry,
            edited.entry,
        )
        if not all(map(self._is_text, entries)):
            return True
        before, after, now, mine = map(self._read, entries)

        def content_before(old: Entry | None) -> bytes:
            return self._work.contents.get(old.blob, b"") if old else b""

        other_files = (
            TextChange(path, content_before(old), self._read(new))
            for path, old, new in self._edits.values()
            if may_move
            and path != edited.path
            and new
            and new.blob in self._work.contents
            and self._is_text(new)
        )
        return is_gone(
            TextChange(edited.path, before, after), TextChange(edited.path, now, mine), other_files
        )

    def _overwritten_rename(self, history: History, edited: FileVersion) -> set[int]:
        """Return the index of the rename to this path, if the agent seems to have written another file there.

        No change has written the lines of a renamed file, so their loss would otherwise count as an edit.
        """
        named = _last_change(history, lambda version: version.entry and version.path)
        if not named or edited.path != history[-1].path or history[min(named) - 1].entry is None:
            return set()
        moved, now, mine = (
            self._worded_lines(version.entry) for version in (history[min(named)], history[-1], edited)
        )
        if 2 * len(moved & now - mine) > len(moved & now):
            return named
        return set()

    def _worded_lines(self, entry: Entry | None) -> set[bytes]:
        """Return the lines that are more than brackets. A binary file or a link is one line."""
        if not self._is_text(entry):
            return {self._read(entry)}
        return {line.strip() for line in self._read(entry).splitlines() if _WORD.search(line)}

    def _is_copy(self, now: FileVersion) -> bool:
        """Return whether a file is still there, although the agent has written it under another name."""
        return now.path not in self._edits or self._edits[now.path].after is not None

    def _lacking_content(self, history: History, edited: Entry, *, ignores_blank: bool) -> set[int]:
        indices = _with_content(history)
        entries = [history[index].entry for index in indices]
        if entries[-1] is not None and entries[-1].blob == edited.blob:
            return set()
        if all(map(self._is_text, (*entries, edited))):
            texts = [self._read(entry) for entry in entries]
            own = TextChange(history[-1].path, texts[-1], self._read(edited))
            lacking = {
                index
                for index in find_lacking(texts, own.after, ignores_blank=ignores_blank)
                if not shares_only_headings(TextChange(own.path, texts[index - 1], texts[index]), own)
            }
        else:
            blobs = [entry and entry.blob for entry in entries]
            lacking = {index for index in range(1, len(blobs)) if blobs[index] != blobs[index - 1]}
        return {indices[index] for index in lacking}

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
        if lacking & self._overwritten_rename(history, edited):
            return self._set_aside(edited, now, "others have given this name to another file")
        path = self._path_for(history, edited, lacking)
        if path is None:
            return self._set_aside(edited, now, "others have created or renamed the file")
        merged = self._merge(history, edited.entry, lacking, path)
        if merged is None and not self._lacking(history, edited, ignores_blank=True):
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
        if path != edited.path and path in self._edits and self._is_copy(now):
            merged = self._join(now.entry, merged, files.get(path, self._edits[path].after), path)
            if merged is None:
                return self._set_aside(edited, now, "others have renamed the file")
        files.update({edited.path: None} | {path: merged})
        return question

    def _path_for(self, history: History, edited: FileVersion, lacking: set[int]) -> str | None:
        """Return the path of the restored file; None if the agent has to choose it."""
        now = history[-1]
        if edited.path == now.path or not lacking & _last_change(
            history, lambda version: version.entry and version.path
        ):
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
        has_changed = lacking & _last_change(history, lambda version: version.entry and version.entry.mode)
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
        indices = _with_content(history)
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

    def _only_extends(self, history: History, edited: FileVersion, lacking: set[int]) -> bool:
        """Return whether the agent has seen the changes, and this file still holds all of their work.

        Another file is no proof here: it may be a backup.
        """
        has_seen = all(self._doubt(history, {index}) for index in lacking)
        return has_seen and not self._lacking(history, edited, counts=self._is_gone)

    def _doubt(self, history: History, lacking: set[int]) -> str:
        """Return a question if the agent seems to have acted on purpose, so that a merge would thwart it."""
        written = {
            line
            for edit in self._edits.values()
            if edit.after and edit.after.blob in self._work.contents
            for line in self._telling_lines(edit.after)
        }
        for index in lacking:
            before = history[index - 1]
            version = history[index]
            earlier = history[_with_content(history[:index])[-1]]
            added = self._telling_lines(version.entry) - self._telling_lines(earlier.entry)
            # Nobody writes from memory the lines of a change that they have never seen.
            if added and 2 * len(added & written) >= len(added):
                return SEEN
            # The change has reverted the agent's own work, which it may have been asked to do again.
            if index > 1 and not self._is_protected(before) and version.entry == history[index - 2].entry:
                return SEEN
        return ""

    def _telling_lines(self, entry: Entry | None) -> set[bytes]:
        """Return the lines that two authors are unlikely to write alike."""
        lines = self._read(entry).splitlines() if self._is_text(entry) else ()
        return {line.strip() for line in lines if _TWO_WORDS.search(line)}

    def _set_aside(self, edited: FileVersion, now: FileVersion, reason: str) -> str:
        """Restore the others' version of a file, with the agent's beside it. Return the question."""
        files = self._result.files
        aside = aside_of(edited.path)
        files.update({edited.path: None, aside: edited.entry})
        if edited.path == now.path or not self._is_copy(now):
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

    def _read(self, entry: Entry | None) -> bytes:
        if entry is None or entry.mode is Mode.SUBMODULE:
            return b""
        new_contents = self._result.contents
        if entry.blob in new_contents:
            return new_contents[entry.blob]
        return self._work.contents[entry.blob]

    def _keep(self, content: bytes, mode: Mode) -> Entry:
        blob = blob_id(content)
        self._result.contents[blob] = content
        return Entry(blob=blob, mode=mode)

    def _is_text(self, entry: Entry | None) -> bool:
        """Return whether a version can be merged by lines. An absent file counts as an empty text."""
        has_lines = entry is None or entry.mode in (Mode.FILE, Mode.EXECUTABLE)
        return has_lines and b"\0" not in self._read(entry)[:BINARY_PROBE]


def _undoing(history: History, lacking: set[int], question: str = "") -> Undoing:
    changes = [(history[index - 1], history[index]) for index in sorted(lacking)]
    return Undoing(history[-1].path, changes, question)


def _with_content(history: History) -> list[int]:
    """Return the indices of the first version and of those that exist: a deletion in between is a rewrite."""
    return [index for index, version in enumerate(history) if not index or version.entry is not None]


def _last_change(history: History, aspect: Callable[[FileVersion], object]) -> set[int]:
    """Return the index of the last version that has changed an aspect of a file, if there is one."""
    changed = [
        index for index in range(1, len(history)) if aspect(history[index]) != aspect(history[index - 1])
    ]
    return set(changed[-1:])
