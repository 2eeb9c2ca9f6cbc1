"""Lets connections out of a sandbox: to one socket of the worker, and if allowed, to the internet.

The worker accepts them on ports of the sandbox's own loopback, so nothing else runs inside. Who is in there
can't reach the host's network: a connection to the internet is made here, for a name or address that is
looked up and judged here.
"""

import asyncio
import contextlib
import ipaddress
import re
import socket
from collections.abc import Awaitable, Callable, Collection, Iterator, Sequence
from pathlib import Path

import psutil

from codeconvoy.workers.sandbox.sandbox import Sandbox

CONNECT_SECONDS = 20.0
MAX_HEADER_BYTES = 16 * 1024
WEB_PORTS = (80, 443)
"""What can be reached outside. Brokers and stores are elsewhere."""
_CHUNK = 64 * 1024
_CONNECT = re.compile(rb"CONNECT (\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9._-]+):([0-9]{1,5}) HTTP/1\.[01]\r\n")

_GLOBAL_IPV6 = ipaddress.ip_network("2000::/3")
_HERE = "127.0.0.1"

_Address = ipaddress.IPv4Address | ipaddress.IPv6Address
_Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]
_Forward = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


class Forwarding:
    """The ways out of a sandbox. Close it before the sandbox."""

    def __init__(self, sandbox: Sandbox) -> None:
        """Nothing is let through yet."""
        self._sandbox = sandbox
        self._servers: list[asyncio.Server] = []
        self._connections: set[asyncio.Task[None]] = set()

    async def to_socket(self, path: Path) -> str:
        """Let programs reach a Unix socket of the worker. Returns its URL for them: `http://127.0.0.1:PORT`."""

        async def forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            await _join(reader, writer, await asyncio.open_unix_connection(path))

        return await self._serve(forward)

    async def to_internet(self, refused: Collection[str]) -> dict[str, str]:
        """Let programs reach web servers of the internet, by HTTP's method CONNECT.

        Private addresses and those of this machine are never reached.

        Args:
            refused: hosts that are not reached either, such as the fleet's broker and Redis.

        Returns:
            The variables by which programs find the way.
        """

        async def forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            request = await reader.readuntil(b"\r\n\r\n")
            asked = _CONNECT.match(request)
            if asked is None:
                writer.write(b"HTTP/1.1 405 Only CONNECT\r\nContent-Length: 0\r\n\r\n")
                return
            host, port = asked[1].decode().strip("[]"), int(asked[2])
            address = await permitted_address(host, port, refused)
            if address is None:
                writer.write(b"HTTP/1.1 403 Not reachable from here\r\nContent-Length: 0\r\n\r\n")
                return
            try:
                async with asyncio.timeout(CONNECT_SECONDS):
                    outside = await asyncio.open_connection(address, port)
            except OSError:
                writer.write(b"HTTP/1.1 502 Can't connect\r\nContent-Length: 0\r\n\r\n")
                return
            writer.write(b"HTTP/1.1 200 Connected\r\n\r\n")
            await _join(reader, writer, outside)

        url = await self._serve(forward)
        return {"HTTPS_PROXY": url, "https_proxy": url, "NO_PROXY": _HERE, "no_proxy": _HERE}

    async def _serve(self, forward: _Forward) -> str:
        """Serve connections to a port of the sandbox. Returns its URL, as programs see it."""

        async def connected(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            task = asyncio.current_task()
            assert task is not None
            self._connections.add(task)
            try:
                # Whoever has connected finds out by the end of the connection.
                with contextlib.suppress(OSError, EOFError, asyncio.LimitOverrunError):
                    await forward(reader, writer)
            finally:
                self._connections.discard(task)
                writer.close()

        listener = self._sandbox.listen()
        port = listener.getsockname()[1]
        self._servers.append(await asyncio.start_server(connected, sock=listener, limit=MAX_HEADER_BYTES))
        return f"http://{_HERE}:{port}"

    async def close(self) -> None:
        """End all connections, and let no further one through."""
        for server in self._servers:
            server.close()
        for task in self._connections:
            task.cancel()
        await asyncio.gather(*self._connections, return_exceptions=True)


async def _join(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, other: _Streams) -> None:
    """Pass on all bytes between two connections, until both directions have ended."""
    others_reader, others_writer = other
    try:
        async with asyncio.TaskGroup() as directions:
            directions.create_task(_pass_on(reader, others_writer))
            directions.create_task(_pass_on(others_reader, writer))
    except* OSError:  # one side has gone: the other one is closed
        pass
    finally:
        others_writer.close()


async def _pass_on(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    while chunk := await reader.read(_CHUNK):
        writer.write(chunk)
        await writer.drain()
    writer.write_eof()


async def permitted_address(host: str, port: int, refused: Collection[str]) -> str | None:
    """The address to connect to for a program in a sandbox; None: it may not reach this host or port."""
    if port not in WEB_PORTS:
        return None
    here = set(_own_addresses())
    for name in refused:
        with contextlib.suppress(OSError):  # it has no address now
            here.update(await _look_up(name))
    try:
        found = await _look_up(host)
    except OSError:
        return None
    return choose_address(found, here)


def choose_address(found: Sequence[_Address], refused: Collection[_Address]) -> str | None:
    """Return the first of a host's addresses that is public and not refused."""
    return next((str(address) for address in found if is_public(address) and address not in refused), None)


def is_public(address: _Address) -> bool:
    """True if an address belongs to the internet, and to no network behind a router or gateway."""
    if isinstance(address, ipaddress.IPv6Address):
        # The others translate to IPv4, to any address of it.
        return address in _GLOBAL_IPV6 and address.is_global and not (address.teredo or address.sixtofour)
    return address.is_global and not address.is_multicast


async def _look_up(host: str) -> Sequence[_Address]:
    found = await asyncio.get_running_loop().getaddrinfo(host, None, type=socket.SOCK_STREAM)
    return [ipaddress.ip_address(str(address[0]).split("%")[0]) for *_, address in found]


def _own_addresses() -> Iterator[_Address]:
    """The internet addresses of this machine."""
    for addresses in psutil.net_if_addrs().values():
        for one in addresses:
            if one.family in (socket.AF_INET, socket.AF_INET6):
                yield ipaddress.ip_address(one.address.split("%")[0])
