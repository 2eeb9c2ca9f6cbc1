"""Compares lines of text without knowing their language."""

import re
from collections.abc import Sequence
from difflib import SequenceMatcher

from pygit2.enums import DiffOption

from codeconvoy.workers.merge.lines.line_diff import LineSpans, hunks

Lines = Sequence[bytes]
WORD = re.compile(rb"[\w\x80-\xff]{2,}")
_COMPARED_BYTES = 200
_MIN_SIMILARITY = 0.7


def diff_lines(old: Lines, new: Lines) -> list[LineSpans]:
    """Return the hunks of an edit. The patience diff keeps similar functions apart."""
    return hunks(b"".join(old), b"".join(new), flags=DiffOption.PATIENCE | DiffOption.INDENT_HEURISTIC)


def indentation(line: bytes) -> bytes:
    return line[: len(line) - len(line.lstrip(b" \t"))]


def is_blank(lines: Lines, number: int) -> bool:
    """Return whether a line is blank, or lies outside the text."""
    return not 0 <= number < len(lines) or lines[number].isspace()


def begins_definition(lines: Lines, number: int) -> bool:
    """Return whether a line is not indented, and begins a paragraph."""
    return is_blank(lines, number - 1) and not is_blank(lines, number) and not indentation(lines[number])


def widen_to_definitions(lines: Lines, span: range) -> range:
    """Return the lines of the outermost definitions that a span touches, with decorators and comments."""
    start = next((at for at in range(span.start, 0, -1) if begins_definition(lines, at)), 0)
    below = range(max(span.stop, start + 1), len(lines))
    stop = next((at for at in below if begins_definition(lines, at)), len(lines))
    while stop > span.stop and is_blank(lines, stop - 1):
        stop -= 1
    return range(start, stop)


def has_word(line: bytes) -> bool:
    return WORD.search(line) is not None


def is_similar(one: bytes, other: bytes) -> bool:
    one, other = (line.strip()[:_COMPARED_BYTES] for line in (one, other))
    return one == other or SequenceMatcher(None, one, other, autojunk=False).ratio() >= _MIN_SIMILARITY
