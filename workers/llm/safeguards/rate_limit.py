"""Limits the requests and tokens per minute that the fleet sends to a model.

This is the generic cell rate algorithm (ITU-T I.371): the shared state holds the time at which the next
request is due. Each call reserves its own place, so workers are served in order and don't all start when a
window opens. The rate adapts (additive increase, multiplicative decrease): if most recent requests got a 429,
it is halved and the queue waits as long as the server asked. Each success raises it a little, up to the
configured rate. A 429 among successes delays only its own call.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import override

import msgspec

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.llm.provider import (
    Call,
    CallFailed,
    Failure,
    ModelUnavailable,
    Provider,
    Reply,
    input_tokens,
)
from codeconvoy.workers.llm.safeguards.recent_requests import RecentRequests
from codeconvoy.workers.llm.safeguards.shared_state import AtomicMap, StatefulProvider
from codeconvoy.workers.source_code.tokens import estimate as estimate_tokens

DECREASE = 0.5
INCREASE = 0.02
"""The fraction of the configured rate that each success restores."""
LEAST_SHARE = 0.02
"""The fraction of the configured rate below which the rate never falls."""
BURST_SECONDS = 2.0
"""The burst that may be sent after a pause, in seconds of the rate."""
COOL_SECONDS = 1.0
"""Pause after a 429 that gives no time to wait."""
LONGEST_WAIT = 30.0
"""The most seconds that a call waits in line. For a longer wait, its task gives up its slot."""
_COUNTS_NEW_TOKENS = "anthropic"
"""The provider whose rate limits count neither cache reads nor unused output allowance."""


@dataclass(frozen=True, slots=True)
class Rates:
    """The rate limits of a model; 0 means no limit."""

    requests_per_minute: float = 0.0
    tokens_per_minute: float = 0.0


class LineState(msgspec.Struct, frozen=True, array_like=True):
    """The shared state of a model's rate limit: when the next call is due, and how far 429s have slowed it.

    Times are in seconds on Redis' clock.
    """

    requests_due: float = 0.0
    tokens_due: float = 0.0
    share: float = 1.0
    """The fraction of the configured rates that is left after 429 responses."""
    halved_at: float = 0.0
    closed_until: float = 0.0
    """The end of the pause that the server has asked for."""
    recent: RecentRequests = RecentRequests()
    """The counts of recent requests, in which only status 429 is a failure."""


def take_place(
    state: LineState | None, now: float, rates: Rates, tokens: int, max_wait: float = LONGEST_WAIT
) -> tuple[LineState, float]:
    """Reserve the next start time that a model's rate limit allows. Return the new state, and the wait.

    If the wait, in seconds, is longer than `max_wait`, nothing is reserved.
    """
    state = state or LineState()
    start = max(now, state.closed_until)
    requests_due = state.requests_due
    wait = start - now
    if rates.requests_per_minute:
        requests_due, due = _next(requests_due, start, 60.0 / (rates.requests_per_minute * state.share))
        wait = max(wait, due - now)
    tokens_due = state.tokens_due
    if rates.tokens_per_minute:
        seconds_per_token = 60.0 / (rates.tokens_per_minute * state.share)
        tokens_due, due = _next(tokens_due, start, seconds_per_token * tokens)
        wait = max(wait, due - now)
    if wait > max_wait:
        return state, wait
    closed = state.closed_until
    if closed > now:
        # Calls that wait for the same moment start one after the other.
        closed += 1.0 / 20
    recent = state.recent.plus(now, sent=1)
    return msgspec.structs.replace(
        state, requests_due=requests_due, tokens_due=tokens_due, closed_until=closed, recent=recent
    ), max(0.0, wait)


def _next(due: float, now: float, cost: float) -> tuple[float, float]:
    """Return when the next request is due, and when this one is. A short burst does not wait."""
    mine = max(due, now - BURST_SECONDS)
    return mine + cost, max(now, mine)


def adapt_rate(
    state: LineState | None, now: float, *, limited: bool, retry_after: float | None
) -> tuple[LineState, None]:
    state = state or LineState()
    if not limited:
        return msgspec.structs.replace(state, share=min(1.0, state.share + INCREASE)), None
    state = msgspec.structs.replace(state, recent=state.recent.plus(now, failed=1))
    if not state.recent.have_mostly_failed:
        return state, None
    share = state.share
    if now - state.halved_at > COOL_SECONDS:  # calls that were in flight together count once
        share = max(LEAST_SHARE, share * DECREASE)
    rest = COOL_SECONDS if retry_after is None else retry_after
    return msgspec.structs.replace(
        state, share=share, halved_at=now, closed_until=max(state.closed_until, now + rest)
    ), None


def settled(state: LineState | None, rates: Rates, reserved: int, used: int) -> LineState:
    """Return the rate limit's state after correcting a call's `reserved` tokens to those it really `used`."""
    state = state or LineState()
    back = 60.0 / (rates.tokens_per_minute * state.share) * (reserved - used)
    return msgspec.structs.replace(state, tokens_due=state.tokens_due - back)


def left_line(state: LineState | None, rates: Rates, reserved: int) -> LineState:
    """Return the rate limit's state after giving back the reservation of a call that was never sent."""
    state = state or LineState()
    unsent = msgspec.structs.replace(state.recent, sent=max(0.0, state.recent.sent - 1))
    state = msgspec.structs.replace(state, recent=unsent)
    if rates.requests_per_minute:
        back = 60.0 / (rates.requests_per_minute * state.share)
        state = msgspec.structs.replace(state, requests_due=state.requests_due - back)
    if rates.tokens_per_minute:
        return settled(state, rates, reserved, 0)
    return state


class LineTooLong(ModelUnavailable):
    """No call was made, because the wait for the model's rate limit is too long.

    The task gives up its slot and waits, without using up an attempt.
    """

    def __init__(self, name: str, seconds: float) -> None:
        remedy = "Wait, or raise the role's requests_per_minute or tokens_per_minute"
        super().__init__(name, f"its rate allows the next call in {seconds:.0f} s", remedy)


class LimitedProvider(StatefulProvider[LineState]):
    """A provider that delays calls to keep the fleet within a model's requests and tokens per minute."""

    def __init__(
        self,
        provider: Provider,
        name: str,
        states: AtomicMap[LineState],
        rates: Rates,
        waited: Callable[[float], None],
    ) -> None:
        """`waited` receives the seconds of each wait."""
        super().__init__(provider, name, states)
        self._rates = rates
        self._waited = waited

    @override
    async def call(self, request: Call) -> Reply:
        """Wait until the model's rate limit allows the call, make it, and adapt the rate to its outcome.

        Raises:
            LineTooLong: no call was made.
            Unavailable: no call was made, and the place in line is given back.
            CallFailed: the call failed.
        """
        reserved = estimate(request, self.name)
        max_wait = min(LONGEST_WAIT, request.deadline_seconds)
        wait = await self._change(take_place, self._rates, reserved, max_wait)
        if wait > max_wait:
            raise LineTooLong(self._key, wait)
        self._waited(wait)
        await asyncio.sleep(wait)
        rest = replace(request, deadline_seconds=request.deadline_seconds - wait)
        try:
            reply = await self._provider.call(rest)
        except Unavailable:
            await self._change(lambda state, now: (left_line(state, self._rates, reserved), None))
            raise
        except CallFailed as failed:
            limited = failed.failure is Failure.RATE_LIMITED
            await self._change(adapt_rate, limited=limited, retry_after=failed.retry_after)
            raise
        await self._change(adapt_rate, limited=False, retry_after=None)
        usage = reply.usage
        uncounted = usage.tokens_cached if self.name == _COUNTS_NEW_TOKENS else 0
        await self._settle(reserved, usage.tokens_in - uncounted + usage.tokens_out)
        return reply

    async def _settle(self, reserved: int, used: int) -> None:
        if self._rates.tokens_per_minute:
            await self._change(lambda state, now: (settled(state, self._rates, reserved, used), None))


def estimate(request: Call, provider: str = "") -> int:
    """Return about how many tokens a provider counts against its rate when a call begins."""
    if provider == _COUNTS_NEW_TOKENS:  # of a forwarded request, these texts are only what is new
        return estimate_tokens(request.system, *(message.content for message in request.messages))
    return input_tokens(request) + request.sent_limit
