"""Runs work within a deadline, and cancels it once it is no longer wanted."""

import asyncio
import logging
import threading
from collections.abc import Awaitable, Callable, Coroutine
from contextvars import ContextVar, copy_context
from dataclasses import dataclass
from typing import Any

from tenacity import AsyncRetrying, retry_if_exception_type, retry_if_not_exception_type, wait_exponential

from codeconvoy.schemas.errors import AgentError, CacheEmptied, Unavailable
from codeconvoy.workers.waiting.backoff import sleep_unless, until_tick
from codeconvoy.workers.waiting.cancellation import CANCELLED

LOOK_SECONDS = 1.0
"""The interval between two calls of `is_wanted`, unless the hint is set sooner."""


logger = logging.getLogger(__name__)


@dataclass(slots=True)
class _Reprieve:
    until: float = 0.0


_reprieve = ContextVar[_Reprieve]("reprieve")


def defer_deadline(seconds: float) -> None:
    """Keep the enclosing `run_while` from cancelling the calling work at its deadline for the next `seconds`.

    Work that has finished in time uses this to store and return its outcome.
    """
    _reprieve.get(_Reprieve()).until = asyncio.get_running_loop().time() + seconds


async def run_while[T](
    is_wanted: Callable[[], Awaitable[bool]],
    work: Coroutine[Any, Any, T],
    seconds: float,
    hint: asyncio.Event | None = None,
    is_paused: Callable[[], Awaitable[bool]] | None = None,
) -> T | None:
    """Run work for at most `seconds`; cancel it and return None once `is_wanted` returns False.

    `is_wanted` is polled, and also called when `hint` is set. Time does not count while Redis is unavailable
    or `is_paused` returns True. The work has ended when this returns.

    Raises:
        AgentError: it was not done in time.
        Unavailable: it ran into a time limit of its own, of which an outage had taken a part.
    """
    hint = hint or asyncio.Event()
    clock = asyncio.get_running_loop().time
    deadline = clock() + seconds
    reprieve = _Reprieve()
    context = copy_context()
    context.run(_reprieve.set, reprieve)
    cancelled = threading.Event()
    context.run(CANCELLED.set, cancelled)
    running = asyncio.create_task(work, context=context)
    outage = 0.0
    running.add_done_callback(lambda _: hint.set())
    try:
        while True:
            began = clock()
            left = max(deadline + outage, reprieve.until) - began
            if left <= 0:
                break
            await sleep_unless(hint, min(left, until_tick(began, LOOK_SECONDS)))
            hint.clear()
            if running.done():
                if outage and clock() >= deadline and _has_failed(running):
                    raise Unavailable("fleet", "an outage has used up the task's time", "It is retried")
                return running.result()
            try:
                if not await is_wanted():
                    return None
                is_outage = is_paused is not None and await is_paused()
            except Unavailable:  # work that may have cost a model call is not thrown away for that
                is_outage = True
            if is_outage:
                outage += clock() - began
        raise AgentError(f"not done within {seconds:.0f} s", retryable=True)
    finally:
        if not running.done():
            running.cancel()
            await asyncio.wait({running})
            cancelled.set()  # only now, since the work may need a merge to store its draft


def _has_failed(work: asyncio.Future[Any]) -> bool:
    return not work.cancelled() and isinstance(work.exception(), AgentError)


async def retry_while_unavailable[T](
    work: Callable[[], Awaitable[T]], pauses: tuple[float, float], what: str
) -> T:
    """Retry work while a service is unavailable, and log it as `what`. The caller sets the deadline."""

    async def attempt() -> T:  # tenacity does not await the result of a lambda
        return await work()

    return await AsyncRetrying(
        retry=retry_if_exception_type(Unavailable) & retry_if_not_exception_type(CacheEmptied),
        wait=wait_exponential(*pauses),
        before_sleep=lambda state: logger.warning(
            "retrying %s in %.1f s: %s",
            what,
            state.upcoming_sleep,
            state.outcome and state.outcome.exception(),
        ),
    )(attempt)
