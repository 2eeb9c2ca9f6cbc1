"""Finds the processes that a test has started, also inside a sandbox."""

from contextlib import suppress

import psutil


def descendants_running(*argv):
    found = []
    for process in psutil.Process().children(recursive=True):
        with suppress(psutil.Error):  # it has just ended
            if tuple(process.cmdline()) == argv:
                found.append(process)
    return found
