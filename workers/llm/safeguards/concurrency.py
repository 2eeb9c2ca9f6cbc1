"""Limits the concurrent requests to a model, for the whole fleet.

A server that takes one request at a time refuses the next, or drops the one that it is answering. The limit
is the role's option `concurrent_requests`, or is learned from such a server: from a refusal, or from replies
that were cut when another request began, if none ever survived that. A learned limit expires after a while.
Each running request takes one of the limit's places.
"""

import asyncio
import uuid
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from typing import override

import msgspec

from codeconvoy.workers.llm.provider import (
    Call,
    CallFailed,
    Failure,
    ModelUnavailable,
    Provider,
    Reply,
)
from codeconvoy.workers.llm.safeguards.shared_state import AtomicMap, StatefulProvider
from codeconvoy.workers.waiting.backoff import poll

LEASE_SECONDS = 15.0
"""The seconds after which the place of a dead process becomes free."""
LEARNED_SECONDS = 600.0
CUTS = 2
"""The number of replies cut off by another request after which a limit of one request is assumed."""
OVERLAP_SECONDS = 0.5
"""The seconds that two requests must overlap to show that the server handles them concurrently."""
LONGEST_WAIT = 30.0
"""Seconds that a call waits with its slot; after that its task waits without one."""
LOOK_WITHIN = 5.0
"""The seconds after which a waiting task checks for a free place again."""
_PAUSES = (0.02, 0.5)
"""First and longest pause between two looks for a free place, in seconds."""
_CUT = frozenset((Failure.CONNECTION, Failure.INTERRUPTED))


class RunningRequests(msgspec.Struct, frozen=True, array_like=True):
    """The running requests to one model. Times are in seconds on the shared clock."""

    learned: int = 0
    """The limit that the server was found to have; 0: none."""
    learned_until: float = 0.0
    leases: dict[str, float] = {}
    """The expiry time of each call's place. Leases are stored only if there is a limit."""
    began: float = 0.0
    """The start time of the latest request."""
    cuts: int = 0
    takes_many: bool = False
    is_guessed: bool = False
    """The limit was learned from cut replies, which a bad network causes, too."""
    broke_at: float = 0.0
    """The last time that the newest request was cut off, which no later request can have caused."""


def limit_of(state: RunningRequests | None, now: float, option: int) -> int:
    """Return how many requests may run at a time; 0: any number."""
    if option or state is None:
        return option
    if now < state.learned_until:
        return state.learned
    return 0


def enter(
    state: RunningRequests | None, now: float, call: str, option: int
) -> tuple[RunningRequests, float | None]:
    """Count a request as running, unless the model's concurrency limit is reached.

    Return the new state and the start time, which is None if the request has to wait. `option` is the role's
    `concurrent_requests`, or 0.
    """
    state = state or RunningRequests()
    limit = limit_of(state, now, option)
    leases = {name: until for name, until in state.leases.items() if until > now} if limit else {}
    if limit and len(leases) >= limit:
        return state, None
    if limit:
        leases[call] = now + LEASE_SECONDS
    return msgspec.structs.replace(state, leases=leases, began=now), now


def renew(state: RunningRequests | None, now: float, call: str) -> tuple[RunningRequests, None]:
    state = state or RunningRequests()
    if call not in state.leases:
        return state, None
    return msgspec.structs.replace(state, leases={**state.leases, call: now + LEASE_SECONDS}), None


def leave(
    state: RunningRequests | None, now: float, call: str, began: float, failed: CallFailed | None
) -> tuple[RunningRequests, None]:
    """Count a request to a model as ended, and learn the server's concurrency limit from its outcome."""
    state = state or RunningRequests()
    leases = {name: until for name, until in state.leases.items() if name != call}
    state = msgspec.structs.replace(state, leases=leases)
    if failed is None:
        survived = began < state.began < now - OVERLAP_SECONDS
        state = _without_guess(state) if survived else state
        return msgspec.structs.replace(state, cuts=0, takes_many=state.takes_many or survived), None
    cuts = state.cuts
    learned = failed.at_once
    if failed.failure in _CUT and failed.is_sent and not state.takes_many:
        if began >= state.began:
            return msgspec.structs.replace(_without_guess(state), cuts=0, broke_at=now), None
        if began >= state.broke_at:
            cuts += 1
        learned = 1 if cuts >= CUTS else 0
    if not learned:
        return msgspec.structs.replace(state, cuts=cuts), None
    return msgspec.structs.replace(
        state, cuts=0, learned=learned, learned_until=now + LEARNED_SECONDS, is_guessed=not failed.at_once
    ), None


def _without_guess(state: RunningRequests) -> RunningRequests:
    if state.is_guessed:
        return msgspec.structs.replace(state, learned=0, is_guessed=False)
    return state


class NoPlace(ModelUnavailable):
    """No call was made, because the model's limit on concurrent requests is reached.

    The task gives up its slot and waits, without using up an attempt.
    """

    def __init__(self, name: str) -> None:
        reason = "the limit on concurrent requests is reached (the role's option concurrent_requests)"
        super().__init__(name, reason, "Wait, or name another provider of the role", retry_within=LOOK_WITHIN)


class ConcurrentProvider(StatefulProvider[RunningRequests]):
    """A provider that makes calls wait while the fleet is at a model's limit on concurrent requests."""

    def __init__(self, provider: Provider, name: str, states: AtomicMap[RunningRequests], limit: int) -> None:
        """`limit` is the role's, or 0 for none."""
        super().__init__(provider, name, states)
        self._limit = limit

    @override
    async def call(self, request: Call) -> Reply:
        """Wait until the model's concurrency limit allows another request, and then make the call.

        Raises:
            NoPlace: no call was made.
            CallFailed: the call failed.
        """
        call = uuid.uuid4().hex
        clock = asyncio.get_running_loop().time
        asked = clock()
        began = await self._enter(call, min(LONGEST_WAIT, request.deadline_seconds))
        rest = replace(request, deadline_seconds=request.deadline_seconds - (clock() - asked))
        failed = None
        try:
            async with self._renewed(call):
                return await self._provider.call(rest)
        except CallFailed as error:
            failed = error
            raise
        finally:
            await self._change(leave, call, began, failed)

    async def _enter(self, call: str, seconds: float) -> float:
        """Wait for a free place, and return the time on the shared clock."""
        began = await poll(lambda: self._change(enter, call, self._limit), _PAUSES, seconds - _PAUSES[1])
        if began is None:
            raise NoPlace(self._key)
        return began

    @asynccontextmanager
    async def _renewed(self, call: str) -> AsyncIterator[None]:

        async def renewing() -> None:
            while True:
                await asyncio.sleep(LEASE_SECONDS / 3)
                await self._change(renew, call)

        task = asyncio.create_task(renewing())
        try:
            yield
        finally:
            task.cancel()
