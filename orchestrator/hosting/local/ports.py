"""Reserves a loopback port for a server that another process runs."""

import socket
import sys
import weakref

from codeconvoy.schemas.errors import Unavailable

_HOST = "127.0.0.1"
_CONNECT_SECONDS = 5.0


class ReservedPort:
    """A port that Linux assigns to no other program until this object is closed or garbage collected.

    A server may be slow to bind its port, or be down for long before its restart. So a socket stays bound to
    the port without listening. A server that sets SO_REUSEADDR can listen beside it.
    """

    def __init__(self) -> None:
        """Reserve any free port.

        Raises:
            Unavailable: no connection can be made on 127.0.0.1.
        """
        try:
            _try_loopback()
            self._socket = socket.socket()
            weakref.finalize(self, self._socket.close)
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            self._socket.bind((_HOST, 0))
        except OSError as error:
            reason = f"no port can be reserved: {error.strerror or error}"
            remedy = "Check that the loopback interface is up, and that no firewall blocks it"
            raise Unavailable(_HOST, reason, remedy) from error
        self.number: int = self._socket.getsockname()[1]
        if sys.platform != "linux":  # on other systems, the server could not bind the port
            self.close()

    def close(self) -> None:
        self._socket.close()


def _try_loopback() -> None:
    """Make a connection, since `bind` succeeds even while the interface is down."""
    with socket.create_server((_HOST, 0)) as server:
        socket.create_connection(server.getsockname(), _CONNECT_SECONDS).close()
