"""Loopback ports that no other program is given: one that refuses connections, and those for slow servers."""

import atexit
import socket

# Bound without listening: the port stays ours as long as the tests run.
_reserved = socket.socket()
_reserved.bind(("127.0.0.1", 0))
atexit.register(_reserved.close)

CLOSED_PORT: int = _reserved.getsockname()[1]
CLOSED = f"127.0.0.1:{CLOSED_PORT}"
"""Differs from process to process: keep it out of the ids of tests."""


def reserve_port() -> int:
    """Return a port for a server that binds it much later, with SO_REUSEADDR."""
    held = socket.socket()
    held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    held.bind(("127.0.0.1", 0))
    atexit.register(held.close)
    return held.getsockname()[1]
