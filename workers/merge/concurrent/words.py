"""Distinguishes work that is gone from work that an agent has joined with its own.

git compares lines, and to join two edits of a line is to rewrite it. So this compares words.

Work is gone if a name, value or operator that it wrote is missing, if half of its words in a line of prose
are missing, or if something that it removed is back. Code that is only moved, indented or extended is not
gone.
"""

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from itertools import product
from typing import NamedTuple

from codeconvoy.workers.merge.concurrent.work import TextChange
from codeconvoy.workers.merge.file_history import count_changed_lines
from codeconvoy.workers.merge.line_diff import hunks
from codeconvoy.workers.merge.losses import is_like, without_comments
from codeconvoy.workers.source_code.charset import as_utf_8

_TOKEN = re.compile(r"\w+|[-+*/%<>=!&|^~?@]+")
_BRANCHES = frozenset({"if", "elif", "else"})
"""The keywords that comparisons ignore, since they change when two new branches become one statement."""
_PROSE_SUFFIXES = (".md", ".markdown", ".mdx", ".rst", ".adoc")
_HEADING = re.compile(rb"^(?:[#=]+ .*|.+\n([-=~^])\1{2,}\r?)\n", re.MULTILINE)
_NEARBY = 2
"""Edits with up to this many lines between them count as one, since joining often breaks lines anew."""
MAX_COMPARISONS = 100_000
"""The most pairs of a removed and an inserted line. If there are more, a rewritten line counts as gone."""

Tokens = tuple[str, ...]


class _Line(NamedTuple):
    code: Tokens
    prose: Tokens
    """The words of its comments, or of a document."""


class _Edit(NamedTuple):
    old: Sequence[_Line]
    new: Sequence[_Line]


def is_gone(
    change: TextChange, edited: TextChange, doubtful: Iterable[int], targets: Sequence[TextChange]
) -> bool:
    """Return whether an agent's edits remove what a change wrote, or bring back what it removed.

    Args:
        change: the change of others.
        edited: the agent's edit of that file, made on a version that has the change.
        doubtful: the numbers of the change's lines in that version whose words have to be found.
        targets: the agent's edits of the files to which it has moved code.
    """
    theirs = _edits(change)
    whole = _Edit(
        [line for edit in theirs for line in edit.old], [line for edit in theirs for line in edit.new]
    )
    if Counter(whole.old) == Counter(whole.new):  # only the layout or the order has changed
        return count_changed_lines(change.before, edited.after) < count_changed_lines(
            change.after, edited.after
        )
    mine = _AgentEdits(edited, doubtful, targets)
    own_code = _added_code(whole)  # without what it has only moved
    if len(whole.old) * len(mine.inserted) > MAX_COMPARISONS:
        return True
    return any(mine.drop(edit, own_code) or mine.revive(edit) for edit in theirs)


def shares_only_headings(change: TextChange, edited: TextChange) -> bool:
    """Return whether a change has removed a document's section, and the agent's own text needs its heading.

    That happens if the user drops the goal that wrote the first entry of a changelog.
    """
    if not change.path.lower().endswith(_PROSE_SUFFIXES):
        return False
    before, after, now, mine = (
        Counter(heading[0] for heading in _HEADING.finditer(text)) for text in (*change[1:], *edited[1:])
    )
    if after - before or not (before - after) & (mine - now):
        return False
    change, edited = (
        TextChange(path, _HEADING.sub(b"", old), _HEADING.sub(b"", new))
        for path, old, new in (change, edited)
    )
    theirs = _edits(change)
    removed = _new_lines(map(_reverse, theirs))
    return bool(removed) and not _new_lines(theirs) and not removed & _new_lines(_edits(edited))


class _AgentEdits:
    """An agent's edits of one file."""

    def __init__(self, edited: TextChange, doubtful: Iterable[int], targets: Sequence[TextChange]) -> None:
        edits = _edits(edited, _NEARBY)
        self._edits = edits
        moved = _new_lines(edit for file in targets for edit in _edits(file))
        removed = _new_lines(map(_reverse, edits))
        self._rewritten_elsewhere = list((moved - removed).elements())
        lines = _lines(edited.path, edited.before)
        self._doubtful = {lines[number] for number in doubtful if number < len(lines)}
        # A heading or comment that was there twice has lost nothing.
        prose = {line for line in _lines(edited.path, edited.after) if not line.code}
        self._lost = (removed - moved).keys() - prose
        self._replacing: dict[_Line, set[int]] = {}
        for index, edit in enumerate(edits):
            for line in edit.old:
                self._replacing.setdefault(line, set()).add(index)
        # A line that the agent has only edited is not back, however much it resembles a deleted one.
        longer = (line for edit in edits if len(edit.new) > len(edit.old) for line in edit.new)
        self.inserted = _new_lines(edits).keys() & longer

    def drop(self, theirs: _Edit, own_code: Counter[str]) -> bool:
        """Return whether the edits drop code that `theirs` added, or half its words in a line of prose."""
        rewritten = [
            line for line in _new_lines([theirs]).elements() if line in self._lost and line in self._doubtful
        ]
        # Without the lines between two edits that count as one.
        places = [(Counter(edit.old), Counter(edit.new)) for edit in self._edits_of(rewritten)]
        old = [line for before, after in places for line in (before - after).elements() if line in self._lost]
        new = [line for before, after in places for line in (after - before).elements()]
        new += self._rewritten_elsewhere
        if (_code(old) - _code(new)) & _code(rewritten) & _added_code(theirs) & own_code:
            return True
        prose = _added_prose(theirs)
        kept = _prose(new)
        own_words = (Counter(line.prose) & prose for line in rewritten)
        return any(words and 2 * (words - kept).total() >= words.total() for words in own_words)

    def revive(self, theirs: _Edit) -> bool:
        """Return whether the edits bring back something that `theirs` removed."""
        if not theirs.new:
            pairs = product(theirs.old, self.inserted)
            return any(is_like(old.code or old.prose, new.code or new.prose) for old, new in pairs)
        for added in (_added_code, _added_prose):
            removed = added(_reverse(theirs))
            has_shortened = bool(removed) and not added(theirs)
            if has_shortened and any(removed <= added(edit) for edit in self._edits_of(theirs.new)):
                return True
        return not self.inserted.isdisjoint(_new_lines([_reverse(theirs)]))

    def _edits_of(self, lines: Iterable[_Line]) -> list[_Edit]:
        indices = {index for line in lines for index in self._replacing.get(line, ())}
        return [self._edits[index] for index in sorted(indices)]


def _edits(change: TextChange, nearby: int = 0) -> list[_Edit]:
    old = _lines(change.path, change.before)
    new = _lines(change.path, change.after)
    return [
        _Edit([old[n] for n in hunk.old if any(old[n])], [new[n] for n in hunk.new if any(new[n])])
        for hunk in hunks(as_utf_8(change.before), as_utf_8(change.after), nearby)
    ]


def _lines(path: str, content: bytes) -> list[_Line]:
    text = as_utf_8(content).decode(errors="replace")
    rows = text.split("\n")
    if path.lower().endswith(_PROSE_SUFFIXES):
        codes = [""] * len(rows)
    else:
        codes = without_comments(path, text).split("\n")
    lines = []
    for row, code in zip(rows, codes, strict=False):
        tokens = _TOKEN.findall(code)
        prose = Counter(re.findall(r"\w+", row)) - Counter(tokens)
        lines.append(_Line(tuple(token for token in tokens if token not in _BRANCHES), (*prose.elements(),)))
    return lines


def _reverse(edit: _Edit) -> _Edit:
    return _Edit(edit.new, edit.old)


def _new_lines(edits: Iterable[_Edit]) -> Counter[_Line]:
    """Return the lines that edits add. A line that they only move or indent is not new."""
    lines = Counter[_Line]()
    for edit in edits:
        lines.update(edit.new)
        lines.subtract(edit.old)
    return +lines


def _added_code(edit: _Edit) -> Counter[str]:
    return _code(edit.new) - _code(edit.old)


def _added_prose(edit: _Edit) -> Counter[str]:
    return _prose(edit.new) - _prose(edit.old)


def _code(lines: Iterable[_Line]) -> Counter[str]:
    return Counter(token for line in lines for token in line.code)


def _prose(lines: Iterable[_Line]) -> Counter[str]:
    return Counter(word for line in lines for word in line.prose)
