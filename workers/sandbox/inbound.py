"""Finds the servers that listen in a sandbox, and connects to them. This opens no way out of the sandbox."""

import asyncio
import ipaddress
import socket
import struct
import sys
import threading
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

from codeconvoy.schemas.errors import NotStarted
from codeconvoy.workers.sandbox.namespaces import IMPORT_LAUNCHER, OPEN_SECONDS, Namespaces
from codeconvoy.workers.sandbox.streams import Streams

_START_MAKER = f"{IMPORT_LAUNCHER}socket_maker; socket_maker.main(sys.argv)"
_LISTENING = "0A"


class SandboxNetwork:
    """The loopback of one sandbox, as seen from outside."""

    def __init__(self, maker: socket.socket, pid: int) -> None:
        self._maker = maker
        self._pid = pid
        self._lock = threading.Lock()

    def find_servers(self) -> dict[int, str]:
        """Return an address for each TCP port on which a program listens."""
        servers: dict[int, str] = {}
        for table in ("tcp6", "tcp"):
            with suppress(FileNotFoundError):  # the kernel has no IPv6
                servers |= _parse_servers(Path(f"/proc/{self._pid}/net/{table}").read_text())
        return servers

    async def connect(self, address: str, port: int) -> Streams:
        """Connect to a server, or raise `OSError`."""
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        made = await asyncio.to_thread(self.make_socket, family)
        try:
            made.setblocking(False)
            await asyncio.get_running_loop().sock_connect(made, (address, port))
        except BaseException:
            made.close()
            raise
        return await asyncio.open_connection(sock=made)

    def make_socket(self, family: socket.AddressFamily) -> socket.socket:
        with self._lock:
            self._maker.send(bytes([family]))
            _, descriptors, _, _ = socket.recv_fds(self._maker, 1, 1, socket.MSG_CMSG_CLOEXEC)
        if not descriptors:
            raise ConnectionError("the process that makes its sockets has ended")
        return socket.socket(fileno=descriptors[0])


@asynccontextmanager
async def enter_network(namespaces: Namespaces) -> AsyncIterator[SandboxNetwork]:
    """Yield the network of a sandbox, or raise `NotStarted`."""
    user, _, net = namespaces.spaces
    ours, theirs = socket.socketpair()
    with ours, theirs:
        passed = (theirs.fileno(), user, net)
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-I", "-S", "-c", _START_MAKER, str(Path(__file__).parent), *map(str, passed)),
            stdin=asyncio.subprocess.DEVNULL,
            env={},
            pass_fds=passed,
            start_new_session=True,
        )
        theirs.close()
        ours.settimeout(OPEN_SECONDS)
        network = SandboxNetwork(ours, process.pid)
        try:
            try:
                # Until its first answer, the process may still be in the network of the host.
                (await asyncio.to_thread(network.make_socket, socket.AF_INET)).close()
            except OSError as error:
                reason = f"its network can't be entered: {error}"
                raise NotStarted("Sandbox", reason, "See `convoy doctor`") from error
            yield network
        finally:
            ours.shutdown(socket.SHUT_WR)  # this ends the process
            await process.wait()


def _parse_servers(table: str) -> dict[int, str]:
    """Read /proc/net/tcp or tcp6. An address consists of 32-bit words in the machine's byte order."""
    servers = {}
    for line in table.splitlines()[1:]:
        _, local, _, state, *_ = line.split()
        if state == _LISTENING:
            digits, port = local.split(":")
            words = struct.iter_unpack(">I", bytes.fromhex(digits))
            # Linux takes a connection to 0.0.0.0 or :: for one to the loopback.
            address = ipaddress.ip_address(b"".join(struct.pack("=I", *word) for word in words))
            servers[int(port, 16)] = str(address)
    return servers
