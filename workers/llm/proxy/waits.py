"""Retries the requests of one agent while no call can be made, and keeps the cause for its user to see."""

import asyncio
import time
from collections.abc import Awaitable, Callable

from tenacity import (
    AsyncRetrying,
    RetryCallState,
    retry_if_exception,
    stop_after_delay,
    wait_random_exponential,
)

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.llm.provider import Call, CallFailed, ModelUnavailable, Provider, Reply
from codeconvoy.workers.llm.proxy.receiver import HttpReceiver
from codeconvoy.workers.llm.safeguards.rate_limit import LineTooLong

WAIT_SECONDS = 240.0
"""For which a request waits until a call can be made. After that its agent asks again."""
SILENT_SECONDS = 30.0
"""After which a silent server is named as the cause of a wait."""
_PAUSES = wait_random_exponential(multiplier=0.2, max=5.0)
_SHORT_PAUSES = wait_random_exponential(multiplier=0.05, max=0.5)
"""For a budget, which is free again as soon as another call ends."""

Report = Callable[[str], Awaitable[None]]


class Waits:
    """The requests of one agent that have no whole reply yet."""

    def __init__(self, server: str, seconds: float) -> None:
        """`seconds` is how long a request is retried."""
        self._server, self._seconds = server, seconds
        self._receivers: set[HttpReceiver] = set()
        self._last: CallFailed | Unavailable | None = None
        """Kept until a reply comes: between two requests the agent waits for the same cause."""

    @property
    def cause(self) -> str:
        """Why the agent waits; empty if it does not."""
        if self._last is not None and not any(one.has_begun for one in self._receivers):
            last = self._last
            return last.reason if isinstance(last, CallFailed) else f"{last.service}: {last.reason}"
        silent = min((time.monotonic() - one.silent_since for one in self._receivers), default=0.0)
        return f"{self._server} has sent nothing for {silent:.0f} s" if silent > SILENT_SECONDS else ""

    async def call(self, provider: Provider, call: Call, receiver: HttpReceiver) -> Reply:
        """Make a call, again and again until one succeeds or the agent has got a part of the reply."""

        def should_retry(error: BaseException) -> bool:
            if not (isinstance(error, Unavailable) or (isinstance(error, CallFailed) and error.retryable)):
                return False
            if receiver.is_gone() and isinstance(error, Unavailable):
                return False
            # A long line is only the effect of a rate limit: the server's own words explain more.
            if not (isinstance(error, LineTooLong) and type(self._last) is ModelUnavailable):
                self._last = error
            return not (receiver.has_begun or receiver.is_gone())

        retrying = AsyncRetrying(
            sleep=asyncio.sleep,
            stop=stop_after_delay(self._seconds),
            wait=self._pause,
            retry=retry_if_exception(should_retry),
            reraise=True,
        )
        self._receivers.add(receiver)
        try:
            reply: Reply = await retrying(provider.call, call)
        finally:
            self._receivers.discard(receiver)
        self._last = None
        return reply

    def _pause(self, state: RetryCallState) -> float:
        error = state.outcome.exception() if state.outcome else None
        if isinstance(error, CallFailed) and error.retry_after:
            return min(error.retry_after, max(0.0, self._seconds - (state.seconds_since_start or 0.0)))
        is_budget = isinstance(error, Unavailable) and error.service == "budget"
        return _SHORT_PAUSES(state) if is_budget else _PAUSES(state)
