"""Helpers for asyncio's cancellation: let a write finish first, and stop a computation in a thread."""

import asyncio
import threading
from collections.abc import Coroutine, Iterable
from contextvars import ContextVar
from typing import Any

CANCELLED = ContextVar[threading.Event]("cancelled")
"""Is set once the work was cancelled. asyncio can't stop the work's threads, but they inherit this."""


def raise_if_cancelled() -> None:
    """Raise `CancelledError` in a thread if the asyncio work that has started the thread was cancelled."""
    if (cancelled := CANCELLED.get(None)) and cancelled.is_set():
        raise asyncio.CancelledError


async def run_to_end(work: Coroutine[Any, Any, None], seconds: float) -> None:
    """Await `work`. If the caller is cancelled, give `work` up to `seconds` to finish before passing that on.

    This is for writes: a record may be on its way to Kafka, and the task's next worker must find it there.
    """
    running = asyncio.ensure_future(work)
    try:
        await asyncio.shield(running)
    except asyncio.CancelledError:
        await asyncio.wait({running}, timeout=seconds)
        if not running.cancel():
            running.exception()  # nobody else will ask for it
        raise


async def run_together[T](coroutines: Iterable[Coroutine[Any, Any, T]]) -> list[T]:
    """Run coroutines concurrently, and return their results in order.

    If one fails, the others are cancelled and awaited; `asyncio.gather` would leave them running. The first
    error is raised without an `ExceptionGroup`, so that a caller's `except` clause matches it.
    """
    try:
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(coroutine) for coroutine in coroutines]
    except BaseExceptionGroup as errors:
        first = errors.exceptions[0]
    else:
        return [task.result() for task in tasks]
    raise first  # inside the `except` clause, the group would replace the error's own context
