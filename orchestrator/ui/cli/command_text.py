"""Prints the output of sandboxed commands without the control characters that could steer a terminal."""

import codecs
import sys
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext

from rich.console import Console
from rich.live import Live
from rich.text import Text

from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.schemas.text.excerpts import without_colours
from codeconvoy.workers.sandbox.command_log import CommandLog


def readable(output: str) -> str:
    """Return output without colours and control characters. Each state of a progress bar becomes a line."""
    return plain(without_colours(output).replace("\r\n", "\n").replace("\r", "\n"))


def printed_log() -> CommandLog:
    decoder = codecs.getincrementaldecoder("utf-8")("replace")

    def echo(chunk: bytes) -> None:
        sys.stderr.write(readable(decoder.decode(chunk)))
        sys.stderr.flush()

    return CommandLog(echo)


@contextmanager
def status_log(console: Console) -> Iterator[CommandLog]:
    """Yield a `CommandLog` that shows only its latest line, which is erased when the block ends.

    If `console` is not a terminal, nothing is shown.
    """
    with Live(console=console, transient=True) if console.is_terminal else nullcontext() as live:

        def echo(chunk: bytes) -> None:
            if live and (text := readable(chunk.decode(errors="replace")).strip()):
                live.update(Text(text.rpartition("\n")[2], "dim", no_wrap=True, overflow="ellipsis"))

        yield CommandLog(echo)
