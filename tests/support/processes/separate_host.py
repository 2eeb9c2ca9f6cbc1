"""Runs `convoy` as on a machine of its own, which has one core and reaches only some of the test's servers.

The process has its own network and mounts, and can write only to its own folder and to a private /tmp. It
needs no root. A socket keeps the network in which it was created, so each side listens on its own loopback,
and hands the listening socket to the other side, which forwards the connections.

This file is also the program that runs inside.
"""

import os
import socket
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from threading import Thread

import psutil

lazy from codeconvoy.orchestrator.__main__ import main

_LOOPBACK = "127.0.0.1"


class SeparateHost:
    """`start` is a `Program` for one member of a `ProcessFleet`."""

    def __init__(self, home: Path, ports: Sequence[int], hidden: Path, core: int) -> None:
        """The host reaches `ports` of the test's loopback. Of the folder `hidden`, it sees only `home`."""
        home.mkdir()
        (home / "roles.toml").touch()
        self.home = home
        self.environment = {
            "HOME": str(home),
            "TMPDIR": "/tmp",
            "CONVOY_CACHE": str(home / "cache"),
            "CONVOY_DATA": str(home / "data"),
            "CONVOY_ROLES": str(home / "roles.toml"),
        }
        self._ports = ports
        self._hidden = hidden
        self._core = core
        self._listeners: list[socket.socket] = []

    def start(self, arguments: Sequence[str], environment: Mapping[str, str], log: Path) -> subprocess.Popen:
        ours, theirs = socket.socketpair()
        with ours, log.open("ab") as out:
            with theirs, socket.create_server((_LOOPBACK, 0)) as status:
                descriptors = (theirs.fileno(), status.fileno())
                numbers = ",".join(map(str, (self._core, *descriptors, *self._ports)))
                self._process = subprocess.Popen(
                    ["bwrap", *self._isolation(), sys.executable, "-P", __file__, numbers, *arguments],
                    env={**environment, **self.environment},
                    stdin=subprocess.PIPE,
                    stdout=out,
                    stderr=out,
                    pass_fds=descriptors,
                    start_new_session=True,
                )
            _, received, _, _ = socket.recv_fds(ours, 1, len(self._ports))
        assert received, f"the host has not started: {log.read_text()}"
        for descriptor in received:
            self._listeners.append(listener := socket.socket(fileno=descriptor))
            Thread(target=_forward, args=(listener,), daemon=True).start()
        return self._process

    def close(self) -> None:
        for listener in self._listeners:
            with listener:
                listener.shutdown(socket.SHUT_RDWR)

    def sees(self, path: Path) -> bool:
        return (self._in_proc() / "root" / path.relative_to("/")).exists()

    def network(self) -> str:
        """Return the name of its network namespace."""
        return os.readlink(self._in_proc() / "ns" / "net")

    def _in_proc(self) -> Path:
        [inside] = psutil.Process(self._process.pid).children()
        return Path("/proc", str(inside.pid))

    def _isolation(self) -> list[str | Path]:
        options: list[str | Path] = ["--unshare-net", "--unshare-uts", "--hostname", self.home.name]
        options += ["--ro-bind", "/", "/", "--dev", "/dev", "--bind", "/proc", "/proc"]
        for folder in ("/tmp", self._hidden):
            options += ["--perms", "1777", "--tmpfs", folder]
        # The clone, its Python and the test's programs may be below /tmp.
        shown = (Path(__file__).parents[3], sys.prefix, sys.base_prefix, *os.get_exec_path())
        for folder in map(os.path.realpath, shown):
            options += ["--ro-bind-try", folder, folder]
        return [*options, "--bind", self.home, self.home, "--chdir", self.home]


def _forward(listener: socket.socket) -> None:
    """Connect each client of the other network to the same port in this one, until the listener is closed."""
    address = listener.getsockname()
    with suppress(OSError):
        while True:
            Thread(target=_connect, args=(listener.accept()[0], address), daemon=True).start()


def _connect(client: socket.socket, address: tuple[str, int]) -> None:
    with client, suppress(OSError), socket.create_connection(address) as server:
        answers = Thread(target=_copy, args=(server, client), daemon=True)
        answers.start()
        _copy(client, server)
        answers.join()


def _copy(source: socket.socket, target: socket.socket) -> None:
    with suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while part := source.recv(65_536):
            target.sendall(part)
    with suppress(OSError):
        target.shutdown(socket.SHUT_WR)


def _run_inside() -> None:
    core, channel, status_descriptor, *ports = map(int, sys.argv.pop(1).split(","))
    os.sched_setaffinity(0, {core})
    with socket.socket(fileno=channel) as outside:
        listeners = [socket.create_server((_LOOPBACK, port)).detach() for port in ports]
        socket.send_fds(outside, [b"!"], listeners)
    for listener in listeners:
        os.close(listener)
    status = socket.socket(fileno=status_descriptor)
    status.set_inheritable(False)
    Thread(target=_forward, args=(status,), daemon=True).start()
    sys.argv += ["--metrics-port", str(status.getsockname()[1])]
    main()


if __name__ == "__main__":
    _run_inside()
