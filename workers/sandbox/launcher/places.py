"""The directory names and system calls that the launcher's helper programs share.

These programs start for each sandbox or command, and importing `socket`, `signal`, `json` or `typing` would
double their time. For the same reason they skip the interpreter's shutdown.
"""

import _socket
import ctypes
import os
import struct

TYPE_CHECKING = False
"""Type checkers treat this like the constant of `typing`."""
MEMORY = "/sys"
"""The mount point of a sandbox's file system, in its own mount namespace. Every Linux has this directory, and
nothing needs it there."""
STAGE = f"{MEMORY}/files"
"""Holds all files of a sandbox. An overlay needs its work directory beside it."""
SOCKETS = 12
"""The number of ports the worker can listen on in a sandbox: for the model, the web and local mirrors."""
CHECKOUT = "checkout"
"""The writable directory below the stage that holds the checkout."""
HOME = "home"
"""The writable directory below the stage that is the command's home."""
TEMPORARY = "tmp"
"""The writable directory below the stage for temporary files."""
SHARED_MEMORY = "shm"
"""The writable directory below the stage for shared memory."""
LIBRARY = "lib"
"""The directory below the stage with the worker's files, which the command may only read."""
READ_ONLY = "ro"
"""The directory below the stage for read-only mounts."""
WRITABLE = (CHECKOUT, HOME, TEMPORARY, SHARED_MEMORY)
NOBODY = 65534


class SetUpError(Exception):
    """The sandbox can't be made here."""


libc = ctypes.CDLL(None, use_errno=True)

NEW_USER = 0x10000000
NEW_MOUNTS = 0x00020000
NEW_NETWORK = 0x40000000
NOSUID = 0x2
NODEV = 0x4
BIND = 0x1000
RECURSIVE = 0x4000
PRIVATE = 0x40000
STRICTATIME = 0x1000000
REMOUNT_READ_ONLY = 0x21


def call(what: str, result: int) -> None:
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


def send_descriptors(connection: int, descriptors: list[int]) -> None:
    """Send a `!` with descriptors over a Unix socket, and close that."""
    rights = struct.pack(f"{len(descriptors)}i", *descriptors)
    _socket.socket(fileno=connection).sendmsg([b"!"], [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, rights)])
