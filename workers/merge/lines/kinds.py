"""Splits a text into lines, and tells their kinds apart without knowing the language."""

import re
from collections.abc import Sequence
from difflib import SequenceMatcher
from functools import lru_cache
from io import BytesIO

type Lines = Sequence[bytes]
LONG_WORD = re.compile(rb"[\w\x80-\xff]{2,}")
_LETTER = re.compile(rb"[\w\x80-\xff]")
_TWO_WORDS = re.compile(rb"\w\W+\w")
_IMPORT = re.compile(
    rb"""
      (?: import | from | \}[ ]from | use | using | package | require(?:_relative|_once)? | \#include )
      (?: \s(?!=) | \(?["'<{] )
    | \s*(?:type[ ])?\w+,\s*$  # one name of an import that has several lines
    """,
    re.VERBOSE,
)
_OPENING = re.compile(rb"""[#}]|/[/*]| \*|"{3}|'{3}|["'][^"']*["'][,;]?\s*$""")
"""Matches a comment, a docstring, a lone string such as `"use strict";`, and the end of a list of names."""
_COMPARED_BYTES = 200
_MIN_SIMILARITY = 0.7


def split_lines(text: bytes) -> list[bytes]:
    """Return the lines as git counts them. The last one gets its newline, so that appending keeps it."""
    terminated = text if text.endswith(b"\n") or not text else text + b"\n"
    return BytesIO(terminated).readlines()


def strip_lines(text: bytes) -> list[bytes]:
    """Return the lines that are not blank, without their indentation."""
    return [stripped for line in text.split(b"\n") if (stripped := line.strip())]


def has_word(line: bytes) -> bool:
    """Return whether a line has a letter or a digit, and so is more than brackets or punctuation."""
    return _LETTER.search(line) is not None


def has_long_word(line: bytes) -> bool:
    """Return whether a line has a word of two or more characters. `x = y` is too common to show a move."""
    return LONG_WORD.search(line) is not None


def is_distinctive(line: bytes) -> bool:
    """Return whether a line has at least two words, so that two authors are unlikely to both write it."""
    return _TWO_WORDS.search(line) is not None


def find_distinctive_lines(text: bytes) -> set[bytes]:
    return set(filter(is_distinctive, strip_lines(text)))


def is_import(line: bytes) -> bool:
    return _IMPORT.match(line) is not None


def is_header(line: bytes) -> bool:
    """Return whether a line is an import or an opening comment, which files share although no code moved."""
    return is_import(line) or _OPENING.match(line) is not None


def indentation(line: bytes) -> bytes:
    return line[: len(line) - len(line.lstrip(b" \t"))]


def is_blank(lines: Lines, number: int) -> bool:
    """Return whether a line is blank, or lies outside the text."""
    return not 0 <= number < len(lines) or lines[number].isspace()


def begins_definition(lines: Lines, number: int) -> bool:
    """Return whether a line seems to start a top-level definition: unindented, after a blank line."""
    return is_blank(lines, number - 1) and not is_blank(lines, number) and not indentation(lines[number])


def widen_to_definitions(lines: Lines, span: range) -> range:
    """Return the lines of the outermost definitions that a span touches, with decorators and comments."""
    start = next((at for at in range(span.start, 0, -1) if begins_definition(lines, at)), 0)
    below = range(max(span.stop, start + 1), len(lines))
    stop = next((at for at in below if begins_definition(lines, at)), len(lines))
    while stop > span.stop and is_blank(lines, stop - 1):
        stop -= 1
    return range(start, stop)


def is_similar(one: bytes, other: bytes) -> bool:
    one, other = (line.strip()[:_COMPARED_BYTES] for line in (one, other))
    return one == other or _are_alike(one, other)


@lru_cache(maxsize=10_000)  # many files of a project have the same lines
def _are_alike(one: bytes, other: bytes) -> bool:
    matcher = SequenceMatcher(None, one, other, autojunk=False)
    # The first two are cheap upper bounds of the third, as in `difflib.get_close_matches`.
    ratios = (matcher.real_quick_ratio, matcher.quick_ratio, matcher.ratio)
    return all(ratio() >= _MIN_SIMILARITY for ratio in ratios)
