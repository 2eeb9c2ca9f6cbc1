"""Measures what a process and its descendants use, if no cgroup counts it."""

import os
from collections.abc import Iterable, Iterator
from typing import NamedTuple


class ProcessUsage(NamedTuple):
    """What the processes of a command use together."""

    memory_bytes: int
    threads: int


def descendants(pid: int) -> Iterator[int]:
    """The ids of all processes below a process."""
    waiting = [pid]
    while waiting:
        try:
            threads = os.listdir(f"/proc/{waiting[-1]}/task")
        except OSError:  # it has ended
            threads = []
        parent = waiting.pop()
        for thread in threads:
            found = [int(child) for child in _read(f"/proc/{parent}/task/{thread}/children").split()]
            yield from found
            waiting += found


def _read(path: str) -> str:
    try:
        with open(path) as file:
            return file.read()
    except OSError:  # it has ended, or may not be looked at
        return ""


def _kibibytes(text: str, *names: str) -> int:
    """The sum of such lines as `RssAnon:  123 kB`."""
    fields = (line.split() for line in text.splitlines())
    return sum(int(field[1]) for field in fields if field and field[0].rstrip(":") in names)


def measure(pids: Iterable[int], memory_bytes: int) -> ProcessUsage:
    """What the processes below `pids` use. Shared memory counts once if the sum is over `memory_bytes`."""
    resident: dict[int, int] = {}
    threads = 0
    for process in (process for pid in pids for process in descendants(pid)):
        try:
            tasks = os.listdir(f"/proc/{process}/task")
        except OSError:  # it has ended
            continue
        threads += len(tasks)
        # Of any thread: the first one may have ended, and then shows nothing.
        statuses = (_read(f"/proc/{process}/task/{task}/status") for task in tasks)
        # A process that is just ending may list no thread at all.
        resident[process] = 1024 * max((_kibibytes(s, "RssAnon", "RssShmem") for s in statuses), default=0)
    if sum(resident.values()) > memory_bytes:
        for process in resident:
            exact = _kibibytes(_read(f"/proc/{process}/smaps_rollup"), "Pss_Anon", "Pss_Shmem")
            resident[process] = exact * 1024 or resident[process]
    return ProcessUsage(sum(resident.values()), threads)
