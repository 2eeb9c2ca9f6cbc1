"""A server's port stays reserved before its start and between its restarts."""

import errno
import socket
from urllib.parse import urlsplit

import pytest

from codeconvoy.orchestrator.hosting.local.kafka_and_redis import LocalRedis
from codeconvoy.orchestrator.hosting.local.ports import ReservedPort
from codeconvoy.schemas.errors import Unavailable
from tests.support.servers.ports import bound_ports


def test_a_port_is_given_to_nobody_else_while_its_server_is_down():
    ports = [ReservedPort() for _ in range(50)]
    numbers = {port.number for port in ports}
    assert len(numbers) == 50
    for _start in range(2):
        for _ in range(2_500):  # of about 7,000 ports that Linux prefers for this
            with socket.create_server(("127.0.0.1", 0)) as other:
                assert other.getsockname()[1] not in numbers
        for number in numbers:
            with pytest.raises(ConnectionRefusedError):
                socket.create_connection(("127.0.0.1", number))
            with socket.create_server(("127.0.0.1", number)) as server:
                socket.create_connection(server.getsockname()).close()


def test_a_port_is_held_until_it_is_closed_or_dropped():
    closed = ReservedPort()
    dropped = ReservedPort()
    numbers = {closed.number, dropped.number}
    assert numbers <= bound_ports()
    closed.close()
    del dropped
    assert not numbers & bound_ports()


def test_on_macos_the_port_is_left_to_its_server(monkeypatch):
    monkeypatch.setattr("sys.platform", "darwin")
    port = ReservedPort()
    assert port.number not in bound_ports()


def test_a_redis_that_is_down_keeps_its_port(tmp_path):
    redis = LocalRedis("redis-server", tmp_path)
    assert urlsplit(redis.url).port in bound_ports()


def test_a_loopback_that_is_down_is_named(monkeypatch):
    def connect(*_):  # as in a new network namespace, where bind still succeeds
        raise OSError(errno.ENETUNREACH, "Network is unreachable")

    monkeypatch.setattr(socket, "create_connection", connect)
    with pytest.raises(Unavailable, match=r"127\.0\.0\.1.*Network is unreachable.*loopback"):
        ReservedPort()
