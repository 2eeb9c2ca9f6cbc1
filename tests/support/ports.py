"""A loopback address that refuses connections, and that no other program can listen on."""

import atexit
import socket

# Bound without listening: the port stays ours as long as the tests run.
_reserved = socket.socket()
_reserved.bind(("127.0.0.1", 0))
atexit.register(_reserved.close)

CLOSED_PORT: int = _reserved.getsockname()[1]
CLOSED = f"127.0.0.1:{CLOSED_PORT}"
"""Differs from process to process: keep it out of the ids of tests."""
