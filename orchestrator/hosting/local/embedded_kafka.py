"""A process that hosts a mock Kafka: it prints the address, and ends when its standard input closes.

`python -m codeconvoy.orchestrator.hosting.local.embedded_kafka` starts librdkafka's mock cluster, which is
part of the confluent-kafka wheel, prints `127.0.0.1:PORT` and lives until its standard input closes (its
parent's end closes it too) or SIGTERM. It keeps everything in memory, see `KafkaBus(embedded=True)` for what
it lacks.

The mock can't ask for a password, and always listens on a TCP port of its own choice, to which it also sends
its clients. So this process takes that port over, and passes on only the connections of its own user.
"""

import asyncio
import os
import signal
import socket
import sys
from contextlib import closing, suppress
from functools import partial
from tempfile import TemporaryDirectory

import psutil
from confluent_kafka import Producer

from codeconvoy.orchestrator.hosting.processes.stop_signals import call_at_end_of_input
from codeconvoy.workers.machine.own_connections import is_own_connection
from codeconvoy.workers.sandbox.streams import join

_READY_SECONDS = 10.0


def _take_over(port: int, path: str) -> socket.socket:
    """Return the mock's listening socket. Under the same descriptor, the mock gets a Unix one at `path`."""
    [descriptor] = _find_descriptors(port, psutil.CONN_LISTEN)
    listener = socket.socket(fileno=os.dup(descriptor))
    with socket.socket(socket.AF_UNIX) as private:
        private.bind(path)
        private.listen(socket.SOMAXCONN)
        os.dup2(private.fileno(), descriptor)
    for accepted in _find_descriptors(port, psutil.CONN_ESTABLISHED):  # nobody has checked their users
        with suppress(OSError), socket.socket(fileno=os.dup(accepted)) as connection:
            connection.shutdown(socket.SHUT_RDWR)
    return listener


def _find_descriptors(port: int, status: str) -> list[int]:
    sockets = psutil.Process().net_connections("tcp")
    return [one.fd for one in sockets if one.laddr.port == port and one.status == status]


async def _pass_on(path: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with closing(writer):
        if is_own_connection(writer.get_extra_info("socket")):
            await join((reader, writer), await asyncio.open_unix_connection(path))


async def _serve(path: str) -> None:
    stop = asyncio.Event()
    loop = asyncio.get_running_loop()
    loop.add_signal_handler(signal.SIGTERM, stop.set)
    call_at_end_of_input(loop, stop.set)
    # The client that sets test.mock.num.brokers owns the cluster: it must be kept as long as that.
    owner = Producer({"test.mock.num.brokers": 1, "log_level": 2})
    [broker] = owner.list_topics(timeout=_READY_SECONDS).brokers.values()
    listener = _take_over(broker.port, path)
    with closing(await asyncio.start_server(partial(_pass_on, path), sock=listener)):
        sys.stdout.write(f"{broker.host}:{broker.port}\n")
        sys.stdout.flush()
        await stop.wait()


def main() -> None:
    with TemporaryDirectory(prefix="convoy-mock-") as folder:  # only this user can enter it
        asyncio.run(_serve(f"{folder}/socket"))


if __name__ == "__main__":
    main()
