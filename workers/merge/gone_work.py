"""Tells work that is gone from work that an agent has joined with its own.

git compares lines, and to join two edits of a line is to rewrite it. So this compares words.
"""

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from codeconvoy.workers.merge.losses import hunks, is_like, without_comments
from codeconvoy.workers.source_code.charset import as_utf_8

_TOKEN = re.compile(r"\w+|[-+*/%<>=!&|^~?@]+")
_BRANCHES = frozenset({"if", "elif", "else"})
"""These change when two new branches become one statement."""
_DOCUMENTS = (".md", ".markdown", ".mdx", ".rst", ".adoc")
_NEARBY = 2
"""Edits with up to this many lines between them count as one, since joining often breaks lines anew."""

Tokens = tuple[str, ...]


class _Line(NamedTuple):
    code: Tokens
    prose: Tokens
    """The words of its comments, or of a document."""


class _Edit(NamedTuple):
    old: Sequence[_Line]
    new: Sequence[_Line]


class TextChange(NamedTuple):
    """One file before and after a change."""

    path: str
    before: bytes
    after: bytes


def is_gone(change: TextChange, edited: TextChange, other_files: Iterable[TextChange] = ()) -> bool:
    """Return whether an agent's edits remove what a change wrote, or bring back what it removed.

    Args:
        change: the change of others.
        edited: the agent's edit of that file, made on a version that has the change.
        other_files: its further edits, to which it may have moved lines.
    """
    theirs, mine = _edits(change), _edits(edited, _NEARBY)
    whole = _Edit(*([line for edit in theirs for line in edit[side]] for side in (0, 1)))
    if Counter(whole.old) == Counter(whole.new):  # only the layout or the order has changed
        return _distance(change.before, edited.after) < _distance(change.after, edited.after)
    moved = _new_lines(edit for file in other_files for edit in _edits(file))
    lost = _new_lines(map(_reverse, mine)) - moved
    own_code = _added_code(whole)  # without what it has only moved
    for line in _lines(edited.path, as_utf_8(edited.after).decode(errors="replace")):
        if not line.code:  # a repeated heading or comment says nothing new
            del lost[line]
    return any(_drops(edit, own_code, mine, lost) or _revives(edit, mine) for edit in theirs)


def _drops(theirs: _Edit, own_code: Counter[str], mine: Sequence[_Edit], lost: Counter[_Line]) -> bool:
    """Return whether any of their code is missing, or half of their words in a line of prose."""
    rewritten = [line for line in theirs.new if line in lost and line not in theirs.old]
    places = [edit for edit in mine if any(line in edit.old for line in rewritten)]
    old = [line for edit in places for line in edit.old if line in lost]
    new = [line for edit in places for line in edit.new if line in lost or line not in edit.old]
    if (_code(old) - _code(new)) & _code(rewritten) & _added_code(theirs) & own_code:
        return True
    prose, kept = _prose(theirs.new) - _prose(theirs.old), _prose(new)
    own_words = (Counter(line.prose) & prose for line in rewritten)
    return any(words and 2 * (words - kept).total() >= words.total() for words in own_words)


def _revives(theirs: _Edit, mine: Sequence[_Edit]) -> bool:
    """Return whether something that they have removed is back."""
    removed = _added_code(_reverse(theirs))
    if theirs.new and removed and not _added_code(theirs):  # they have shortened lines
        places = (edit for edit in mine if any(line in edit.old for line in theirs.new))
        if any(removed <= _added_code(edit) for edit in places):
            return True
    # A line that the agent has only edited is not back, however much it resembles a deleted one.
    new_lines = _new_lines(mine)
    inserted = [
        line for edit in mine if len(edit.new) > len(edit.old) for line in edit.new if line in new_lines
    ]
    if theirs.new:
        return any(line in inserted and line not in theirs.new for line in theirs.old)
    return any(
        is_like(old.code or old.prose, new.code or new.prose) for old in theirs.old for new in inserted
    )


def _edits(change: TextChange, nearby: int = 0) -> list[_Edit]:
    before, after = as_utf_8(change.before), as_utf_8(change.after)
    old, new = (_lines(change.path, text.decode(errors="replace")) for text in (before, after))
    return [
        _Edit(
            *(
                [lines[n] for n in numbers if any(lines[n])]
                for lines, numbers in zip((old, new), hunk, strict=True)
            )
        )
        for hunk in hunks(before, after, nearby)
    ]


def _lines(path: str, text: str) -> list[_Line]:
    rows = text.split("\n")
    codes = (
        [""] * len(rows) if path.lower().endswith(_DOCUMENTS) else without_comments(path, text).split("\n")
    )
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


def _code(lines: Iterable[_Line]) -> Counter[str]:
    return Counter(token for line in lines for token in line.code)


def _prose(lines: Iterable[_Line]) -> Counter[str]:
    return Counter(word for line in lines for word in line.prose)


def _distance(before: bytes, after: bytes) -> int:
    return sum(len(hunk.old) + len(hunk.new) for hunk in hunks(before, after))
