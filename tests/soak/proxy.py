"""Forwards TCP connections: the network between a fleet and a service.

    python -m tests.soak.proxy PORT TARGET_PORT

If it is stopped the network hangs, if it is killed connections are dropped and then refused.
"""

import asyncio
import sys
from collections.abc import Callable
from contextlib import closing, suppress

CHUNK = 2**16


async def _copy(
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
    delay: Callable[[], float],
    rewrite: Callable[[bytes], bytes] = bytes,
) -> None:
    with closing(writer), suppress(OSError):
        while data := await reader.read(CHUNK):
            await asyncio.sleep(delay())
            writer.write(rewrite(data))
            await writer.drain()


async def forward(
    port: int,
    target: int | Callable[[], int],
    delay: Callable[[], float] = lambda: 0.0,
    rewrite: Callable[[bytes], bytes] = bytes,
) -> None:
    """Serve until cancelled. `target` may give the port for each new connection, as DNS does with addresses.
    `delay` gives the seconds that a packet takes now. `rewrite` may change what a client sends."""

    async def connected(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            far_port = target if isinstance(target, int) else target()
            far_reader, far_writer = await asyncio.open_connection("127.0.0.1", far_port)
        except OSError:
            writer.close()
            return
        await asyncio.gather(_copy(reader, far_writer, delay, rewrite), _copy(far_reader, writer, delay))

    server = await asyncio.start_server(connected, "127.0.0.1", port)
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(forward(int(sys.argv[1]), int(sys.argv[2])))
