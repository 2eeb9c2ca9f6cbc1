"""Makes excerpts of the output of commands."""

import re
from typing import AnyStr

_CONTROL_SEQUENCE = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")


def without_colours(text: str) -> str:
    """Remove the sequences that set a terminal's colours or move its cursor."""
    return _CONTROL_SEQUENCE.sub("", text)


def last_lines(text: AnyStr, limit: int) -> AnyStr:
    """Return the whole lines at the end of a text that fit into `limit` characters or bytes.

    If the last line alone is too long, its end is returned.
    """
    if len(text) <= limit:
        return text
    newline = "\n" if isinstance(text, str) else b"\n"
    lines = text[-limit - 1 :].partition(newline)[2]
    return lines if lines.strip() else text[len(text) - limit :]
