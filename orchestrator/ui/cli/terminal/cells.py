"""Fits untrusted text into the cells of a terminal."""

import math
from collections import Counter
from collections.abc import Iterable, Sequence
from enum import Enum, auto
from typing import NamedTuple

from rich.cells import cell_len, set_cell_size
from rich.console import Console
from rich.text import Text

from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.schemas.text.excerpts import without_colours

NAME_WIDTH = 10
"""The width of the column that names the rows of a summary."""
_ASCII = str.maketrans("✓✗◐●◆■○↶›↑↓·…“”─−", '+x<*>#o->^v|~""--')
_MAX_CHARS = 1_000
"""The length at which a cell's text is cut before it is processed. No terminal shows that much in a line."""


class Importance(Enum):
    """How important a row of a job's summary is, which decides whether the short summary shows it.

    The full summary shows all rows.
    """

    DETAIL = auto()
    """Left out: it calls for no decision, or the verdict or the goals show the same."""
    IF_ROOM = auto()
    """Shown if all goals and points fit beside it."""
    NOTABLE = auto()
    """Shown, but cut if it is long."""
    ANSWER = auto()
    """An agent's answer, which is shown whole."""
    NEXT = auto()
    """What the user does next. It is shown whole, and last."""


class Row(NamedTuple):
    """A row of a job's summary. One without a name continues the row before."""

    name: str
    value: str
    importance: Importance = Importance.DETAIL


def one_line(text: str) -> str:
    return plain(" ".join(without_colours(text[:_MAX_CHARS]).split()))


def named_row(name: str, value: str) -> Text:
    return Text.assemble((f"{name:<{NAME_WIDTH}}", "dim"), value)


def count_rows(lines: Iterable[Text], width: int) -> int:
    """Return the number of rows that some lines take, since a terminal wraps the long ones."""
    return sum(max(1, math.ceil(line.cell_len / width)) for line in lines)


def printable(lines: list[Text], console: Console) -> list[Text]:
    """Return lines with only the characters that a console's encoding has."""
    if not console.options.ascii_only:
        return lines
    lines = [line.copy() for line in lines]
    for line in lines:
        # Each character is replaced by one, so the styles stay in place and no line grows.
        line.plain = line.plain.translate(_ASCII).encode("ascii", "replace").decode()
    return lines


def fitted(line: str, width: int) -> str:
    """Pad or cut a line to a number of cells. A wide character takes two."""
    if cell_len(line) > width:
        line = f"{set_cell_size(line, max(0, width - 1)).rstrip()}…"
    return set_cell_size(line, max(0, width))


def fitted_distinctly(lines: Sequence[str], width: int) -> list[str]:
    """Pad or cut lines to a width, so that different lines still look different.

    If two lines would be equal after cutting their ends, as long paths often are, their middle is cut
    instead.
    """
    cut = Counter(fitted(line, width) for line in set(lines))
    distinct = (line if cut[fitted(line, width)] == 1 else _without_middle(line, width) for line in lines)
    return [fitted(line, width) for line in distinct]


def _without_middle(line: str, width: int) -> str:
    end = set_cell_size(line[::-1], width // 2)[::-1].strip()
    return fitted(line, width - cell_len(end)).rstrip() + end
