"""Output and errors of all commands.

Results go to stdout, everything else to stderr, so that `-o json` can be piped into a program.
"""

import os
import shutil
import sys
import textwrap
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from datetime import UTC, datetime
from enum import StrEnum
from typing import Annotated, Any

import msgspec
import typer
from rich.cells import cell_len
from rich.console import Console
from rich.text import Text

from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.ui.cli.terminal.cells import fitted, named_row
from codeconvoy.schemas.errors import BadInput

_GAP = "  "


class Output(StrEnum):
    """How a command prints its result."""

    TEXT = "text"
    JSON = "json"


OutputOption = Annotated[Output, typer.Option("-o", "--output", help="The format of the output.")]


PRINTED_NOTES: deque[str] = deque(maxlen=100)
"""The latest printed notes. The live view covers the terminal, so it repeats them."""


def stdout() -> Console:
    console = Console(highlight=False, markup=False, emoji=False)
    if not console.is_terminal:
        console.width = 10_000
    return console


def stderr() -> Console:
    return Console(stderr=True, highlight=False, markup=False, emoji=False, soft_wrap=True)


def is_interactive() -> bool:
    return all(map(os.isatty, (0, 1, 2)))


def print_line(text: str) -> None:
    """Print text to stdout with its control characters made harmless, since it may be untrusted.

    No line breaks are inserted, so that a command or a link can be copied.
    """
    stdout().print(plain(text), soft_wrap=True)


def print_note(text: str) -> None:
    console = stderr()
    PRINTED_NOTES.append(plain(text))
    console.print(wrapped(plain(text), console))


def wrapped(text: str, console: Console, indent: int = 0) -> str:
    """Wrap a text between words to the terminal's width; return it unchanged for a pipe.

    The terminal itself would break lines inside words. Lines after the first are indented by `indent`.
    """
    if not console.is_terminal:
        return text
    wrapper = textwrap.TextWrapper(
        max(1, console.width - indent), break_long_words=False, break_on_hyphens=False
    )
    rows = (row for line in text.split("\n") for row in wrapper.wrap(line) or [""])
    return f"\n{' ' * indent}".join(rows)


def table_width() -> int | None:
    """Return the width that a table may take, in characters; None in a pipe, unless COLUMNS is set."""
    return shutil.get_terminal_size((0, 0)).columns or None


def print_table(names: Sequence[str], rows: Iterable[Sequence[str]], *, cut: str = "") -> None:
    """Print a table with the column headings `names`.

    If the terminal is too narrow, the column named `cut` is shortened, and any rest wraps. A table of the
    library rich would drop whole columns, and cut the ids that users copy. An extra cell at the end of a row
    is a note, which is printed below that row.
    """
    console = stdout()
    lines = [names, *rows]
    widths = [max(cell_len(line[column]) for line in lines) for column in range(len(names))]
    room = table_width()
    if cut and room is not None:
        excess = sum(widths) + len(_GAP) * (len(widths) - 1) - room
        widths[names.index(cut)] = max(len(cut), widths[names.index(cut)] - max(0, excess))
    for number, line in enumerate(lines):
        cells = (fitted(cell, width) for cell, width in zip(line, widths, strict=False))
        row_style = "" if number else "bold"
        console.print(_GAP.join(cells).rstrip(), style=row_style, soft_wrap=True)
        for note in line[len(names) :]:
            for row in textwrap.wrap(
                note, room or console.width, initial_indent=_GAP, subsequent_indent=_GAP
            ):
                console.print(row, style="dim", soft_wrap=True)


def print_json(value: Any) -> None:
    """Print a value as one line of JSON, and flush it: a reader may be waiting."""
    sys.stdout.buffer.write(msgspec.json.encode(value) + b"\n")
    sys.stdout.buffer.flush()


def print_content(content: bytes, for_terminal: Callable[[bytes], Text]) -> None:
    """Write a file or a patch to stdout: byte for byte to a pipe, but escaped to a terminal.

    `for_terminal` does the escaping, since the content comes from agents.
    """
    if sys.stdout.isatty():
        stdout().print(for_terminal(content), soft_wrap=True, end="")
    else:
        sys.stdout.buffer.write(content)
        sys.stdout.buffer.flush()


def text_json(name: str, content: bytes | None) -> dict[str, str | bytes | None]:
    """Return the JSON keys `encoding` and `name` for some bytes: UTF-8 text if possible, else base64."""
    try:
        return {"encoding": "utf-8", name: None if content is None else content.decode()}
    except UnicodeDecodeError:
        return {"encoding": "base64", name: content}


def not_empty(field: str, remedy: str) -> Callable[[str | None], str | None]:
    """Return a Typer callback that raises `BadInput` if an argument is the empty string.

    `convoy cancel "$JOB"` passes one if the variable is not set. Using the default instead would cancel
    whichever job is the latest.
    """

    def check(value: str | None) -> str | None:
        if value is not None and not value.strip():
            raise BadInput(field, "it is empty", remedy)
        return value

    return check


def is_attended() -> bool:
    """Return whether a person can answer prompts: there is a terminal, and the variable CI is unset.

    Some CI systems provide a terminal, too.
    """
    return is_interactive() and not os.environ.get("CI")


def has_live_view(output: Output = Output.TEXT, *, is_verbose: bool = False) -> bool:
    """Whether a job is shown on a screen with keys, rather than line by line."""
    return output is Output.TEXT and not is_verbose and is_attended() and stdout().is_interactive


def when(milliseconds: int) -> str:
    return datetime.fromtimestamp(milliseconds / 1000, UTC).strftime("%Y-%m-%d %H:%M:%S UTC")


def print_row(name: str, value: str) -> None:
    stdout().print(named_row(name, plain(value)), soft_wrap=True)
