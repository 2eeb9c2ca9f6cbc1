"""Admits browsers to a preview, under a random host name such as `app-5f0c81aa93d2e647.localhost`.

Cookies ignore ports, so an application on 127.0.0.1 would get the board's login, and could overwrite it.
Under its own name it is another site, with its own cookies, storage and service workers. Its page could still
send the browser to this port under the board's name, so no request for another name reaches the application.

Browsers never use one HTTP/1 connection for two names. So only the first request is read, and the rest is
copied unchanged, which also serves WebSockets and event streams.
"""

import asyncio
import re
import secrets
import socket
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress

import h11

from codeconvoy.workers.sandbox.streams import Streams, join

_WAIT_SECONDS = 60.0
_PLAIN_TEXT = b"Content-Type: text/plain\r\nCache-Control: no-store\r\nConnection: close\r\n\r\n"
_WRONG_HOST = b"HTTP/1.1 403 Forbidden\r\n%sUse the link that codeconvoy has shown.\n" % _PLAIN_TEXT
_NOT_RUNNING = (
    b"HTTP/1.1 503 Service Unavailable\r\nRefresh: 2\r\n%s"
    b"The application may be starting or restarting. This page reloads by itself.\n"
    b"If it does not appear, read its output on the board or in the terminal where you started it.\n"
) % _PLAIN_TEXT

type Connect = Callable[[int], Awaitable[Streams]]
"""Connects to a port of the application, or raises `OSError`. 0 stands for its main port."""


class Gateway:
    """The port of one preview. It outlasts the restarts of the application, so that links stay valid."""

    def __init__(self, listener: socket.socket, connect: Connect) -> None:
        self._listener = listener
        self._connect = connect
        self._name = f"app-{secrets.token_hex(8)}.localhost"
        self._connections: set[asyncio.Task[None]] = set()
        self.port: int = listener.getsockname()[1]

    def link(self, inner_port: int = 0) -> str:
        prefix = f"{inner_port}." if inner_port else ""
        return f"http://{prefix}{self._name}:{self.port}/"

    @asynccontextmanager
    async def serving(self) -> AsyncIterator[None]:
        server = await asyncio.start_server(self._accept, sock=self._listener)
        try:
            yield
        finally:
            server.close()
            for task in self._connections:
                task.cancel()
            await asyncio.gather(*self._connections, return_exceptions=True)

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.create_task(self._forward(reader, writer))
        self._connections.add(task)
        task.add_done_callback(self._connections.discard)
        task.add_done_callback(lambda _: writer.close())

    async def _forward(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError, EOFError, asyncio.LimitOverrunError, h11.ProtocolError):
            async with asyncio.timeout(_WAIT_SECONDS):
                head = await reader.readuntil(b"\r\n\r\n")
            # The port after the name is free, since a tunnel may give the gateway another one.
            named = re.fullmatch(rf"(?:(\d{{1,5}})\.)?{re.escape(self._name)}(?::\d+)?", _read_host(head))
            if named is None:
                writer.write(_WRONG_HOST)
                return
            try:
                async with asyncio.timeout(_WAIT_SECONDS):
                    server = await self._connect(int(named[1] or 0))
            except OSError:
                writer.write(_NOT_RUNNING)
                return
            server[1].write(head)
            await join((reader, writer), server)


def _read_host(head: bytes) -> str:
    parser = h11.Connection(h11.SERVER)
    parser.receive_data(head)
    request = parser.next_event()
    headers = dict(request.headers) if isinstance(request, h11.Request) else {}
    return headers.get(b"host", b"").decode(errors="replace")
