"""Lets a write finish although its task is cancelled."""

import asyncio
from collections.abc import Coroutine
from typing import Any


async def run_to_end(work: Coroutine[Any, Any, None], seconds: float) -> None:
    """Wait for a write that must not be cut off. If this is cancelled, the write gets `seconds` to finish.

    Its record may be on its way to the log, and whoever comes next must find it there.
    """
    running = asyncio.ensure_future(work)
    try:
        await asyncio.shield(running)
    except asyncio.CancelledError:
        await asyncio.wait({running}, timeout=seconds)
        if not running.cancel():
            running.exception()  # nobody else will ask for it
        raise
