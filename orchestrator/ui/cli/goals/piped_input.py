"""Reads standard input for `--attach -`, and refuses piped input that no agent would get.

Standard input is never read unasked: it may be the list of a shell's loop, or a pipe that a CI runner never
closes.
"""

import array
import os
import stat
import sys
from collections.abc import Sequence
from contextlib import suppress
from glob import glob
lazy import fcntl  # Windows lacks it
lazy import termios

from codeconvoy.orchestrator.ui.cli.common import print_note
from codeconvoy.orchestrator.ui.cli.goals.files import STDIN
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.parts.attachments import MAX_ATTACHMENT_BYTES, Attachable


def attach_stdin(given: Sequence[Attachable] | None, arguments: Sequence[str]) -> list[Attachable]:
    """Return the files of `--attach`, with standard input for `-`.

    Raises:
        BadInput: standard input is asked for twice, is empty, or has data that nothing will read.
    """
    files = given or ()
    readers = [name for name in (*files, *arguments) if name in (STDIN, "/dev/stdin", "@/dev/stdin")]
    if STDIN in files and len(readers) > 1:
        raise BadInput("--attach", "standard input can be read only once", "Save one of the texts to a file")
    if not readers and _has_unread_input():
        remedy = "To send it, add --attach -. If it is not meant for agents, add < /dev/null"
        raise BadInput("standard input", "no agent would get its data", remedy)
    return [("stdin", _read_input()) if file == STDIN else file for file in files]


def _read_input() -> bytes:
    print_note("Reading standard input to its end" + (" (Ctrl-D)…" if sys.stdin.isatty() else "…"))
    content = sys.stdin.buffer.read(MAX_ATTACHMENT_BYTES + 1)
    if not content:
        raise BadInput("--attach", "standard input is empty", "To pipe a command's errors too, add 2>&1")
    return content


def _has_unread_input() -> bool:
    if sys.platform == "win32" or sys.stdin is None or sys.stdin.isatty():
        return False
    waiting = array.array("i", [0])
    try:
        status = os.fstat(sys.stdin.fileno())
        if stat.S_ISREG(status.st_mode) and os.lseek(sys.stdin.fileno(), 0, os.SEEK_CUR) > 0:
            return False  # another program reads this file, as in `while read goal; do …; done < goals`
        if stat.S_ISFIFO(status.st_mode) and _is_output_of_program(status):
            return True
        fcntl.ioctl(sys.stdin, termios.FIONREAD, waiting)
    except OSError:  # as for /dev/null
        return False
    return waiting[0] > 0


def _is_output_of_program(pipe: os.stat_result) -> bool:
    """Return whether a pipe is a running program's standard output. Only Linux shows that.

    In `make test | tail | convoy run …`, the pipe stays empty for minutes. A pipe that ssh, a CI runner or
    `subprocess` has merely left open is no program's standard output.
    """
    for output in glob("/proc/[0-9]*/fd/1"):
        with suppress(OSError):  # the process has ended, or is another user's
            if os.path.samestat(os.stat(output), pipe):
                return True
    return False
