"""Makes sockets in the network of a sandbox, and sends them to the worker: `socket_maker SOCKET USER NET`.

A process with threads can't enter a user namespace, so the worker can't make them itself. Each byte from the
worker is an address family. The sandbox's programs have their own process ids, and can't reach this process.
"""

import _socket
import os

from .places import call, libc, send_descriptors


def main(argv: list[str]) -> None:
    worker, *spaces = map(int, argv[1:])
    for space in spaces:
        call("setns", libc.setns(space, 0))
    while family := os.read(worker, 1):
        made = _socket.socket(family[0])
        send_descriptors(os.dup(worker), [made.fileno()])
        made.close()
