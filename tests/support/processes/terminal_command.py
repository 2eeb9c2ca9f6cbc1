"""Runs `convoy` on a pseudo-terminal, in a fork of the server that has loaded it."""

import os
import signal
import sys
import threading
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from multiprocessing.connection import Connection
from pathlib import Path

from tests.support.processes.command_line import ForkedProcess, run_command_line
from tests.support.waits import WAIT_SECONDS


class TerminalCommand(ForkedProcess):
    """A command whose input and output are a terminal."""

    def __init__(self, directory: Path, arguments: Sequence[str], environment: Mapping[str, str]) -> None:
        self.shown = bytearray()
        """What it has written so far. More may come after it has ended."""
        outer, inner = os.openpty()
        nowhere = Path(os.devnull)
        with Connection(inner) as terminal:  # as a connection, it is passed to the new process
            super().__init__(arguments, directory, environment, nowhere, nowhere, partial(_run_on, terminal))
        self._outer = outer
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def _read(self) -> None:
        # The end of the command is an error.
        with suppress(OSError), open(self._outer, "rb", buffering=0) as terminal:
            while part := terminal.read(4096):
                self.shown.extend(part)

    def enter(self, line: str) -> None:
        """Type a line."""
        os.write(self._outer, f"{line}\n".encode())

    def end(self) -> tuple[int, str]:
        """Wait for its end. Return its exit status, and all that it has written."""
        status = self.wait(WAIT_SECONDS)
        self._reader.join(WAIT_SECONDS)
        return status, self.shown.decode()

    def kill(self) -> None:
        """End it, if it still runs."""
        if self.poll() is None:
            os.kill(self.pid, signal.SIGKILL)
            self.wait()


def _run_on(terminal: Connection) -> None:
    with terminal:
        for number in (0, 1, 2):
            os.dup2(terminal.fileno(), number)
    # The streams of the server remember what kind of file they had. Full-screen views use `sys.__stdin__`.
    for number, name, mode in ((0, "stdin", "r"), (1, "stdout", "w"), (2, "stderr", "w")):
        stream = os.fdopen(number, mode, encoding="utf-8", closefd=False)
        setattr(sys, name, stream)
        setattr(sys, f"__{name}__", stream)
    run_command_line()
