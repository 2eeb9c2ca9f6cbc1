"""Connects a sandboxed command to the user's terminal, through a pseudo-terminal of its own.

A sandbox is a session of its own, so the user's terminal could not give it job control or Ctrl-C.
"""

import asyncio
import contextlib
import os
import shlex
import signal
import sys
import termios
import tty
from collections.abc import Iterator

from codeconvoy.workers.sandbox.sandbox import Stdio

STANDARD: Stdio = (0, 1, 2)
_CHUNK = 64 * 1024


def on_terminal(command: str) -> str:
    """Return a line that runs the command with its stdin as the controlling terminal."""
    kind = os.environ.get("TERM", "dumb")
    return "exec " + shlex.join(["env", f"TERM={kind}", "setsid", "-cw", "/bin/sh", "-c", command])


@contextlib.contextmanager
def relayed_terminal() -> Iterator[Stdio]:
    """Open a pseudo-terminal, and copy between it and the user's terminal in the running event loop."""
    loop = asyncio.get_running_loop()
    settings = termios.tcgetattr(0)
    outer, inner = os.openpty()
    typed = bytearray()

    def resize() -> None:
        termios.tcsetwinsize(outer, termios.tcgetwinsize(0))

    def read_keys() -> None:
        if keys := os.read(0, _CHUNK):
            typed.extend(keys)
            loop.add_writer(outer, write_keys)
        else:
            loop.remove_reader(0)

    def write_keys() -> None:
        with contextlib.suppress(BlockingIOError):
            del typed[: os.write(outer, typed)]
        if not typed:
            loop.remove_writer(outer)

    def show() -> bool:
        try:
            output = os.read(outer, _CHUNK)
        except BlockingIOError:
            return False
        sys.stdout.buffer.write(output)
        sys.stdout.buffer.flush()
        return bool(output)

    try:
        os.set_blocking(outer, False)
        termios.tcsetattr(inner, termios.TCSANOW, settings)
        resize()
        tty.setraw(0, termios.TCSANOW)
        loop.add_signal_handler(signal.SIGWINCH, resize)
        loop.add_reader(0, read_keys)
        loop.add_reader(outer, show)
        yield inner, inner, inner
    finally:
        loop.remove_signal_handler(signal.SIGWINCH)
        loop.remove_reader(0)
        loop.remove_reader(outer)
        loop.remove_writer(outer)
        while show():
            pass
        termios.tcsetattr(0, termios.TCSADRAIN, settings)
        os.close(outer)
        os.close(inner)
