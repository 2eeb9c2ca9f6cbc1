"""Shows the output of sandboxed commands as text that can't steer a terminal."""

import codecs
import sys

from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.schemas.excerpts import without_colours
from codeconvoy.workers.sandbox.command_log import CommandLog

LINES_SHOWN = 20


def readable(output: str) -> str:
    """Return output without colours and control characters. Each state of a progress bar becomes a line."""
    return plain(without_colours(output).replace("\r\n", "\n").replace("\r", "\n"))


def printed_log() -> CommandLog:
    decoder = codecs.getincrementaldecoder("utf-8")("replace")

    def echo(chunk: bytes) -> None:
        sys.stderr.write(readable(decoder.decode(chunk)))
        sys.stderr.flush()

    return CommandLog(echo)


def abridged_log() -> CommandLog:
    """Return a log that prints each command with the first lines of its output."""
    printed = printed_log()
    lines = 0

    def echo(chunk: bytes) -> None:
        nonlocal lines
        if chunk.lstrip().startswith((b"$ ", b"[prepare ")):
            lines = 0
        for line in chunk.splitlines(keepends=True):
            if lines < LINES_SHOWN:
                printed.write(line)
                if line.endswith((b"\n", b"\r")):
                    lines += 1
            elif lines == LINES_SHOWN:
                printed.note("[further output is not shown]")
                lines += 1

    return CommandLog(echo)
