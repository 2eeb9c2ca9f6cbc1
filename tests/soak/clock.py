"""Runs `convoy` in a process whose clock can be moved.

    CLOCK_FILE=clocks/detector python -m tests.soak.clock detector --instance test-0 …

The file holds the seconds by which the clock is wrong; it may change at any moment. (libfaketime makes
`time.sleep` fail from Python 3.11 on, and a time namespace does not have this clock.)
"""

import os
import struct
import time
from mmap import ACCESS_READ, mmap
from pathlib import Path

CLOCK_FILE = "CLOCK_FILE"
_SECONDS = struct.Struct("q")


def set_clock(file: Path, seconds: int) -> None:
    """Make the clock of a process wrong by so many seconds."""
    if not file.exists():
        file.write_bytes(_SECONDS.pack(0))
    with file.open("r+b") as held:  # in place: the process has it mapped
        held.write(_SECONDS.pack(seconds))


def move_clock(file: Path) -> None:
    """Have this process's clock follow the file from now on."""
    with file.open("rb") as held:
        shown = mmap(held.fileno(), _SECONDS.size, access=ACCESS_READ)
    real = time.time
    real_ns = time.time_ns
    time.time = lambda: real() + _SECONDS.unpack(shown[:])[0]
    time.time_ns = lambda: real_ns() + _SECONDS.unpack(shown[:])[0] * 10**9


def shared_clock(file: Path) -> dict[str, str]:
    """Return variables with which every Python process that inherits them follows the file."""
    set_clock(file, 0)
    start = (
        f"import pathlib, runpy\nrunpy.run_path({__file__!r})['move_clock'](pathlib.Path({str(file)!r}))\n"
    )
    (file.parent / "sitecustomize.py").write_text(start)
    return {"PYTHONPATH": str(file.parent)}


if __name__ == "__main__":
    move_clock(Path(os.environ[CLOCK_FILE]))
    # Not before: a module may keep the function that it has found.
    from codeconvoy.orchestrator.ui import cli

    cli.main()
