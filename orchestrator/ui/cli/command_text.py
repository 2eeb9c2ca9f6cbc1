"""Shows the output of sandboxed commands as text that can't steer a terminal."""

import codecs
import sys

from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.schemas.excerpts import without_colours
from codeconvoy.workers.isolation.sandbox.command_log import CommandLog


def readable(output: str) -> str:
    """Return output without colours and control characters. Each state of a progress bar becomes a line."""
    return plain(without_colours(output).replace("\r\n", "\n").replace("\r", "\n"))


def printed_log() -> CommandLog:
    decoder = codecs.getincrementaldecoder("utf-8")("replace")

    def echo(chunk: bytes) -> None:
        sys.stderr.write(readable(decoder.decode(chunk)))
        sys.stderr.flush()

    return CommandLog(echo)
