"""Measures what a process and its descendants use, if no cgroup counts it."""

from __future__ import annotations

import os

from .places import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator


class ProcessUsage:
    """The resources that the processes of a command use together."""

    def __init__(self, memory_bytes: int, threads: int) -> None:
        self.memory_bytes = memory_bytes
        self.threads = threads


def descendants(pid: int) -> Iterator[int]:
    waiting = [pid]
    while waiting:
        try:
            threads = os.listdir(f"/proc/{waiting[-1]}/task")
        except OSError:  # it has ended
            threads = []
        parent = waiting.pop()
        for thread in threads:
            children = [int(child) for child in _read(f"/proc/{parent}/task/{thread}/children").split()]
            yield from children
            waiting += children


def _read(path: str) -> str:
    try:
        with open(path, "rb", buffering=0) as file:  # a text file takes twice as long to open
            return file.readall().decode(errors="replace")
    except OSError:  # it has ended, or may not be looked at
        return ""


def _kibibytes(text: str, *names: str) -> int:
    """Return the sum of such lines as `RssAnon: 123 kB`."""
    values = (text.partition(f"\n{name}:")[2].partition("kB")[0] for name in names)
    return sum(int(value) for value in values if value)


def measure(pids: Iterable[int], memory_bytes: int) -> ProcessUsage:
    """Measure the processes below `pids`. Shared memory counts once if the sum is over `memory_bytes`."""
    resident: dict[int, int] = {}
    threads = 0
    for process in (process for pid in pids for process in descendants(pid)):
        try:
            tasks = os.listdir(f"/proc/{process}/task")
        except OSError:  # it has ended
            continue
        threads += len(tasks)
        # All threads show the same memory, except one that has ended: that shows none.
        statuses = (_read(f"/proc/{process}/task/{task}/status") for task in tasks)
        sizes = (_kibibytes(status, "RssAnon", "RssShmem") for status in statuses)
        resident[process] = 1024 * next(filter(None, sizes), 0)
    if sum(resident.values()) > memory_bytes:
        for process in resident:
            exact = _kibibytes(_read(f"/proc/{process}/smaps_rollup"), "Pss_Anon", "Pss_Shmem")
            resident[process] = exact * 1024 or resident[process]
    return ProcessUsage(sum(resident.values()), threads)
