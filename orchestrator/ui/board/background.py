"""Serves the board in a background thread of a fleet's process.

The thread only waits on the socket until the first browser connects, and starts the HTTP server then.
"""

import asyncio
import select
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import copy_context

from codeconvoy.orchestrator.ui.board.listening import BoardOptions
lazy from codeconvoy.orchestrator.ui.board.server import serve

STOP_SECONDS = 15.0


@contextmanager
def in_background(options: BoardOptions) -> Iterator[None]:
    ours, theirs = socket.socketpair()
    thread = threading.Thread(
        target=copy_context().run, args=(_serve_on_demand, options, theirs), name="board", daemon=True
    )
    thread.start()
    try:
        yield
    finally:
        ours.close()
        thread.join(STOP_SECONDS)


def _serve_on_demand(options: BoardOptions, owner: socket.socket) -> None:
    """Wait for the first connection, and then serve until the other end of `owner` is closed."""

    async def run() -> None:
        loop = asyncio.get_running_loop()
        stop = asyncio.Event()

        def end() -> None:
            loop.remove_reader(owner)
            stop.set()

        loop.add_reader(owner, end)
        await serve(options, stop)

    with owner:
        if owner not in select.select([options.listener, owner], [], [])[0]:
            asyncio.run(run())
