"""Formats numbers and text for people, in a terminal and on the board."""

import unicodedata
from datetime import UTC, datetime

from codeconvoy.schemas import ids
from codeconvoy.schemas.text.visible import is_visible

SHORT_ID = ids.SHORT_ID
JOB_ID_REMEDY = "Give its id, or its first characters: `convoy jobs` lists them"
MAX_LINE_CHARS = 160


class Routine(str):
    """A note that reports nothing unusual, so that a short display may leave it out."""

    __slots__ = ()


def duration(seconds: float, decimals: int = 1) -> str:
    """Format a duration, such as 8.2 s, 3 min 05 s or 2 h 10 min."""
    if seconds < 60:
        return f"{seconds:.{decimals}f} s"
    minutes, rest = divmod(round(seconds), 60)
    if minutes < 60:
        return f"{minutes} min {rest:02d} s"
    return f"{minutes // 60} h {minutes % 60:02d} min"


def clock(seconds: float) -> str:
    """Format a duration in few columns, such as 0:08 or 2:10:05."""
    minutes, rest = divmod(int(seconds), 60)
    if minutes >= 60:
        return f"{minutes // 60}:{minutes % 60:02d}:{rest:02d}"
    return f"{minutes}:{rest:02d}"


def counted(number: int, noun: str) -> str:
    """Format a number with its noun: 1 file, 2 files."""
    if number == 1:
        return f"{number} {noun}"
    return f"{number} {noun}s"


def plain(text: str) -> str:
    """Escape the control characters of untrusted text, so that it can't steer a terminal."""
    escaped = (
        c if is_visible(text, at) or _is_spacing(c) else f"\\x{ord(c):02x}" for at, c in enumerate(text)
    )
    return "".join(escaped)


def _is_spacing(character: str) -> bool:
    return character in "\n\t" or unicodedata.category(character) == "Zs"


def short_line(text: str) -> str:
    """Return the first line of a text for a terminal, cut to `MAX_LINE_CHARS`."""
    line = plain(text).strip().partition("\n")[0]
    if len(line) <= MAX_LINE_CHARS:
        return line
    return line[: MAX_LINE_CHARS - 3] + "…"


def ago(then: int, now: int) -> str:
    """Describe a time in the past. Both are in milliseconds since the epoch."""
    minutes = (now - then) // 60_000
    if minutes < 24 * 60:
        if minutes < 1:
            return "just now"
        if minutes < 60:
            return f"{minutes} min ago"
        return f"{minutes // 60} h ago"
    return f"{datetime.fromtimestamp(then / 1000, UTC):%Y-%m-%d}"
