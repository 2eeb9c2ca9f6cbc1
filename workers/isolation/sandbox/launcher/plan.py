"""The launcher's input, and the names and calls that its processes share."""

import ctypes
import os
from typing import NamedTuple

MEMORY = "/sys"
"""The mount point of a sandbox's file system, in its own mount namespace. Every Linux has this directory, and
nothing needs it there."""
STAGE = f"{MEMORY}/files"
"""Holds all files of a sandbox. An overlay needs its work directory beside it."""
SOCKETS = 12
"""Ports on which the worker can listen inside: for the model, the web, and mirrors on its loopback."""
CHECKOUT, HOME, TEMPORARY, SHARED_MEMORY, LIBRARY, READ_ONLY = "checkout", "home", "tmp", "shm", "lib", "ro"
"""Directories below the stage. The command's user may write to the first four."""
WRITABLE = (CHECKOUT, HOME, TEMPORARY, SHARED_MEMORY)
NOBODY = 65534


class LaunchPlan(NamedTuple):
    """The environment and the limits with which a command runs."""

    worker: int
    """Process id of the worker: the command ends with it."""
    report: int
    """Descriptor that reports are written to."""
    namespaces: list[int]
    """Descriptors of those that the opener made. With them the command is bubblewrap with its arguments.
    Empty: there is no sandbox."""
    stage: str
    """`STAGE`, or without a sandbox a directory that replaces it."""
    read_only: list[str]
    """Directories and files that the command may read, though its user may not be allowed to reach them.
    Number N is at `ro/N` below the stage."""
    groups: list[tuple[list[str], str]]
    """Names of limits (`memory`, `processes`), and the `cgroup.procs` of the group that has them."""
    held: list[str]
    """Limits that the user namespace has."""
    rlimits: list[tuple[int, int]]
    """Number and value."""
    memory_bytes: int
    processes: int
    tick_seconds: float
    """Interval between checks of the limits that the kernel does not enforce."""
    lenient: bool
    """True: start the command though a limit can't be set."""
    directory: str = ""
    """The folder of the checkout in which the command starts, if there is no sandbox."""
    renames: bool = False
    """Let the command rename directories of the overlay's lower layers."""
    beside: tuple[int, ...] = ()
    """Process ids of the launchers of the sandbox's services, which count against the same limits."""
    has_private_writes: bool = False
    """The command's writes to the checkout are hidden from the sandbox's other programs."""


class SetUpError(Exception):
    """The sandbox can't be made here."""


libc = ctypes.CDLL(None, use_errno=True)

NEW_USER, NEW_MOUNTS, NEW_NETWORK = 0x10000000, 0x00020000, 0x40000000
NOSUID, NODEV, BIND, RECURSIVE, PRIVATE, STRICTATIME = 0x2, 0x4, 0x1000, 0x4000, 0x40000, 0x1000000
REMOUNT_READ_ONLY = 0x21


def call(what: str, result: int) -> None:
    """Raise if a call of libc has failed."""
    if result < 0:
        raise SetUpError(f"{what}: {os.strerror(ctypes.get_errno())}")


def mount(source: str | None, target: str, kind: str | None, flags: int, options: str = "") -> None:
    """See mount(2).

    Raises:
        SetUpError: it failed.
    """
    names = [name.encode() if name is not None else None for name in (source, target, kind)]
    call(f"mount {target}", libc.mount(*names, ctypes.c_ulong(flags), options.encode()))


def write_setting(path: str, text: str) -> None:
    """Write to a file of the kernel, such as `cgroup.procs`, in one call."""
    descriptor = os.open(path, os.O_WRONLY)
    try:
        os.write(descriptor, text.encode())
    finally:
        os.close(descriptor)
