"""The ways out of a sandbox: to one socket of the worker and to the internet, never to the fleet."""

import asyncio
import ipaddress
import json
import socket
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

import pytest

from codeconvoy.workers.sandbox import addresses, web_proxy
from codeconvoy.workers.sandbox.addresses import choose_address, is_public
from codeconvoy.workers.sandbox.forwarding import Forwarding
from codeconvoy.workers.sandbox.limits import Limits
from codeconvoy.workers.sandbox.sandbox import open_sandbox

CONNECT = """
import json, os, socket, sys
from urllib.parse import urlsplit
hosts, ports = json.loads(sys.argv[1])
def reached(host, port):
    try: socket.create_connection((host, port), 5).close(); return True
    except OSError: return False
def tunnelled(host, port):
    proxy = urlsplit(os.environ["HTTPS_PROXY"])
    with socket.create_connection((proxy.hostname, proxy.port), 30) as one:
        host = f"[{host}]" if ":" in host else host
        one.sendall(f"CONNECT {host}:{port} HTTP/1.1\\r\\n\\r\\n".encode())
        return one.recv(12) not in (b"HTTP/1.1 403", b"HTTP/1.1 405")
tries = [reached, tunnelled] if "HTTPS_PROXY" in os.environ else [reached]
print(*(f"{host}:{port}" for one in tries for host in hosts for port in ports if one(host, port)))
"""


LOOPBACK = ["127.0.0.1", "localhost", "127.1", "2130706433", "0x7f.1", "::ffff:127.0.0.1"]
"""Spellings of the address that the test listens on."""


@pytest.fixture
def ports():
    """Ports of two listeners on the worker's loopback, in place of a broker and a Redis."""
    with socket.create_server(("127.0.0.1", 0)) as broker, socket.create_server(("127.0.0.1", 0)) as redis:
        yield [broker.getsockname()[1], redis.getsockname()[1]]


def test_the_fleets_broker_and_redis_are_out_of_reach(ports, monkeypatch) -> None:
    # Their addresses alone must be enough to refuse them.
    monkeypatch.setattr(addresses, "WEB_PORTS", range(65536))
    argv = [sys.executable, "-c", CONNECT, json.dumps([LOOPBACK, ports])]
    control = subprocess.run(argv, capture_output=True, text=True, env={})
    assert all(f"127.0.0.1:{port}" in control.stdout for port in ports), control

    async def check() -> None:
        async with await open_sandbox(Limits(wall_seconds=200)) as sandbox:
            ways = Forwarding(sandbox)
            try:
                environment = await ways.to_internet(())
                session = await sandbox.start(argv, environment)
                assert [line async for line in session.lines()] == [b""], session.errors()
                assert await session.wait() == 0, session.errors()
            finally:
                await ways.close()

    asyncio.run(check())


def test_two_ways_lead_out(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def greet(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"hello " + await reader.read())  # until the other side has ended
        writer.close()

    async def permitted(host: str, port: int, refused: Sequence[str], by_proxy: bool) -> str | None:
        if host == "example.org":
            return "127.0.0.1"
        return None

    monkeypatch.setattr(web_proxy, "permitted_address", permitted)
    talk = """
import os, socket, sys
from urllib.parse import urlsplit
def talk(url, first):
    with socket.create_connection((urlsplit(url).hostname, urlsplit(url).port), 30) as one:
        if first:
            one.sendall(first.encode())
            print(one.recv(99).split(b"\\r")[0].decode())
        one.sendall(b"you"); one.shutdown(socket.SHUT_WR)
        print(one.makefile().read())
talk(os.environ["MODEL"], "")
talk(os.environ["HTTPS_PROXY"], f"CONNECT example.org:{sys.argv[1]} HTTP/1.1\\r\\n\\r\\n")
"""

    async def check() -> None:
        outside = await asyncio.start_server(greet, "127.0.0.1", 0)
        worker = await asyncio.start_unix_server(greet, tmp_path / "model")
        port = outside.sockets[0].getsockname()[1]
        async with outside, worker, await open_sandbox(Limits()) as sandbox:
            ways = Forwarding(sandbox)
            environment = {"MODEL": await ways.to_socket(tmp_path / "model"), **await ways.to_internet(())}
            session = await sandbox.start([sys.executable, "-c", talk, str(port)], environment)
            lines = [line async for line in session.lines()]
            assert lines == [b"hello you", b"HTTP/1.1 200 Connected", b"hello you"], session.errors()
            await ways.close()

    asyncio.run(check())


@pytest.mark.parametrize(
    ("address", "expected"),
    [
        ("93.184.215.14", True),
        ("2606:2800:21f:cb07:6820:80da:af6b:8b2c", True),
        ("10.0.0.1", False),
        ("169.254.169.254", False),
        ("100.64.0.1", False),
        ("224.0.0.1", False),
        ("fd00::1", False),
        ("::ffff:10.0.0.1", False),
        ("64:ff9b::10.0.0.1", False),
        ("2002:a00:1::1", False),
    ],
)
def test_only_the_internet_is_public(address: str, expected: bool) -> None:
    assert is_public(ipaddress.ip_address(address)) is expected


def test_the_fleets_own_hosts_are_refused_also_if_they_are_public() -> None:
    broker, other, private = map(ipaddress.ip_address, ("93.184.215.14", "93.184.215.15", "10.0.0.1"))
    assert choose_address([private, broker], ()) == str(broker)
    assert choose_address([private, broker], [broker]) is None
    assert choose_address([broker, other], [broker]) == str(other)
