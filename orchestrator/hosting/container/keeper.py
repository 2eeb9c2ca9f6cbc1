"""The main process of the container. It ends, and the container with it, when nothing else runs there."""

import os
import time
from contextlib import suppress

import psutil

IDLE_SECONDS = 60
_POLL_SECONDS = 2


def is_in_use() -> bool:
    for pid in set(psutil.pids()) - {os.getpid(), os.getppid()}:
        with suppress(psutil.NoSuchProcess):
            if psutil.Process(pid).status() != psutil.STATUS_ZOMBIE:
                return True
    return False


def main() -> None:
    """Return after the container has been idle for a while."""
    idle = 0
    while idle < IDLE_SECONDS:
        time.sleep(_POLL_SECONDS)
        idle = 0 if is_in_use() else idle + _POLL_SECONDS


if __name__ == "__main__":
    main()
