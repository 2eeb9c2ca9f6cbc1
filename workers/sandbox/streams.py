"""Copies bytes between two connections."""

import asyncio

_CHUNK = 64 * 1024

type Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]


async def join(client: Streams, server: Streams) -> None:
    """Copy in both directions until both have ended, then close the connection to the server."""
    try:
        async with asyncio.TaskGroup() as directions:
            directions.create_task(copy_stream(client[0], server[1]))
            directions.create_task(copy_stream(server[0], client[1]))
    except* OSError:  # one side has gone: the other one is closed
        pass
    finally:
        server[1].close()


async def copy_stream(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Copy in one direction, the end of the stream included."""
    while chunk := await reader.read(_CHUNK):
        writer.write(chunk)
        await writer.drain()
    if writer.can_write_eof():
        writer.write_eof()
    else:  # TLS
        writer.close()
