"""Remembers for a while which installs have failed, so that the agents of a job don't try one each."""

import asyncio
from collections.abc import Awaitable, Callable, Hashable
from weakref import WeakValueDictionary

from cachetools import TTLCache

from codeconvoy.schemas.errors import AgentError
from codeconvoy.workers.prepared.prepared import Prepared

REMEMBERED_SECONDS = 600.0
"""How long a failed install is remembered. After this time, an outage may be over."""
_MAX_KEPT = 256


class FailedInstalls:
    """Remembers a worker's failed installs for ten minutes, so that each agent does not repeat them.

    A remembered failure never decides whether a change may land.
    """

    def __init__(self) -> None:
        self._errors: TTLCache[Hashable, AgentError] = TTLCache(_MAX_KEPT, REMEMBERED_SECONDS)
        self._locks = WeakValueDictionary[Hashable, asyncio.Lock]()

    async def attempt(
        self, key: Hashable, install: Callable[[], Awaitable[Prepared | None]]
    ) -> Prepared | None:
        """Run an install, unless one with this key has failed lately.

        Raises:
            AgentError: the failure of this install, or of the earlier one.
        """
        async with self._locks.setdefault(key, asyncio.Lock()):
            if (earlier := self._errors.get(key)) is not None:
                raise earlier.with_traceback(None)
            try:
                return await install()
            except AgentError as error:
                if not error.retryable:
                    self._errors[key] = error
                raise
