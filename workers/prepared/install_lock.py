"""Lets the processes of a machine wait for one run of `prepare`, instead of each making the same result."""

import asyncio
import fcntl
import logging
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager, suppress
from pathlib import Path

from codeconvoy.workers.sandbox.command_log import CommandLog

WAIT_SECONDS = 600.0
"""After this time a waiting process installs by itself, since the lock's holder may be suspended."""
_POLL_SECONDS = 0.1

logger = logging.getLogger(__name__)


@asynccontextmanager
async def install_lock(path: Path, log: CommandLog) -> AsyncIterator[None]:
    """Hold a lock file. It only saves work: the cache stays correct if two processes install at once."""
    with ExitStack() as held:
        if not _may_start(path, held):
            log.note("[waits for another run of prepare on the same files]")
            with suppress(TimeoutError):
                async with asyncio.timeout(WAIT_SECONDS):
                    while not _may_start(path, held):  # noqa: ASYNC110 (another process frees it)
                        await asyncio.sleep(_POLL_SECONDS)
        yield


def _may_start(path: Path, held: ExitStack) -> bool:
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        with ExitStack() as opened:
            fcntl.flock(opened.enter_context(path.open("a")), fcntl.LOCK_EX | fcntl.LOCK_NB)
            opened.callback(path.unlink, missing_ok=True)
            held.enter_context(opened.pop_all())
    except BlockingIOError:
        return False
    except OSError as error:
        logger.warning("running prepare without its lock: %s", error)
    return True
