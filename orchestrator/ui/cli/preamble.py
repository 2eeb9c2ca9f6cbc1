"""Prints the notes of a starting job so that few lines remain above the live view.

Each routine note overwrites the one before on a single line. The live view's page of notes still has them
all.
"""

import re
import sys
import textwrap
from types import TracebackType
from typing import Self

from codeconvoy.orchestrator.fleet.wording import Routine, plain
from codeconvoy.orchestrator.ui.cli.common import PRINTED_NOTES, print_note, stderr

_ERASE_LINE = "\r\x1b[K"
_LAST_CLAUSE = re.compile(r"[.,:;] (?!.*[.,:;] ).*")


class Preamble:
    """Prints the notes of a job that is starting.

    With `is_brief`, a `Routine` note is shown only until the next note replaces it. Otherwise every note
    stays.
    """

    def __init__(self, *, is_brief: bool) -> None:
        self.is_brief = is_brief
        self._has_passing_line = False

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: TracebackType | None) -> None:
        self.erase()

    def note(self, text: str) -> None:
        self.erase()
        if self.is_brief and isinstance(text, Routine):
            PRINTED_NOTES.append(Routine(plain(text)))
            sys.stderr.write(f"{one_row(text)} ")
            sys.stderr.flush()
            self._has_passing_line = True
        else:
            print_note(text)

    def erase(self) -> None:
        if self._has_passing_line:
            self._has_passing_line = False
            sys.stderr.write(_ERASE_LINE)
            sys.stderr.flush()


def one_row(text: str) -> str:
    """Cut a text to a row of the terminal: after a clause if possible, else after a word."""
    row = plain(text)
    width = max(2, stderr().width - 2)
    while len(row) > width and (clauses := _LAST_CLAUSE.sub("", row)) != row:
        row = clauses
    return textwrap.shorten(row, width, placeholder="…", break_on_hyphens=False)
