"""Keeps the output of `prepare` and of checks, as a terminal would have shown it."""

from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from copy import copy
from itertools import accumulate, pairwise

from msgspec.structs import replace

from codeconvoy.schemas.proposals import CommandRun
from codeconvoy.schemas.text.excerpts import last_lines

MAX_LOG_BYTES = 64 * 1024**2
"""The size limit of a log. If the output is longer, its middle is left out."""


class CommandLog:
    """The commands that one task has run, each with its output and exit status."""

    def __init__(
        self,
        echo: Callable[[bytes], None] | None = None,
        limit: int = MAX_LOG_BYTES,
        on_prepare: Callable[[str], Awaitable[None]] | None = None,
    ) -> None:
        """Begin an empty log. `echo` gets all that is written, and `on_prepare` why `prepare` runs."""
        self._on_prepare = on_prepare
        self._echo = echo
        self._half = limit // 2
        self.turn = 0
        """The turn of a coding agent whose edits are being judged."""
        self._clear()

    def _clear(self) -> None:
        self._head = bytearray()
        self._tail = bytearray()
        self._written = 0
        self._runs: list[CommandRun] = []
        self._is_at_line_start = True

    @contextmanager
    def section(
        self, describe: Callable[[], CommandRun], *, skips_empty: bool = False, siblings: int = 1
    ) -> Iterator[CommandLog]:
        """Yield a separate log for one command, which is appended to this log when the block ends.

        `describe` is called only then, for the heading, which can therefore name the outcome. If `siblings`
        sections are open at once, each gets an equal part of the size limit.
        """
        part = copy(self)  # with the same callbacks
        part._half //= siblings
        part._clear()
        try:
            yield part
        finally:
            if part._written or not skips_empty:
                self._add_section(describe(), part.content())

    def _add_section(self, run: CommandRun, content: bytes) -> None:
        if self._written:
            self._keep(b"\n" if self._is_at_line_start else b"\n\n")
        self._runs.append(replace(run, turn=self.turn, start=self._written))
        heading = f"=== {' on '.join(filter(None, (run.name, run.files)))}: {run.ending} ===\n"
        self._keep(heading.encode(errors="replace") + content)

    async def announce_prepare(self, reason: str) -> None:
        """Report that `prepare` is about to run, and why."""
        self.note(f"[prepare runs: {reason}]")
        await self.count_prepare(reason)

    async def count_prepare(self, reason: str) -> None:
        """Pass the reason for a run of `prepare` to the `on_prepare` callback, without a line in the log."""
        if self._on_prepare is not None:
            await self._on_prepare(reason)

    def note(self, line: str) -> None:
        separator = b"" if self._is_at_line_start else b"\n"
        self.write(separator + f"{line}\n".encode(errors="replace"))

    def write(self, chunk: bytes) -> None:
        if not chunk:
            return
        if self._echo is not None:
            self._echo(chunk)
        self._keep(chunk)

    def _keep(self, chunk: bytes) -> None:
        room = self._half - len(self._head)
        self._head += chunk[:room]
        self._tail += chunk[room:]
        del self._tail[: -self._half]
        self._written += len(chunk)
        self._is_at_line_start = chunk.endswith(b"\n")

    def cleaned(self, clean: Callable[[str], str]) -> tuple[str, tuple[CommandRun, ...]]:
        """Return the log's text after `clean` has removed secrets, and where each command's section starts.

        If the middle of the log was cut for its size, no sections are returned.
        """
        content = self.content()
        marked = self._runs if self._written == len(self._head) + len(self._tail) else []
        bounds = pairwise((0, *(run.start for run in marked), len(content)))
        texts = [clean(content[start:end].decode(errors="replace")) for start, end in bounds]
        runs = (
            replace(run, files=clean(run.files), name=clean(run.name), start=start)
            for run, start in zip(marked, accumulate(map(len, texts)), strict=False)
        )
        return "".join(texts), tuple(runs)

    def content(self) -> bytes:
        """Return the log. A line in its middle reports what was over the limit."""
        if self._written == len(self._head) + len(self._tail):
            return bytes(self._head + self._tail)
        head = bytes(self._head[: self._head.rfind(b"\n") + 1])
        tail = last_lines(bytes(self._tail), self._half - 1)
        return head + f"[{self._written - len(head) - len(tail):,} bytes left out]\n".encode() + tail
