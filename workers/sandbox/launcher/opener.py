"""Makes the namespaces of a sandbox, and sends them to the worker: `opener SOCKET BYTES FILES`.

The namespaces hold a file system in memory, limited in bytes and files, and a network with only a loopback.
They exist as long as a process has a descriptor of them, so nothing has to be removed, even after the worker
was killed.
"""

import _socket
import fcntl
import os
import struct
import sys

from .places import (
    LIBRARY,
    MEMORY,
    NEW_MOUNTS,
    NEW_NETWORK,
    NEW_USER,
    NOBODY,
    NODEV,
    NOSUID,
    PRIVATE,
    READ_ONLY,
    RECURSIVE,
    SOCKETS,
    STAGE,
    STRICTATIME,
    WRITABLE,
    SetUpError,
    call,
    libc,
    mount,
    send_descriptors,
)

_SIOCSIFFLAGS = 0x8914
_SIOCSIFADDR = 0x8916
_UP = 0x1
_SECOND_ADDRESS = "127.0.0.2"
"""A second loopback address. Without one, Yarn adds a warning to its output, which fails snapshot tests."""
_MAX_USER_NAMESPACES = "40"
"""bubblewrap makes two for each program and each service, and the kernel takes a moment to forget them."""


def _limit_namespaces() -> None:
    try:
        with open("/proc/sys/user/max_user_namespaces", "w") as file:
            file.write(_MAX_USER_NAMESPACES)
    except OSError:  # some containers forbid it; the filter of system calls refuses further ones too
        return


def _make_files(size: str, files: str) -> int:
    """Mount the file system. Returns a descriptor of its root."""
    mount(None, "/", None, RECURSIVE | PRIVATE)
    # Each read is recorded, not only the first one: see `access_times`.
    flags = NOSUID | NODEV | STRICTATIME
    mount("tmpfs", MEMORY, "tmpfs", flags, f"mode=0755,size={size},nr_inodes={files}")
    os.mkdir(STAGE)
    for name in (*WRITABLE, LIBRARY, READ_ONLY):
        os.mkdir(f"{STAGE}/{name}")
        if name in WRITABLE and os.geteuid() != NOBODY:
            os.chown(f"{STAGE}/{name}", NOBODY, NOBODY)
    return os.open(STAGE, os.O_RDONLY | os.O_DIRECTORY)


def _make_sockets() -> list[int]:
    """Start the loopback device. Returns sockets of its network, which the worker may bind."""
    any_socket = _socket.socket(_socket.AF_INET, _socket.SOCK_DGRAM)
    fcntl.ioctl(any_socket, _SIOCSIFFLAGS, struct.pack("16sh14x", b"lo", _UP))
    alias = struct.pack("16sH2x4s16x", b"lo:1", _socket.AF_INET, _socket.inet_aton(_SECOND_ADDRESS))
    fcntl.ioctl(any_socket, _SIOCSIFADDR, alias)
    return [_socket.socket().detach() for _ in range(SOCKETS)]


def main(argv: list[str]) -> None:
    """Create a sandbox's namespaces, and send their descriptors to the worker over the socket `argv[1]`.

    In between, the byte `?` asks the worker to map this process's user and group ids.
    """
    number, size, files = argv[1:]
    os.umask(0o022)
    worker = int(number)
    try:
        call("unshare", libc.unshare(NEW_USER | NEW_MOUNTS | NEW_NETWORK))
        os.write(worker, b"?")
        if not os.read(worker, 1):
            return
        _limit_namespaces()
        descriptors = [_make_files(size, files), *_make_sockets()]
        spaces = [os.open(f"/proc/self/ns/{kind}", os.O_RDONLY) for kind in ("user", "mnt", "net")]
        send_descriptors(worker, [*spaces, *descriptors])
    except (OSError, SetUpError) as error:
        sys.exit(f"the sandbox can't be made here: {error}")
    os._exit(0)
