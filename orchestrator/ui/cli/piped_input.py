"""Attaches standard input on request. It is never read unasked: it may be the list of a shell's loop."""

import array
import sys
from collections.abc import Sequence

from codeconvoy.orchestrator.ui.cli.common import print_note
from codeconvoy.orchestrator.ui.cli.goal_files import STDIN
from codeconvoy.schemas.attachments import MAX_ATTACHMENT_BYTES, Attachable
from codeconvoy.schemas.errors import BadInput


def attach_stdin(given: Sequence[Attachable] | None, arguments: Sequence[str]) -> list[Attachable]:
    """Return the files of `--attach`, with standard input for `-`. Warn of input that nothing will read.

    Raises:
        BadInput: standard input is asked for twice, or is empty.
    """
    files = given or ()
    readers = [name for name in (*files, *arguments) if name in (STDIN, "/dev/stdin", "@/dev/stdin")]
    if STDIN in files and len(readers) > 1:
        raise BadInput("--attach", "standard input can be read only once", "Save one of the texts to a file")
    if not readers and _has_unread_input():
        print_note("Warning: no agent gets the data on standard input. To send it, add --attach -")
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
    # Windows lacks these modules.
    import fcntl
    import termios

    waiting = array.array("i", [0])
    try:
        fcntl.ioctl(sys.stdin, termios.FIONREAD, waiting)
    except OSError:  # as for /dev/null
        return False
    return waiting[0] > 0
