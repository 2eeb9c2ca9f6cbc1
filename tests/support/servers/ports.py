"""Loopback ports that no other program is given: one that refuses connections, and those for servers."""

import atexit
import socket
from contextlib import suppress
from pathlib import Path

from codeconvoy.orchestrator.hosting.local.ports import ReservedPort

# Bound without listening: the port stays ours as long as the tests run.
_reserved = socket.socket()
_reserved.bind(("127.0.0.1", 0))
atexit.register(_reserved.close)

CLOSED_PORT: int = _reserved.getsockname()[1]
CLOSED = f"127.0.0.1:{CLOSED_PORT}"
"""Differs from process to process: keep it out of the ids of tests."""


def reserve_port() -> int:
    """Return a port that stays reserved as long as the tests run."""
    port = ReservedPort()
    atexit.register(port.close)
    return port.number


def bound_ports() -> set[int]:
    """Return the ports that this process holds. psutil lists only those that listen or are connected."""
    ports = set()
    for entry in Path("/proc/self/fd").iterdir():
        with suppress(OSError):  # it is no socket, or has been closed meanwhile
            borrowed = socket.socket(fileno=int(entry.name))
            try:
                if borrowed.family == socket.AF_INET:
                    ports.add(borrowed.getsockname()[1])
            finally:
                borrowed.detach()
    return ports
