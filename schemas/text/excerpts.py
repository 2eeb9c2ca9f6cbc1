"""Shortens reasons, lists and the output of commands, so that they fit into records and messages."""

import posixpath
import re
from collections.abc import Collection, Sequence
from itertools import takewhile

# The folds cut at the first two limits. With other values, old logs would fold to other answers.
MAX_REASON_CHARS = 2_000
"""The most characters of a reason in a record."""
MAX_CAUSE_CHARS = 300
"""The most characters of an error line that a reason names as its cause."""
MAX_QUOTE_CHARS = 500
"""The most characters that a reason quotes from an agent or a model."""

_WORD_CHARS = 20
_GAP = " […] "
_CONTROL_SEQUENCE = re.compile(r"\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b\n]*(?:\x07|\x1b\\)|[()][0-~])|\x0f")
"""ECMA-48: colours and cursor movements, hyperlinks, and the character sets with which `tput sgr0` ends."""


def without_colours(text: str) -> str:
    return _CONTROL_SEQUENCE.sub("", text)


def last_lines[Text: (bytes, str)](text: Text, limit: int) -> Text:
    """Return the whole lines at the end of a text that fit into `limit` characters or bytes.

    If the last line alone is too long, its end is returned.
    """
    if len(text) <= limit:
        return text
    newline = "\n" if isinstance(text, str) else b"\n"
    lines = text[-limit - 1 :].partition(newline)[2]
    if lines.strip():
        return lines
    return text[len(text) - limit :]


def first_lines(text: str, limit: int) -> str:
    """Return the whole lines at the start of a text that fit into `limit` characters, and mark a cut."""
    if len(text) <= limit:
        return text
    start = text[: limit - len(_GAP)]
    lines = start.rpartition("\n")[0] or start
    return f"{lines}\n{_GAP.strip()}"


def last_words(text: str, limit: int) -> str:
    """Return the end of a text for a user, within `limit`. `…` marks a cut, which splits no short word."""
    if len(text) <= limit:
        return text
    end = last_lines(text, limit - 1)
    if not text[-len(end) - 1].isspace():
        end = end[end.find(" ", 0, _WORD_CHARS) + 1 :]
    return f"…{end}"


def both_ends(text: str, limit: int) -> str:
    """Cut the middle out of a text that is too long. The end gets most room: conclusions are there."""
    if len(text) <= limit:
        return text
    room = limit - len(_GAP)
    start = text[: room // 3]
    end = text[len(start) - room :]
    if (space := start.rfind(" ", -_WORD_CHARS)) > 0:
        start = start[:space]
    return start + _GAP + end[end.find(" ", 0, _WORD_CHARS) + 1 :]


def group_paths(paths: Collection[str], limit: int) -> list[str]:
    """Sort paths, with folders first. If there are over `limit`, similar ones become one glob."""
    if len(paths) > limit:
        groups: dict[str, list[str]] = {}
        for path in paths:
            suffix = posixpath.splitext(path)[1]
            name = f"*{suffix}" if suffix else path[path.rfind("/", 0, -1) + 1 :]
            groups.setdefault(f"**/{name}", []).append(path)
        paths = [glob if len(group) > 1 else group[0] for glob, group in groups.items()]
    return sorted(paths, key=lambda path: (not path.endswith("/"), path))


def first_names(names: Sequence[str], limit: int) -> str:
    """List at most `limit` names and count the others: `a, b and 3 more`."""
    return ", ".join(names[:limit]) + (f" and {len(names) - limit} more" if len(names) > limit else "")


def common_start(texts: Sequence[str]) -> str:
    """Return the characters with which all texts begin."""
    columns = takewhile(lambda column: len(set(column)) == 1, zip(*texts, strict=False))
    return "".join(column[0] for column in columns)
