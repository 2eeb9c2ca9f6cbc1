"""Reads from the forge whether the pull requests of a group are still open."""

import asyncio
import time
from collections.abc import Callable, Iterable, Mapping

from cachetools import LRUCache

from codeconvoy.schemas.errors import ConvoyError, Unavailable
from codeconvoy.schemas.job.scheduling.group import MemberPull
from codeconvoy.schemas.pull_records import PullRequestState
from codeconvoy.workers.git.forge.api import MAX_WAIT_SECONDS, SERVICE
from codeconvoy.workers.git.forge.connect import open_forge, require_host

FRESH_SECONDS = 30.0
SECONDS_PER_PULL = 4.0
"""The seconds between two refreshes, per pull request. A reader thus makes at most 900 requests an hour."""
REQUEST_SECONDS = 30.0
"""The wait for one answer. It is long because, after a timeout, no state is read for `MAX_WAIT_SECONDS`."""
MAX_KNOWN = 10_000


class PullStates:
    """One process's knowledge of pull requests. Requests are serial, as GitHub asks of its clients."""

    def __init__(self, environment: Mapping[str, str], clock: Callable[[], float] = time.monotonic) -> None:
        self._environment = environment
        self._clock = clock
        self._due = LRUCache[str, float](MAX_KNOWN)
        self._paused_until = 0.0
        self.known = LRUCache[str, PullRequestState](MAX_KNOWN)
        """The states by URL."""
        self._problems = LRUCache[str, str](MAX_KNOWN)

    @property
    def problem(self) -> str:
        """The newest reason why a state could not be read; empty once all those states were read."""
        return next(reversed(list(self._problems.values())), "")

    @property
    def ended(self) -> set[str]:
        return {url for url, state in self.known.items() if state is not PullRequestState.OPEN}

    async def refresh(self, pulls: Iterable[MemberPull]) -> None:
        """Read the states that may be outdated. One that can't be read stays as it was."""
        unmerged = [pull for pull in pulls if self.known.get(pull.url) is not PullRequestState.MERGED]
        interval = max(FRESH_SECONDS, SECONDS_PER_PULL * len(unmerged))
        for pull in sorted(unmerged, key=lambda pull: self._due.get(pull.url, 0)):
            if self._clock() < max(self._paused_until, self._due.get(pull.url, 0)):
                return
            self._due[pull.url] = self._clock() + interval
            try:
                self.known[pull.url] = await self._read(pull)
                self._problems.pop(pull.url, None)
            except ConvoyError as error:
                self._problems[pull.url] = f"the state of {pull.url} can't be read: {error}"
                if isinstance(error, Unavailable):
                    self._paused_until = self._clock() + max(FRESH_SECONDS, error.retry_within or 0)

    async def _read(self, pull: MemberPull) -> PullRequestState:
        host = await asyncio.to_thread(require_host, pull.repository, self._environment)
        try:
            async with asyncio.timeout(REQUEST_SECONDS), open_forge(host, pull.repository) as forge:
                return (await forge.pull_request(pull.number)).state
        except TimeoutError as error:  # the request may have been waiting for a rate limit
            reason = f"no answer within {REQUEST_SECONDS:.0f} s"
            raise Unavailable(SERVICE, reason, "Try again later", retry_within=MAX_WAIT_SECONDS) from error
