"""Output, errors and connections of all commands.

Results go to stdout, everything else to stderr, so that `-o json` can be piped into a program.
"""

import asyncio
import os
import shutil
import sys
import textwrap
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, nullcontext, suppress
from datetime import UTC, datetime
from enum import StrEnum
from typing import TYPE_CHECKING, Annotated, Any, TypeVar

import msgspec
import typer
from redis.exceptions import RedisError
from rich.cells import cell_len
from rich.console import Console
from rich.text import Text

from codeconvoy.orchestrator.fleet.connection import check_partitions, connect
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.projection_copy import NotCopied
from codeconvoy.orchestrator.fleet.redis_client import redis_unavailable
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.hosting.local.left_copy import open_left_copy
from codeconvoy.orchestrator.hosting.local.outages import printing_outages
from codeconvoy.orchestrator.hosting.local.reservations import reserve_stored
from codeconvoy.orchestrator.ui.cli.terminal.cells import fitted
from codeconvoy.schemas.errors import BadInput, Unavailable

if TYPE_CHECKING:
    from codeconvoy.orchestrator.client.control import JobControl

T = TypeVar("T")
SILENT_SECONDS = 2.0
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


def print_note(text: str) -> None:
    console = stderr()
    PRINTED_NOTES.append(plain(text))
    console.print(wrapped(plain(text), console))


def wrapped(text: str, console: Console, indent: int = 0) -> str:
    """Break the lines of a text between words, if it goes to a terminal, which would break them anywhere."""
    if not console.is_terminal:
        return text
    wrapper = textwrap.TextWrapper(
        max(1, console.width - indent), break_long_words=False, break_on_hyphens=False
    )
    rows = (row for line in text.split("\n") for row in wrapper.wrap(line) or [""])
    return f"\n{' ' * indent}".join(rows)


def table_width() -> int | None:
    """Return the columns that a table has; None in a pipe, unless COLUMNS is set."""
    return shutil.get_terminal_size((0, 0)).columns or None


def print_table(names: Sequence[str], rows: Iterable[Sequence[str]], *, cut: str = "") -> None:
    """Print rows under the names of their columns. A narrow terminal shortens the column `cut`, or wraps.

    A table of rich would then lack whole columns, and cut the ids that are to be copied. A cell after the
    last column is a note, which gets lines of its own.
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
    """Write what agents have made: byte for byte to a pipe, and escaped by `for_terminal` to a terminal."""
    if sys.stdout.isatty():
        stdout().print(for_terminal(content), soft_wrap=True, end="")
    else:
        sys.stdout.buffer.write(content)
        sys.stdout.buffer.flush()


def text_json(name: str, content: bytes | None) -> dict[str, str | bytes | None]:
    """Return a content for `print_json`: as text if it is UTF-8, else in base64."""
    try:
        return {"encoding": "utf-8", name: None if content is None else content.decode()}
    except UnicodeDecodeError:
        return {"encoding": "base64", name: content}


def not_empty(field: str, remedy: str) -> Callable[[str | None], str | None]:
    """Return a callback that refuses an empty value of a parameter that has a default.

    A script whose variable is not set gives an empty one, and does not mean the default: it would cancel
    whichever job is the latest.
    """

    def check(value: str | None) -> str | None:
        if value is not None and not value.strip():
            raise BadInput(field, "it is empty", remedy)
        return value

    return check


def is_attended() -> bool:
    """Whether a person has typed this command. Some CI systems provide a terminal, too."""
    return all(map(os.isatty, (0, 1, 2))) and not os.environ.get("CI")


def has_live_view(output: Output = Output.TEXT, *, is_verbose: bool = False) -> bool:
    """Whether a job is shown on a screen with keys, rather than line by line."""
    return output is Output.TEXT and not is_verbose and is_attended() and stdout().is_interactive


def terminal_control(on_note: Callable[[str], None] = print_note) -> "JobControl":
    from codeconvoy.orchestrator.client.control import JobControl  # `convoy jobs` must be quick

    return JobControl(load_settings(), on_note, lingers=is_attended(), is_watched=is_interactive())


@contextmanager
def stored_fleet(*, writes: bool = False, may_linger: bool = True) -> Iterator[None]:
    """Hold a `reserve_stored` on the fleet of this directory.

    Args:
        writes: the command needs jobs to advance and branches to be published.
        may_linger: at a terminal, the fleet stays for the next command.
    """
    with reserve_stored(load_settings(), print_note, writes=writes, lingers=may_linger and is_attended()):
        yield


def with_fleet(
    work: Callable[[Fleet], Awaitable[T]],
    *,
    prepares: bool = False,
    writes: bool = False,
    may_linger: bool = True,
) -> T:
    """Connect to the configured fleet, run `work`, and close the connection.

    Args:
        work: what to do.
        prepares: the caller provides fleet and topics itself, as one that submits a job does.
        writes: as for `stored_fleet`.
        may_linger: as for `stored_fleet`.

    Raises:
        ConvoyError: whatever the work raises, BadInput if the topics' partition count differs from
            the settings, and Unavailable if Redis failed meanwhile.
    """
    settings = load_settings()
    results: list[T] = []  # asyncio.run would make a text of what it returns, twice: a second for 16 MB

    async def run() -> None:
        async with connect(settings, os.environ) as fleet:
            if not prepares:
                await _check_partitions(fleet)
            with noting_archive_reads(fleet):
                results.append(await work(fleet))

    try:
        with (
            nullcontext() if prepares else stored_fleet(writes=writes, may_linger=may_linger),
            printing_outages(settings, print_note),
        ):
            asyncio.run(run())
    except RedisError as error:
        raise redis_unavailable(error) from error
    return results[0]


def read_fleet(read: Callable[[Fleet], Awaitable[T]], *, may_linger: bool = True) -> T:
    """Do what `with_fleet` does, but start nothing if the copy that a stopped fleet has left is enough.

    Otherwise `read` runs a second time, so it must print nothing before its last read.
    """
    results: list[T] = []

    async def run() -> None:
        with suppress(NotCopied), open_left_copy(load_settings()) as fleet:
            results.append(await read(fleet))

    asyncio.run(run())
    if results:
        return results[0]
    return with_fleet(read, may_linger=may_linger)


@contextmanager
def noting_archive_reads(fleet: Fleet) -> Iterator[None]:
    """Print one note on the delay if the command is replaying archived states."""

    async def note() -> None:
        while True:
            await asyncio.sleep(SILENT_SECONDS)
            if fleet.is_reading_archive:
                print_note("Reading old jobs from Kafka…")
                return

    noting = asyncio.create_task(note())
    try:
        yield
    finally:
        noting.cancel()


async def _check_partitions(fleet: Fleet) -> None:
    """Check that keys are read from the partition that they were written to.

    If the broker is unavailable, a note is printed, since many commands need only Redis.
    """
    try:
        await check_partitions(fleet.bus, fleet.topics)
    except Unavailable as error:
        cause = f"{error.service}: {error.reason}"
        stderr().print(f"Note: CONVOY_PARTITIONS was not checked: {plain(fleet.redact(cause))}")


def first_line(text: str) -> str:
    return text.partition("\n")[0]


def when(milliseconds: int) -> str:
    return datetime.fromtimestamp(milliseconds / 1000, UTC).strftime("%Y-%m-%d %H:%M:%S UTC")
