"""Compares lines of text without knowing their language."""

import re
from collections.abc import Sequence
from difflib import SequenceMatcher
from typing import NamedTuple

import pygit2
from pygit2.enums import DiffOption

Lines = Sequence[bytes]
WORD = re.compile(rb"[\w\x80-\xff]{2,}")
_COMPARED_BYTES = 200
_MIN_SIMILARITY = 0.7


class Block(NamedTuple):
    """Lines of one text, and the lines that they have become in another. Both are numbered from 0."""

    old: range
    new: range


def diff_lines(old: Lines, new: Lines) -> list[Block]:
    """Return the hunks of an edit. The patience diff keeps similar functions apart."""
    flags = DiffOption.FORCE_TEXT | DiffOption.PATIENCE | DiffOption.INDENT_HEURISTIC
    patch = pygit2.Patch.create_from(b"".join(old), b"".join(new), flag=flags, context_lines=0)
    return [
        Block(_span(hunk.old_start, hunk.old_lines), _span(hunk.new_start, hunk.new_lines))
        for hunk in patch.hunks
    ]


def _span(start: int, count: int) -> range:
    # For a side without lines, git names the line before the hunk.
    first = start - 1 if count else start
    return range(first, first + count)


def indentation(line: bytes) -> bytes:
    return line[: len(line) - len(line.lstrip(b" \t"))]


def is_blank(lines: Lines, number: int) -> bool:
    """Return whether a line is blank, or lies outside the text."""
    return not 0 <= number < len(lines) or lines[number].isspace()


def has_word(line: bytes) -> bool:
    return WORD.search(line) is not None


def is_similar(one: bytes, other: bytes) -> bool:
    one, other = (line.strip()[:_COMPARED_BYTES] for line in (one, other))
    return one == other or SequenceMatcher(None, one, other, autojunk=False).ratio() >= _MIN_SIMILARITY
