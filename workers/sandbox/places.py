"""Chooses where short-lived files are written: in memory, if there is room."""

import os
import tempfile
from pathlib import Path

MEMORY = Path("/dev/shm")
MEMORY_TIMES = 20
"""Files are written to memory if the free space there is at least this many times their size."""
_PAGE = 4096


def in_pages(length: int) -> int:
    """Return the bytes of memory that a file of this length takes."""
    return -(-length // _PAGE) * _PAGE


def place_for(size: int, memory: Path = MEMORY) -> Path:
    """Return the directory for files of this size together: in memory if that has room, else the usual
    one."""
    usual = Path(tempfile.gettempdir())
    try:
        status = os.statvfs(memory)
    except OSError:
        return usual
    has_room = status.f_bavail * status.f_frsize >= MEMORY_TIMES * size
    if has_room and os.access(memory, os.W_OK | os.X_OK):
        return memory
    return usual
