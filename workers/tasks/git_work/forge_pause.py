"""Pauses jobs with a pull request while a forge's rate limit is used up. That costs time, and no round."""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from codeconvoy.schemas.errors import Paused, Unavailable
from codeconvoy.workers.git.forge.api import SERVICE


def rate_limit_seconds(error: Exception) -> float:
    """Return the wait that a forge has asked for; 0 if the error has another cause."""
    if isinstance(error, Unavailable) and error.service == SERVICE:
        return error.retry_within or 0
    return 0


class ForgePause:
    """One git worker's wait. It sends no request until that has ended."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._until = 0.0
        self._reason = ""

    @contextmanager
    def obeying(self) -> Iterator[None]:
        """Raise `Paused` instead of running the block during a rate limit, or if the block reaches one."""
        if self._clock() < self._until:
            raise self._pause()
        try:
            yield
        except Unavailable as error:
            if not (seconds := rate_limit_seconds(error)):
                raise
            self._until = self._clock() + seconds
            self._reason = error.reason
            raise self._pause() from error

    def _pause(self) -> Paused:
        return Paused(SERVICE, self._reason, "The job goes on when that limit has ended")
