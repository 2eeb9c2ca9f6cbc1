"""Retries model calls, for model roles and for the proxy.

A retry waits as long as the server's Retry-After asks. Otherwise pauses grow, with full jitter (M. Brooker,
Exponential Backoff And Jitter, 2015). The SDKs' own retries are off.
"""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from itertools import takewhile
from typing import override

from tenacity import (
    AsyncRetrying,
    RetryCallState,
    retry_if_exception,
    stop_after_attempt,
    stop_before_delay,
    wait_random_exponential,
)

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.llm.provider import (
    Call,
    CallFailed,
    Failure,
    ModelUnavailable,
    Provider,
    ProviderWrapper,
    Reply,
)
from codeconvoy.workers.machine.relocation import current_relocation
from codeconvoy.workers.waiting.backoff import Pauses

ATTEMPTS = 3
"""The most HTTP requests of one logical call."""
LONGEST_PAUSE = 30.0
"""The longest pause before a retry, in seconds, for which a call keeps its slot."""
_PAUSES = (0.5, 10.0)
_BUDGET_PAUSES = (0.05, 0.5)
"""The first and the longest pause for a budget, in seconds. It has room as soon as another call ends."""


def retrying(
    should_retry: Callable[[CallFailed | Unavailable], bool],
    pauses: Pauses,
    seconds: float,
    attempts: int = 0,
) -> AsyncRetrying:
    """Return tenacity's retry loop for a model call. Only transient failures are passed to `should_retry`.

    The loop ends after `attempts` if that is set, and otherwise if its next pause would outlast `seconds`.
    """

    def is_retried(error: BaseException) -> bool:
        if isinstance(error, Unavailable) or (isinstance(error, CallFailed) and error.retryable):
            return should_retry(error)
        return False

    def pause(state: RetryCallState) -> float:
        error = state.outcome.exception() if state.outcome else None
        asked = error.retry_after if isinstance(error, CallFailed | Unavailable) else None
        if asked is not None and (asked or attempts):  # unlimited attempts without a pause would spin
            return asked
        is_budget = isinstance(error, Unavailable) and error.service == "budget"
        pause_range = _BUDGET_PAUSES if is_budget else pauses
        return wait_random_exponential(*pause_range)(state)

    stop = stop_after_attempt(attempts) if attempts else stop_before_delay(seconds)
    return AsyncRetrying(asyncio.sleep, stop, pause, retry_if_exception(is_retried), reraise=True)


class RetryingProvider(ProviderWrapper):
    def __init__(self, provider: Provider, attempts: int = ATTEMPTS) -> None:
        super().__init__(provider)
        self._attempts = attempts

    @override
    async def call(self, request: Call) -> Reply:
        """Call with retries. The deadline covers all attempts and the pauses between them.

        Raises:
            ModelUnavailable: a rate limit or the circuit breaker refuses calls now, so the task waits.
            CallFailed: the last attempt's failure, with how often it came in a row.
        """
        failures: list[CallFailed] = []
        try:
            return await self._tried(request, failures)
        except ModelUnavailable as unavailable:
            # These attempts may have opened the breaker. After a wait, a probe would open it again.
            if failures and failures[-1].is_unreachable and current_relocation().is_possible:
                raise failures[-1] from unavailable
            raise
        except CallFailed as failed:
            reasons = [failure.reason for failure in failures]
            if (times := len(list(takewhile(failed.reason.__eq__, reversed(reasons))))) > 1:
                failed.append(f", {times} times")
            if failed.failure is Failure.RATE_LIMITED and failed.retryable:
                remedy = "Wait, or lower the role's requests_per_minute or tokens_per_minute"
                limited = ModelUnavailable(failed.server, failed.cause, remedy)
                limited.retry_after = failed.retry_after
                raise limited from failed
            raise

    async def _tried(self, request: Call, failures: list[CallFailed]) -> Reply:
        clock = asyncio.get_running_loop().time
        ends = clock() + request.deadline_seconds

        def should_retry(error: CallFailed | Unavailable) -> bool:
            if isinstance(error, Unavailable):  # the task waits instead, and frees its slot
                return False
            pause = error.retry_after or 0.0
            return pause <= LONGEST_PAUSE and clock() + pause < ends

        async for attempt in retrying(should_retry, _PAUSES, request.deadline_seconds, self._attempts):
            with attempt:
                left = ends - clock()
                try:
                    if left <= 0:
                        raise CallFailed(Failure.TIMEOUT, "no reply within the deadline", server=self.name)
                    return await self._provider.call(replace(request, deadline_seconds=left))
                except CallFailed as failed:
                    failures.append(failed)
                    raise
        raise AssertionError("it returns or raises")
