"""Finds the files into which an agent has moved or copied the code of another one."""

import re
from collections import Counter
from collections.abc import Sequence, Set
from functools import cached_property
from posixpath import splitext

from codeconvoy.workers.merge.concurrent.balance import (
    Balance,
    find_distinctive_lines,
    has_word,
    is_distinctive,
    list_pairs,
    list_pairs_around,
    strip_lines,
)
from codeconvoy.workers.merge.concurrent.renames import Renames, rename, rename_change
from codeconvoy.workers.merge.concurrent.work import ConcurrentWork, TextChange
from codeconvoy.workers.merge.file_history import split_lines
from codeconvoy.workers.merge.line_diff import LineSpans
from codeconvoy.workers.merge.markers import original_of
from codeconvoy.workers.merge.moved_code.blocks import MIN_LINES, find_blocks
from codeconvoy.workers.merge.moved_code.lines import diff_lines, indentation

MIN_COPIED_LINES = 3
"""The fewest equal lines that count as a copy, besides imports and comments."""
_PREAMBLE = re.compile(
    rb"""(?:import|from|use|using|require|package)\b|#|//|/?\*|\} from |["'][^"']*["'],?$"""
)
"""Matches lines that many files share, although none is a copy of another."""


class Places:
    """Indexes the lines that an agent has added to its files. All texts are compared with its new names."""

    def __init__(self, work: ConcurrentWork, renames: Renames) -> None:
        self._work = work
        self._renames = renames
        self._edits = {edit.path: edit for edit in work.read_edited_texts() if not original_of(edit.path)}
        self._renamed = {path: self._rename(edit) for path, edit in self._edits.items()}
        self._balances = {path: Balance([edit]) for path, edit in self._renamed.items()}
        self._arrivals = {path: set(balance.added) for path, balance in self._balances.items()}

    def find_targets(self, edited: TextChange, oldest: bytes) -> list[TextChange]:
        """Return the agent's edits of the files to which code has moved from an edited one.

        A backup is no such file: most lines of the `oldest` version are both in it and in another file.
        """
        edited = self._rename(edited)
        stayed = set(strip_lines(edited.after))
        left = set(filter(has_word, strip_lines(edited.before))) - stayed
        older = set(filter(has_word, strip_lines(rename(oldest, self._renames))))
        candidates = {
            path: lines
            for path, lines in self._arrivals.items()
            if path != edited.path and _has_received(lines, left) and not self._gets_back(path, lines & left)
            if splitext(path)[1] == splitext(edited.path)[1] or lines & left & older
        }
        for path in sorted(candidates, key=lambda path: -len(candidates[path] & older)):
            lines = candidates.pop(path)
            doubled = lines & older & stayed.union(*candidates.values())
            if 2 * len(doubled) <= len(older):
                candidates[path] = lines
        return [self._edits[path] for path in sorted(candidates)]

    def find_outdated_copies(self, change: TextChange, targets: Set[str]) -> list[str]:
        """Return the files that have got code as it was before a change, except those in `targets`."""
        change = self._rename(change)
        older = find_distinctive_lines(change.before)
        paths = (path for path, lines in self._arrivals.items() if path not in targets and lines & older)
        return [path for path in paths if self._has_outdated_copy(path, change)]

    def _has_outdated_copy(self, path: str, change: TextChange) -> bool:
        _, before, after = self._renamed[path]
        old = split_lines(change.before)
        return any(
            self._is_copy(path, old[copied.start : copied.stop]) and self._lacks_change(path, copied, change)
            for copied, _ in find_blocks(change.before, before, after)
        )

    def _is_copy(self, path: str, lines: Sequence[bytes]) -> bool:
        equal = find_distinctive_lines(b"".join(lines)) & self._arrivals[path]
        code = {line for line in equal if not _PREAMBLE.match(line)}
        is_deleted = not code <= self._current.lines.keys()
        return len(code) >= (MIN_LINES if is_deleted else MIN_COPIED_LINES)

    def _lacks_change(self, path: str, copied: range, change: TextChange) -> bool:
        """Return whether a copy has two lines that a change has parted, or ends before its addition."""
        mine = self._balances[path]
        old = split_lines(change.before)
        new = split_lines(change.after)
        former = Counter(list_pairs(old))
        inside = Counter(list_pairs(old[copied.start : copied.stop]))
        for hunk in diff_lines(old, new):
            for pair in inside.keys() & list_pairs_around(old, hunk.old):
                is_parted = self._current.pairs[pair] < former[pair]
                if is_parted and mine.pairs[pair] >= inside[pair] and not all(map(_PREAMBLE.match, pair[:2])):
                    return True
            if _continues(old, new, hunk, copied) and self._is_left_out(path, new, hunk):
                return True
        return False

    def _is_left_out(self, path: str, new: Sequence[bytes], hunk: LineSpans) -> bool:
        added = {new[line].strip() for line in hunk.new} & self._current.lines.keys()
        return not set(filter(has_word, added)) <= self._arrivals[path]

    def _gets_back(self, path: str, lines: Set[bytes]) -> bool:
        """Return whether a file has had some of these lines before. It is then restored from a copy."""
        versions = self._work.histories.get(path, ())
        texts = [rename(self._work.read(version.entry), self._renames) for version in versions]
        current = strip_lines(self._renamed[path].before)
        return any(find_distinctive_lines(text).difference(current) & lines for text in texts)

    @cached_property
    def _current(self) -> Balance:
        """Count the lines that the changed files have now. A change may have moved some between them."""
        newest = (history[-1] for history in self._work.list_histories())
        return Balance(self._rename(TextChange(one.path, b"", self._work.read(one.entry))) for one in newest)

    def _rename(self, change: TextChange) -> TextChange:
        return rename_change(change, self._renames)


def _has_received(added: Set[bytes], left: Set[bytes]) -> bool:
    """Return whether a file's new lines come from another. One line may be equal by chance."""
    if len(left) == 1:
        return all(line in added and is_distinctive(line) and not _PREAMBLE.match(line) for line in left)
    return len(added & left) >= MIN_LINES


def _continues(old: Sequence[bytes], new: Sequence[bytes], hunk: LineSpans, copied: range) -> bool:
    """Return whether a hunk appends lines to the body of a copied definition."""
    if hunk.old or hunk.old.start < copied.stop or any(map(bytes.strip, old[copied.stop : hunk.old.start])):
        return False
    first = next(filter(bytes.strip, new[hunk.new.start : hunk.new.stop]), b"")
    return len(indentation(first)) > len(indentation(old[copied.start]))
