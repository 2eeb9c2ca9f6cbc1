"""Lets an idle engine wait long for records, and still stop at once."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager

from codeconvoy.workers.runtime.bus.protocol import Consumer


@contextmanager
def woken_by(stop: asyncio.Event, consumer: Consumer) -> Iterator[None]:
    """End the consumer's poll when the event is set. Cancelling the poll could cut into a rebalance."""

    async def wake() -> None:
        await stop.wait()
        consumer.wakeup()

    waking = asyncio.create_task(wake())
    try:
        yield
    finally:
        waking.cancel()
