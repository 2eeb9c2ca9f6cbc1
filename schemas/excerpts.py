"""Shortens the output of commands without cutting a line in two."""

from typing import AnyStr


def last_lines(text: AnyStr, limit: int) -> AnyStr:
    """Return the whole lines at the end of a text that fit into `limit` characters or bytes.

    If the last line alone is too long, its end is returned.
    """
    if len(text) <= limit:
        return text
    newline = "\n" if isinstance(text, str) else b"\n"
    lines = text[-limit - 1 :].partition(newline)[2]
    return lines if lines.strip() else text[len(text) - limit :]
