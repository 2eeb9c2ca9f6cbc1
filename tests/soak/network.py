"""The network between the fleet and a service, which can be cut."""

import socket
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from signal import SIGCONT, SIGSTOP

import psutil

from codeconvoy.orchestrator.hosting.local.daemons import Daemon
from tests.soak.schedule import Cut
from tests.support.servers.ports import reserve_port


class Network:
    """A port of its own for a service, served by a process of its own: see `proxy`."""

    def __init__(self, name: str, directory: Path) -> None:
        self._name = name
        self._log = directory / f"network-{name}.log"
        self.port = reserve_port()
        self._proxy: Daemon | None = None

    def connect(self, target: int) -> None:
        """Forward connections to this port."""
        argv = [sys.executable, "-m", "tests.soak.proxy", str(self.port), str(target)]
        self._proxy = Daemon(f"Network of {self._name}", argv, self._log)
        self._proxy.start(self._listens)

    def cut(self, how: Cut, seconds: float) -> None:
        """Let it fail for so long; dropped connections can be made again at once."""
        with self.failing(how):
            if how in (Cut.HANG, Cut.REFUSE):
                time.sleep(seconds)

    @contextmanager
    def failing(self, how: Cut) -> Iterator[None]:
        """Let it fail until the block ends."""
        assert self._proxy is not None
        assert self._proxy.pid is not None
        with ExitStack() as repair:
            if how is Cut.HANG:
                process = psutil.Process(self._proxy.pid)
                process.send_signal(SIGSTOP)
                repair.callback(process.send_signal, SIGCONT)
            else:
                self._proxy.kill()
                repair.callback(self._proxy.start, self._listens)
            yield

    def close(self) -> None:
        """End it."""
        if self._proxy is not None:
            self._proxy.kill()

    def _listens(self) -> bool:
        with closing(socket.socket()) as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0
