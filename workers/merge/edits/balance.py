"""Counts the lines that some edits add and remove in total. Code that is only moved or indented cancels out.

Counting single lines would hide too much, since `return None` may be removed in one function and added in
another. So each pair of neighbouring lines is counted, too.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from itertools import pairwise
from typing import NamedTuple

from codeconvoy.workers.merge.lines.kinds import has_word, indentation, split_lines, strip_lines


class TextChange(NamedTuple):
    """One file before and after a change. An absent file is an empty text."""

    path: str
    before: bytes
    after: bytes


class Pair(NamedTuple):
    """Two stripped lines with only blank lines between them."""

    first: bytes
    second: bytes
    step: int
    """The growth of the indentation from the first to the second."""


class Balance:
    """Counts the lines that some edits add and remove in total: positive if added, negative if removed."""

    def __init__(self, changes: Iterable[TextChange]) -> None:
        self.lines = Counter[bytes]()
        self.pairs = Counter[Pair]()
        for _, before, after in changes:
            self.lines.update(strip_lines(after))
            self.lines.subtract(strip_lines(before))
            self.pairs.update(list_pairs(split_lines(after)))
            self.pairs.subtract(list_pairs(split_lines(before)))
        self.added = +self.lines
        self.removed = -self.lines


def list_pairs(lines: Sequence[bytes]) -> list[Pair]:
    """Return each pair of neighbouring lines, skipping blank lines and pairs that are only brackets."""
    return [
        Pair(first.strip(), second.strip(), len(indentation(second)) - len(indentation(first)))
        for first, second in pairwise(filter(bytes.strip, lines))
        if has_word(first) or has_word(second)
    ]


def list_pairs_around(lines: Sequence[bytes], span: range) -> list[Pair]:
    """Return the pairs of neighbouring lines that include a line in `span`.

    For an empty span, return the pair of the lines above and below it.
    """
    start = max(span.start - 1, 0)
    while start > 0 and lines[start].isspace():
        start -= 1
    end = span.stop
    while end < len(lines) and lines[end].isspace():
        end += 1
    return list_pairs(lines[start : end + 1])
