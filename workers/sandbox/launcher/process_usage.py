"""Measures what a process and its descendants use, if no cgroup counts it."""

import os

from .places import TYPE_CHECKING, libc

if TYPE_CHECKING:
    from collections.abc import Container, Iterable, Iterator

_KCMP = 312 if os.uname().machine == "x86_64" else 272
"""The number of the system call that compares the resources of two processes."""
_KCMP_VM = 1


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


def _tasks(process: int) -> list[str]:
    try:
        return os.listdir(f"/proc/{process}/task")
    except OSError:  # it has ended
        return []


def _resident_bytes(process: int, tasks: Iterable[str]) -> int:
    # All threads show the same memory, except one that has ended: that shows none.
    statuses = (_read(f"/proc/{process}/task/{task}/status") for task in tasks)
    sizes = (_kibibytes(status, "RssAnon", "RssShmem") for status in statuses)
    return 1024 * next(filter(None, sizes), 0)


def _own_bytes(process: int, measured: Container[int]) -> int:
    """Return a process's part of the memory. Between `vfork` and `exec`, all of it is its parent's."""
    parent = int(_read(f"/proc/{process}/status").partition("\nPPid:")[2].partition("\n")[0] or 0)
    is_borrowed = parent in measured and libc.syscall(_KCMP, parent, process, _KCMP_VM, 0, 0) == 0
    exact = _kibibytes(_read(f"/proc/{process}/smaps_rollup"), "Pss_Anon", "Pss_Shmem")
    if not exact:  # Two processes whose first threads have ended compare as equal, too.
        return _resident_bytes(process, _tasks(process))
    return 0 if is_borrowed else 1024 * exact


def measure(pids: Iterable[int], memory_bytes: int) -> ProcessUsage:
    """Return the memory and the threads that all descendants of `pids` use together.

    Shared pages count for each process, unless that sum exceeds the limit `memory_bytes`. Then they count
    once.
    """
    resident: dict[int, int] = {}
    threads = 0
    for process in (process for pid in pids for process in descendants(pid)):
        tasks = _tasks(process)
        threads += len(tasks)
        resident[process] = _resident_bytes(process, tasks)
    total = sum(resident.values())
    if total > memory_bytes:
        total = sum(_own_bytes(process, resident) for process in resident)
    return ProcessUsage(total, threads)
