"""Limits the memory and the number of processes of a process tree by cgroups (v1 and v2).

Rlimits can't do it: RLIMIT_AS is per process, and RLIMIT_NPROC is not enforced for root. Version 1
has a hierarchy for each controller (`memory`, `pids`), version 2 has one for all.
"""

import os
import re
import secrets
import signal
import time
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

import psutil

_PREFIX = "codeconvoy-"
_REMOVE_SECONDS = 5.0
type _Settings = tuple[tuple[str, int, bool], ...]
"""Each setting's file and value, and whether the limit depends on it."""


@dataclass(frozen=True, slots=True)
class ControlGroup:
    """A cgroup that limits the memory or the number of processes of one sandbox."""

    limits: tuple[str, ...]
    """The limited resources: `memory`, `processes` or both."""
    path: Path

    @property
    def procs(self) -> Path:
        """The file to which a process writes its id to join the group."""
        return self.path / "cgroup.procs"

    def has_run_out_of_memory(self) -> bool:
        """Return whether the kernel has killed one of the group's processes for lack of memory."""
        counters = _read(self.path / "memory.events") or _read(self.path / "memory.oom_control")  # v2, v1
        return re.search("^oom_kill [1-9]", counters, re.MULTILINE) is not None

    def kill(self) -> None:
        """Kill the group's processes that are visible here. The others are listed as 0, and killing
        0 would kill our own process group."""
        for pid in {int(line) for line in _read(self.procs).split()} - {0}:
            try:
                os.kill(pid, signal.SIGKILL)
            except ProcessLookupError:
                continue

    def remove(self) -> None:
        """Kill the group's processes, and remove the group.

        If that does not succeed within five seconds, the group is left for a later `create` to remove.
        """
        deadline = time.monotonic() + _REMOVE_SECONDS
        while not _rmdir(self.path) and time.monotonic() < deadline:
            self.kill()
            time.sleep(0.005)


def create(memory_bytes: int, processes: int, proc: Path = Path("/proc/self")) -> tuple[ControlGroup, ...]:
    """Create cgroups for those of the two limits that this process is allowed to set.

    Groups that a killed process of codeconvoy left behind are removed on the way.

    Args:
        memory_bytes: of all processes together.
        processes: threads count, as the kernel counts them.
        proc: the directory that lists this process's groups and mounts.
    """
    directories = homes(_read(proc / "cgroup"), _read(proc / "mountinfo"))
    name = f"{_PREFIX}{os.getpid()}-{secrets.token_hex(4)}"
    pids: _Settings = (("pids.max", processes, True),)
    if "memory" in directories or "pids" in directories:
        memory: _Settings = (
            ("memory.limit_in_bytes", memory_bytes, True),
            ("memory.memsw.limit_in_bytes", memory_bytes, False),
        )
        wanted = (
            (directories.get("memory"), {"memory": memory}),
            (directories.get("pids"), {"processes": pids}),
        )
        groups = (_make(home, name, limits) for home, limits in wanted if home)
        return tuple(group for group in groups if group)
    if "" not in directories:
        return ()
    both = {
        "memory": (("memory.max", memory_bytes, True), ("memory.swap.max", 0, False)),
        "processes": pids,
    }
    # A group that holds processes can't have limited children (but for the root): a sibling then.
    group = _make(directories[""], name, both) or _make(directories[""].parent, name, both)
    if group:
        return (group,)
    return ()


def homes(cgroup: str, mountinfo: str) -> Mapping[str, Path]:
    """Return the directory of this process's own group for each controller. The key "" means version 2.

    Args:
        cgroup: the text of /proc/self/cgroup: `4:memory:/a/b`, and `0::/a/b` for version 2.
        mountinfo: the text of /proc/self/mountinfo (proc_pid_mountinfo(5)).
    """
    own: dict[str, str] = {}
    for line in cgroup.splitlines():
        _, controllers, path = line.split(":", 2)
        own.update(dict.fromkeys(controllers.split(","), path))
    directories = {}
    for line in mountinfo.splitlines():
        fields, _, mounted = line.partition(" - ")
        root, point = fields.split()[3:5]
        kind, _, options = mounted.split()[:3]
        if kind == "cgroup":
            names = options.split(",")
        elif kind == "cgroup2":
            names = [""]
        else:
            names = []
        for name in names:
            path = own.get(name, "")
            if path.startswith(root) and ".." not in path.split("/"):
                directories[name] = Path(point) / path[len(root) :].lstrip("/")
    return directories


def _make(home: Path, name: str, limits: Mapping[str, _Settings]) -> ControlGroup | None:
    """Return a group in `home` that holds at least one of the limits, or None."""
    _sweep(home)
    path = home / name
    try:
        path.mkdir()
    except OSError:  # not ours to write to: the caller names the limits that are missing
        return None
    held = tuple(limit for limit, settings in limits.items() if _set(path, settings))
    if not held or not os.access(path / "cgroup.procs", os.W_OK):
        _rmdir(path)
        return None
    return ControlGroup(held, path)


def _set(path: Path, settings: _Settings) -> bool:
    """Write the settings. Return whether all that the limit depends on have succeeded."""
    held = True
    for name, value, needed in settings:
        try:
            descriptor = os.open(path / name, os.O_WRONLY)
            try:
                os.write(descriptor, str(value).encode())
            finally:
                os.close(descriptor)
        except OSError:  # no such controller here, or no swap accounting
            held = held and not needed
    return held


def _sweep(home: Path) -> None:
    """Remove the groups of processes that are gone (one that is in use can't be removed)."""
    for left in home.glob(f"{_PREFIX}*-*"):
        owner = left.name.removeprefix(_PREFIX).split("-")[0]
        if owner.isdigit() and not psutil.pid_exists(int(owner)):
            _rmdir(left)


def _rmdir(path: Path) -> bool:
    try:
        path.rmdir()
    except FileNotFoundError:
        return True
    except OSError:  # busy
        return False
    return True


def _read(path: Path) -> str:
    try:
        return path.read_text()
    except OSError:  # no such file system here
        return ""
