"""Looks for proof that an agent edited a file as another agent's change left it, and not from memory.

A similar line is no proof: `pytest-cov` may replace `pytest` because two agents have each added a dependency.
There is proof if no line that the change removed is back, and each line that the change wrote and the agent
touched is one of these:

- moved: the line is still beside one of its neighbours;
- inherited: the change has only moved the line here, or the line is an import for such lines;
- joined: the change has edited the line, and the agent's line contains that edit; or
- regenerated: only a number or a digest differs, in a generated file or beside a line that is kept.
"""

import re
from collections import Counter
from collections.abc import Sequence, Set
from dataclasses import dataclass
from functools import cached_property, partial
from itertools import pairwise

from codeconvoy.workers.merge.edits.balance import Balance, Pair, TextChange, list_pairs_around
from codeconvoy.workers.merge.history.file_history import count_changed_lines
from codeconvoy.workers.merge.languages.documents import is_document
from codeconvoy.workers.merge.languages.lock_files import is_lock_file
from codeconvoy.workers.merge.lines.kinds import (
    has_word,
    indentation,
    is_distinctive,
    is_import,
    split_lines,
    strip_lines,
)
from codeconvoy.workers.merge.lines.line_diff import diff_lines
from codeconvoy.workers.merge.validation.losses import is_like

_TOKEN = re.compile(rb"[\w\x80-\xff]+|\S")
_DIGEST = rb"\b(?=[0-9a-f]*\d)[0-9a-f]{7,}\b|\b(?=[A-Za-z+/]*\d)[A-Za-z0-9+/]{32,}=*"
_VALUE = re.compile(_DIGEST + rb"|\b\d[\dTZ]*\b")
_GENERATED = re.compile(rb"@generated|auto-?generated|generated (?:by|from|file)|do not edit", re.IGNORECASE)
_HEADING = re.compile(rb"^(?:[#=]+ .*|.+\n([-=~^])\1{2,}\r?)\n", re.MULTILINE)
_HEADER_BYTES = 500
_MAX_COMPARISONS = 100_000
"""The most pairs of a missing and an added line, which take about a second. Beyond that, none is joined."""
_MIN_DELETED_LINES = 3
"""If a change deletes fewer lines, an agent's new lines there may be its rewrite of those."""


@dataclass(frozen=True)
class LineEvidence:
    """Compares the lines that one landed change wrote in a file with an agent's later edits of that file.

    Line numbers refer to `edited.before`, the file before the agent's edits.
    """

    change: TextChange
    edited: TextChange
    targets: Sequence[TextChange]
    """The agent's edits of the files to which it has moved code from this one."""
    mine: Balance
    """The balance of `edited` and `targets`."""
    written: Set[int]
    """The lines that the change has written."""
    touched: Set[int]
    """The lines that the agent removes or replaces."""
    carried: Set[bytes]
    """The older lines that the change has only moved, within or between files."""

    @cached_property
    def missing(self) -> list[int]:
        """Return the numbers of the change's lines that the agent has removed or replaced, and not moved."""
        lines = sorted(self.written & self.touched)
        return [line for line in lines if has_word(self.lines[line]) and not self._has_moved(line)]

    @cached_property
    def unexplained(self) -> list[int]:
        """Return the `missing` lines whose loss has no harmless explanation.

        A loss is harmless if the change had only moved the line here, if only a generated value differs, or
        if one of the agent's new lines contains the change's edit.
        """
        lines = [
            line for line in self.missing if not (self._is_inherited(line) or self._is_regenerated(line))
        ]
        if len(lines) * (len(self.mine.added) + len(self.theirs.removed)) > _MAX_COMPARISONS:
            return lines
        return [line for line in lines if not self._is_joined(line)]

    @cached_property
    def brings_back(self) -> bool:
        """Return whether the agent restores a line, an order or an indentation that the change removed."""
        added = Counter[bytes]()
        for edit in (self.edited, *self.targets):
            added.update(split_lines(edit.after))
            added.subtract(split_lines(edit.before))
        old = split_lines(self.change.before)
        new = split_lines(self.change.after)
        removed = set(old).difference(new)
        if any(added[line] > 0 and has_word(line) and line.strip() not in self.carried for line in removed):
            return True
        for hunk in diff_lines(old, new):
            # A new definition may move away and close its gap. New statements only work in their place.
            is_bound = all(indentation(new[line]) for line in hunk.new)
            removes = any(old[line].strip() for line in hunk.old)
            pairs = list_pairs_around(old, hunk.old) if removes or is_bound else []
            dropped = [pair for pair in pairs if self.theirs.pairs[pair] < 0 and not self._may_meet(pair)]
            if any(self.mine.pairs[pair] > 0 for pair in dropped):
                return True
            if not hunk.new and any(self._is_back_edited(pair.first, pair.second) for pair in dropped):
                return True
        return False

    @property
    def is_disturbed(self) -> bool:
        """Return whether the agent's edits may restore code that the change removed, judging by neighbours.

        That is so if the agent separates two lines that the change made neighbours. It is also so if two
        lines that the change separated are neighbours again, and the agent has touched one of them, or has
        restored most such pairs.
        """
        touched = {self.lines[line].strip() for line in self.touched}
        returned = -self.theirs.pairs & +self.mine.pairs
        if len(returned) >= _MIN_DELETED_LINES and 2 * len(returned) > len(-self.theirs.pairs):
            return True
        is_parted = bool(+self.theirs.pairs & -self.mine.pairs)
        return is_parted or any(not touched.isdisjoint((pair.first, pair.second)) for pair in returned)

    @cached_property
    def is_conclusive(self) -> bool:
        """Return whether there are enough lines to judge whether the agent has kept the change.

        There are too few if the change has only deleted one or two lines, or has only written brackets.
        """
        if self.targets or self._kept or any(has_word(self.lines[n]) for n in self.written & self.touched):
            return True
        return sum(1 for line in self.theirs.removed if has_word(line)) >= _MIN_DELETED_LINES

    @cached_property
    def keeps_most(self) -> bool:
        """Return whether the agent keeps at least half of the distinctive lines that the change introduced.

        An agent that wrote the file from memory would not have those lines.
        """
        return bool(self._kept) and 2 * len(self._kept) >= len(self._novel)

    def is_opening(self, line: int) -> bool:
        """Return whether a line is the first that the change introduced in a paragraph, such as a `def`."""
        above = line - 1
        while above in self.written and above not in self._novel and self.lines[above].strip():
            above -= 1
        return line in self._novel and above not in self._novel

    @cached_property
    def builds_on_change(self) -> bool:
        """Return whether the agent's text is closer to the file after the change than to the one before."""
        _, before, after = self.change
        mine = b"".join(edit.after for edit in (self.edited, *self.targets))
        return count_changed_lines(after, mine) < count_changed_lines(before, mine)

    @property
    def keeps_copies(self) -> bool:
        """Return whether the change only added copies of existing lines, and the agent keeps the copies.

        This case needs its own test, since blame can't distinguish equal lines.
        """
        _, before, after = self.change
        if self.theirs.removed or not self.theirs.added.keys() <= set(strip_lines(before)):
            return False
        return count_changed_lines(after, self.edited.after) <= count_changed_lines(before, self.edited.after)

    @property
    def shares_only_headings(self) -> bool:
        """Return whether the change removed a section of a document, and the agent restores only headings.

        That happens if the user drops the goal that wrote the first entry of a changelog.
        """
        if not is_document(self.change.path) or self.theirs.added:
            return False
        headings = {line for found in _HEADING.finditer(self.change.before) for line in strip_lines(found[0])}
        removed = self.theirs.removed.keys()
        returned = removed & self.mine.added.keys()
        return bool(returned) and returned <= headings and not removed <= headings

    @cached_property
    def lines(self) -> Sequence[bytes]:
        return split_lines(self.edited.before)

    @cached_property
    def theirs(self) -> Balance:
        return Balance([self.change])

    @cached_property
    def _novel(self) -> set[int]:
        older = set(strip_lines(self.change.before))
        distinctive = (line for line in self.written if is_distinctive(self.lines[line]))
        return {line for line in distinctive if self.lines[line].strip() not in older}

    @cached_property
    def _kept(self) -> set[int]:
        return self._novel.difference(self.missing)

    @cached_property
    def _keeps_new_line(self) -> bool:
        """Return whether a line is kept that is more than a new value: two agents can reach one total."""
        replaced = set(map(mask_values, self.theirs.removed))
        kept = (self.lines[line] for line in self.written - {*self.missing})
        return any(has_word(text) and mask_values(text) not in replaced for text in kept)

    def _may_meet(self, pair: Pair) -> bool:
        """Return whether two lines that the change has only parted may meet again as definitions move out."""
        is_parted = self.theirs.removed.keys().isdisjoint((pair.first, pair.second))
        return bool(self.targets) and is_parted and b"\n\n" + pair.second in self.change.before

    def _has_moved(self, line: int) -> bool:
        text = self.lines[line]
        pairs = list_pairs_around(self.lines, range(line, line + 1))
        intact = [pair for pair in pairs if self.mine.pairs[pair] >= 0]
        if text.strip() in self.mine.removed:  # the agent may have removed an equal line elsewhere
            return bool(pairs) and intact == pairs
        # An import or a constant can move alone.
        return bool(intact) or (line in self._novel and not indentation(text))

    def _is_inherited(self, line: int) -> bool:
        text = self.lines[line].strip()
        serves_move = is_import(text) and self._is_mostly_carried
        return (text in self.carried or serves_move) and self.builds_on_change

    @cached_property
    def _is_mostly_carried(self) -> bool:
        return 2 * len(self.theirs.added.keys() & self.carried) > len(self.theirs.added)

    def _is_regenerated(self, line: int) -> bool:
        return mask_values(self.lines[line]) in self._regenerated

    @cached_property
    def _regenerated(self) -> set[bytes]:
        """Return the masks of the lines that the agent or a generator has given other values."""
        before = Counter(map(mask_values, self.mine.removed.elements()))
        after = Counter(map(mask_values, self.mine.added.elements()))
        masks = {mask for mask in before if after[mask] >= before[mask]}
        if self._keeps_new_line:
            return masks
        if not (is_lock_file(self.edited.path) or _GENERATED.search(self.edited.before[:_HEADER_BYTES])):
            return set()
        # An entry such as `404,` may have lost its place to `500,`.
        inserted = Counter(map(mask_values, self.theirs.added)) - Counter(
            map(mask_values, self.theirs.removed)
        )
        return masks - (inserted.keys() & set(map(mask_values, strip_lines(self.change.before))))

    def _is_joined(self, line: int) -> bool:
        text = self.lines[line]
        old = min(self.theirs.removed, key=partial(_measure_distance, text), default=b"")
        gained = _count_tokens(text) - _count_tokens(old)
        if not (gained and _is_related(old, text)):
            return False
        needed = Counter({token: count for token, count in _count_tokens(text).items() if token in gained})
        words = Counter({token: count for token, count in needed.items() if has_word(token)})
        dropped = _pair_tokens(old) - _pair_tokens(text)
        return any(
            (words or needed) <= _count_tokens(new) and dropped.isdisjoint(_pair_tokens(new))
            for new in self.mine.added
            if _is_related(text, new)
        )

    def _is_back_edited(self, neighbour: bytes, deleted: bytes) -> bool:
        """Return whether the agent has a line that resembles a deleted one, in that one's place."""
        if deleted not in self.theirs.removed:
            return False
        followers = (pair.second for pair in self._new_pairs if pair.first == neighbour)
        return any(is_like(_list_words(deleted), _list_words(text)) for text in followers)

    @cached_property
    def _new_pairs(self) -> list[Pair]:
        known = set(strip_lines(self.edited.before))
        return [pair for pair in +self.mine.pairs if pair.second not in known]


def mask_values(line: bytes) -> bytes:
    """Return a line with 0 in place of each number and digest."""
    return _VALUE.sub(b"0", line.strip())


def _count_tokens(line: bytes) -> Counter[bytes]:
    return Counter(_TOKEN.findall(line))


def _pair_tokens(line: bytes) -> set[tuple[bytes, bytes]]:
    return set(pairwise([b"", *_TOKEN.findall(line), b""]))


def _list_words(line: bytes) -> tuple[str, ...]:
    return tuple(token.decode(errors="replace") for token in _TOKEN.findall(line) if has_word(token))


def _is_related(one: bytes, other: bytes) -> bool:
    """Return whether two lines share half of the words of the shorter one."""
    left = set(_list_words(one))
    right = set(_list_words(other))
    return bool(left & right) and 2 * len(left & right) >= min(len(left), len(right))


def _measure_distance(one: bytes, other: bytes) -> int:
    left = _count_tokens(one)
    right = _count_tokens(other)
    return (left - right).total() + (right - left).total()
