"""Lets async code use a blocking context manager, such as one that starts a fleet, through a thread."""

import asyncio
import threading
from collections.abc import AsyncIterator
from concurrent.futures import Future
from contextlib import AbstractContextManager, asynccontextmanager

from codeconvoy.orchestrator.hosting.local.pinned_jars import SHOWS_DOWNLOADS


@asynccontextmanager
async def in_thread[T](context: AbstractContextManager[T]) -> AsyncIterator[T]:
    """Enter and leave a blocking context in a thread. A caller that is cancelled does not wait for either."""
    entered = Future[T]()
    is_done = threading.Event()
    entered.set_running_or_notify_cancel()  # so that it can't be cancelled

    def hold() -> None:
        SHOWS_DOWNLOADS.set(False)
        try:
            with context as value:
                entered.set_result(value)
                is_done.wait()
        except Exception as error:
            if entered.done():
                raise
            entered.set_exception(error)

    threading.Thread(target=hold, daemon=True).start()
    try:
        yield await asyncio.wrap_future(entered)
    finally:
        is_done.set()
