"""The circuit breaker of a model, shared by the fleet.

CLOSED: calls go through. If the last `threshold` requests have failed, and at least half of the recent ones,
the breaker is OPEN: no call is made for `open_seconds`. Then it is HALF_OPEN: one call, of the whole fleet,
is let through as a probe; its outcome closes the breaker, or opens it again. An agent's probe has succeeded
once its reply begins. A probe whose process died is given up after the probe's own deadline.
(M. Nygard, Release It!, 2007.)

One worker's broken network can open the breaker, so a task that has moved gets a probe of its own.
"""

import asyncio
from dataclasses import dataclass, replace
from enum import StrEnum
from functools import partial
from typing import override

import msgspec

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.credentials.redact import PATTERN_REDACTOR, Redactor
from codeconvoy.workers.llm.provider import (
    Call,
    CallFailed,
    Failure,
    ModelUnavailable,
    Provider,
    Reply,
)
from codeconvoy.workers.llm.safeguards.recent_requests import RecentRequests
from codeconvoy.workers.llm.safeguards.shared_state import AtomicMap, StatefulProvider
from codeconvoy.workers.machine.relocation import claim_probe

FAILURES = 3
OPEN_SECONDS = 30.0
PROBE_SECONDS = 120.0
"""Time after which another call may probe: a call may last an hour, and its worker may have died."""


class Circuit(StrEnum):
    """The state of a breaker, which decides whether calls pass."""

    CLOSED = "closed"
    OPEN = "open"
    HALF_OPEN = "half_open"


class BreakerState(msgspec.Struct, frozen=True, array_like=True):
    """The state of a circuit breaker. Times are in seconds on the shared clock."""

    failures: int = 0
    """Number of consecutive failures."""
    opened_at: float | None = None
    probe_until: float = 0.0
    """The time after which the probe in flight counts as lost."""
    cause: str = ""
    """The cause of the last call's failure, even if that failure does not count against the service."""
    recent: RecentRequests = RecentRequests()


@dataclass(frozen=True, slots=True)
class BreakerLimits:
    """When a breaker opens, and for how long."""

    threshold: int = FAILURES
    open_seconds: float = OPEN_SECONDS


class CircuitOpen(ModelUnavailable):
    """No call was made: the model's breaker is open. The task waits, without using up an attempt."""

    def __init__(self, name: str, seconds: float, state: BreakerState) -> None:
        reason = f"no calls for {max(0.0, seconds):.0f} s more: {failures_of(state)}"
        super().__init__(name, reason, "Wait, or see the status of its provider")


def failures_of(state: BreakerState) -> str:
    cause = state.cause or "its calls failed"
    if state.failures > 1:
        return f"{cause}, {state.failures} times in a row"
    return cause


_SERVICE = frozenset((Failure.OVERLOADED, Failure.SERVER, Failure.TIMEOUT, Failure.CONNECTION))
"""Failures that may end while the fleet waits. Rate limits are left to the limiter. Waiting fixes neither a
bad key nor a server whose replies can't be read."""
MAX_CAUSE_CHARS = 200


def circuit(state: BreakerState | None, now: float, limits: BreakerLimits) -> Circuit:
    if state is None or state.opened_at is None:
        return Circuit.CLOSED
    if now < state.opened_at + limits.open_seconds:
        return Circuit.OPEN
    return Circuit.HALF_OPEN


def admit(
    state: BreakerState | None, now: float, limits: BreakerLimits, deadline: float
) -> tuple[BreakerState, float]:
    """Ask the circuit breaker to admit a call. Return its new state, and the seconds to wait (0: call now).

    If the call becomes the probe, other calls wait for up to its `deadline`, in seconds.
    """
    state = state or BreakerState()
    match circuit(state, now, limits):
        case Circuit.CLOSED:
            return msgspec.structs.replace(state, recent=state.recent.plus(now, sent=1)), 0.0
        case Circuit.OPEN:
            assert state.opened_at is not None, "it is open"
            return state, state.opened_at + limits.open_seconds - now
        case Circuit.HALF_OPEN:
            if now < state.probe_until:
                return state, state.probe_until - now
            return msgspec.structs.replace(state, probe_until=now + min(deadline, PROBE_SECONDS)), 0.0


def after_call(
    state: BreakerState | None,
    now: float,
    limits: BreakerLimits,
    *,
    failed: bool,
    began: float,
    cause: str = "",
) -> tuple[BreakerState, None]:
    """Return the circuit breaker's state after a call has ended: a success closes it, and failures open it.

    `failed` means a failure of the service, such as a timeout. A call that `began` before the breaker opened
    is ignored.
    """
    state = state or BreakerState()
    if _is_late(state, began):
        return state, None
    if not failed:
        return BreakerState(cause=cause, recent=state.recent), None
    failures = state.failures + 1
    recent = state.recent.plus(now, failed=1)
    if state.opened_at is not None or (failures >= limits.threshold and recent.have_mostly_failed):
        return BreakerState(failures, now, cause=cause), None
    return BreakerState(failures, cause=cause, recent=recent), None


def after_cancel(state: BreakerState | None, began: float) -> BreakerState:
    state = state or BreakerState()
    if _is_late(state, began):
        return state
    return msgspec.structs.replace(state, probe_until=0.0)


def _is_late(state: BreakerState, began: float) -> bool:
    """Return whether a call began before the breaker opened. Its outcome is then out of date: a long reply
    that completes during an outage does not show that the outage is over."""
    return state.opened_at is not None and began <= state.opened_at


class BreakingProvider(StatefulProvider[BreakerState]):
    def __init__(
        self,
        provider: Provider,
        name: str,
        states: AtomicMap[BreakerState],
        limits: BreakerLimits,
        redact: Redactor = PATTERN_REDACTOR,
    ) -> None:
        super().__init__(provider, name, states)
        self._limits = limits
        self._redact = redact

    @override
    async def call(self, request: Call) -> Reply:
        """Make a model call unless the circuit breaker is open, and report the outcome to the breaker.

        Raises:
            CircuitOpen: no call was made.
            CallFailed: the call failed.
        """
        wait, began, state = await self._change(self._admitted, request.deadline_seconds)
        may_probe = claim_probe(self._key)
        if wait > 0 and not may_probe:
            raise CircuitOpen(self._key, wait, state)
        if state.opened_at is not None and request.forwarded is not None:
            # The whole fleet would otherwise wait for the end of the probe's reply.
            probe = request.forwarded.with_callback(partial(self._note, began, None))
            request = replace(request, forwarded=probe)
        try:
            reply = await self._provider.call(request)
        except CallFailed as failed:
            await self._note(began, failed)
            raise
        except asyncio.CancelledError, Unavailable:
            # Nobody learnt anything: another call may be the probe.
            await self._change(lambda state, now: (after_cancel(state, began), None))
            raise
        await self._note(began, None)
        return reply

    def _admitted(
        self, state: BreakerState | None, now: float, deadline: float
    ) -> tuple[BreakerState, tuple[float, float, BreakerState]]:
        after, wait = admit(state, now, self._limits, deadline)
        return after, (wait, now, after)

    async def _note(self, began: float, failed: CallFailed | None) -> None:
        of_service = failed is not None and failed.failure in _SERVICE
        cause = self._redact(failed.cause)[:MAX_CAUSE_CHARS] if failed else ""
        await self._change(after_call, self._limits, failed=of_service, began=began, cause=cause)
