"""Ports without a password serve only the user of their process."""

import asyncio
import os
import socket
import struct

import pytest

from codeconvoy.workers.machine.own_connections import is_own_connection
from codeconvoy.workers.sandbox.forwarding import Forwarding
from codeconvoy.workers.sandbox.limits import Limits
from codeconvoy.workers.sandbox.policy import SandboxPolicy
from codeconvoy.workers.sandbox.sandbox import open_sandbox
from tests.support.processes.colleague import ask, ask_as_colleague


@pytest.fixture
def connection():
    with socket.create_server(("127.0.0.1", 0)) as server:
        client = socket.create_connection(server.getsockname())
        with client, server.accept()[0] as accepted:
            yield client, accepted


def test_a_connection_belongs_to_the_user_of_its_client(connection, monkeypatch):
    client, accepted = connection
    client.shutdown(socket.SHUT_WR)
    assert is_own_connection(accepted)
    other = os.geteuid() + 1
    monkeypatch.setattr(os, "geteuid", lambda: other)
    assert not is_own_connection(accepted)


@pytest.mark.parametrize("resets", [False, True])
def test_a_client_that_has_written_and_left_is_not_taken_for_root(connection, monkeypatch, resets):
    client, accepted = connection
    client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", resets, 0))
    client.close()
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    assert not is_own_connection(accepted)


@pytest.mark.second_user
def test_without_a_sandbox_another_user_does_not_reach_the_model_proxy(tmp_path):
    def greet(reader, writer):
        writer.write(b"hello")
        writer.close()

    async def check():
        proxy = await asyncio.start_unix_server(greet, tmp_path / "model")
        async with proxy, await open_sandbox(Limits(), SandboxPolicy(unsandboxed=True)) as sandbox:
            assert not sandbox.is_isolated
            ways = Forwarding(sandbox)
            port = int((await ways.to_socket(tmp_path / "model")).rpartition(":")[2])
            assert await asyncio.to_thread(ask, port, b"") == b"hello"
            assert await asyncio.to_thread(ask_as_colleague, port, b"") == b""
            await ways.close()

    asyncio.run(check())
