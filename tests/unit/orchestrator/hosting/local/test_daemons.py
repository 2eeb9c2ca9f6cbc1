"""The ports that daemons are given, and the error of one that does not start."""

import errno
import socket
import sys

import pytest

from codeconvoy.orchestrator.hosting.local.daemons import Daemon, free_ports
from codeconvoy.schemas.errors import Unavailable


def test_a_port_is_given_to_nobody_else_before_its_server_binds_it():
    ports = free_ports(50)
    assert len(set(ports)) == 50
    for _ in range(5_000):  # of about 7,000 ports that Linux prefers for this
        with socket.create_server(("127.0.0.1", 0)) as other:
            assert other.getsockname()[1] not in ports
    with socket.create_server(("127.0.0.1", ports[0])) as server:
        socket.create_connection(server.getsockname()).close()


def test_a_loopback_that_is_down_is_named(monkeypatch):
    def connect(*_):  # as in a new network namespace, where bind still succeeds
        raise OSError(errno.ENETUNREACH, "Network is unreachable")

    monkeypatch.setattr(socket, "create_connection", connect)
    with pytest.raises(Unavailable, match=r"127\.0\.0\.1.*Network is unreachable.*loopback"):
        free_ports(1)


def test_a_failed_start_has_its_cause_and_its_log_in_the_first_lines(tmp_path):
    trace = "ERROR Fatal\nCaused by: java.net.BindException: Address already in use\n\tat Net.bind0"
    daemon = Daemon("Broker", (sys.executable, "-c", f"raise SystemExit({trace!r})"), tmp_path / "b.log")
    with pytest.raises(Unavailable) as failed:
        daemon.start(lambda: False)
    assert failed.value.reason == "it ended with status 1: java.net.BindException: Address already in use"
    assert failed.value.remedy.splitlines()[0] == f"See {daemon.log}"
    assert failed.value.remedy.endswith(trace)
