"""Holds the worst cost of a model call against its job's budget, and settles it afterwards.

Outside the retries, once per call, the worst case of all its attempts is held. If the budget has less, the
call gets a lower output limit and fewer attempts (see `worst_case`). Before the first request is sent, the
call is written to the log and the hold is confirmed. Afterwards the hold is settled at the actual cost, which
is logged too. An attempt with an unknown outcome is estimated (see `estimate`). While a call runs, that
estimate is logged in case its worker dies.

A budget has no local fallback: if Redis or the log is unavailable, the task waits.
"""

import asyncio
import logging
import math
import time
import uuid
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Protocol

import msgspec
from typing_extensions import override

from codeconvoy.schemas.budget import Amounts, Assumed, Ledger, dollars, has_cap, limits_money, of_budget
from codeconvoy.schemas.errors import BusError, OverBudget, Unavailable
from codeconvoy.schemas.job_facts import CallBegun, CallEnded
from codeconvoy.schemas.job_spec import Budget
from codeconvoy.schemas.roles import Role
from codeconvoy.workers.llm.metrics import ModelMetrics
from codeconvoy.workers.llm.partial_reply import PartialReply
from codeconvoy.workers.llm.prices import Price, budget_price
from codeconvoy.workers.llm.provider import (
    Call,
    CallFailed,
    Meter,
    Origin,
    Provider,
    Reply,
    Stop,
    fingerprint,
)
from codeconvoy.workers.llm.safeguards.budget_state import (
    LEASE_SECONDS,
    Admission,
    BudgetState,
    Need,
    begin_reading,
    confirm,
    end_reading,
    renew,
    reserve,
    settle,
)
from codeconvoy.workers.llm.safeguards.estimate import ReplySize, estimated_tokens, reported_tokens
from codeconvoy.workers.llm.safeguards.retry import ATTEMPTS
from codeconvoy.workers.llm.safeguards.shared_state import AtomicMap
from codeconvoy.workers.llm.safeguards.worst_case import cost_of, covers, demand_of, fitted, worst_of
from codeconvoy.workers.llm.usage import Tokens

READING_SECONDS = 60.0
"""Time that one process may take to read a budget from the log before another one takes over."""
LOOKS = 20
LOOK_SECONDS = 0.1
"""Number and interval of the polls while another call reads the budget."""
WAIT_SECONDS = 3.0
"""A call that others leave no room for looks again after this time: they may end at any moment."""
RENEW_SECONDS = LEASE_SECONDS / 3
RECENT_REPLIES = 32
"""The replies of a model by which its broken ones are estimated."""
_ESTIMATED = "the cost of replies that broke off, or had no usage, is estimated"
_ANYTHING = Amounts(nano_usd=1, tokens=1, ms=1)
_MAY_STILL_RUN = (408, 504, 524)
"""Statuses of a gateway that has stopped waiting for the model. Any other error status means that there was
no reply, and nothing is charged."""

logger = logging.getLogger(__name__)


class BudgetLog(Protocol):
    """The job's log, as far as budgets are concerned. Every call may raise Unavailable or BusError."""

    async def write(self, job_id: str, fact: CallBegun | CallEnded) -> None:
        """Write a fact; when this returns it is on the log."""
        ...

    async def ledger(self, job_id: str) -> Ledger:
        """Read a job's costs from the log, at least up to its current end."""
        ...


class _NoLog(BudgetLog):
    """The log of a process that has none: nothing is admitted there."""

    @override
    async def write(self, job_id: str, fact: CallBegun | CallEnded) -> None:
        raise _unknown()

    @override
    async def ledger(self, job_id: str) -> Ledger:
        raise _unknown()


NO_LOG: BudgetLog = _NoLog()


@dataclass(frozen=True, slots=True)
class Held:
    """The reservation for one call."""

    origin: Origin
    call_id: str
    epoch: str
    worst: Amounts

    def as_fact(self, estimate: Amounts | None) -> CallBegun:
        task_id, round_ = self.origin.task_id, self.origin.round
        return CallBegun(
            call_id=self.call_id, task_id=task_id, round=round_, worst=self.worst, estimate=estimate
        )


class Budgets:
    """The budgets of all jobs, for one process."""

    def __init__(self, states: AtomicMap[BudgetState], log: BudgetLog, metrics: ModelMetrics) -> None:
        self._states, self._log, self._metrics = states, log, metrics

    async def hold(self, origin: Origin, worst: Amounts, need: Need | None = None) -> Held:
        """Hold what a call may cost, or as much of it as the budget can spare.

        Raises:
            OverBudget: the budget does not leave as much, and never will.
            Unavailable: other calls hold it just now, or the budget is not known.
        """
        call_id = uuid.uuid4().hex
        for _ in range(LOOKS):
            admission, state, spent = await self._ask(origin, call_id, worst, need)
            match admission:
                case Admission.HELD:
                    return Held(origin, call_id, state.epoch, state.held[call_id].worst)
                case Admission.WAIT:
                    self._metrics.budget.labels("waited").inc()
                    reason = "calls in flight hold what is left of it"
                    raise Unavailable("budget", reason, "Wait for them", retry_within=WAIT_SECONDS)
                case Admission.REFUSED:
                    self._metrics.budget.labels("refused").inc()
                    raise OverBudget(_used_up(origin, spent, need.least if need else worst))
                case Admission.LOST:
                    await self._read(origin.job_id)
                case Admission.READING:
                    await asyncio.sleep(LOOK_SECONDS)
        raise _unknown()

    async def _ask(
        self, origin: Origin, call_id: str, worst: Amounts, need: Need | None
    ) -> tuple[Admission, BudgetState, Amounts]:
        def change(
            state: BudgetState | None, now: float
        ) -> tuple[BudgetState, tuple[Admission, BudgetState, Amounts]]:
            after, (admission, _, spent) = reserve(state, now, origin.budget, call_id, worst, need)
            return after, (admission, after, spent)

        try:
            return await self._states.change(origin.job_id, change)
        except asyncio.CancelledError:
            # Redis may have done it all the same.
            await self.end(Held(origin, call_id, "", worst), Amounts(), is_logged=False)
            raise

    async def begin(self, held: Held, estimate: Amounts | None = None) -> None:
        """Put a call on the log, before it is made.

        Raises:
            Unavailable: it must not be made.
        """
        origin = held.origin
        try:
            await self._log.write(origin.job_id, held.as_fact(estimate))
        except BusError as error:
            raise Unavailable("Kafka", str(error), "See `convoy doctor`") from error
        if not await self._states.change(
            origin.job_id, lambda state, now: confirm(state, now, held.call_id, held.epoch, estimate)
        ):
            raise _unknown()

    async def renew(self, held: Held, estimate: Amounts, *, is_logged: bool) -> None:
        """Keep a hold for one more lease, and store the estimate: also on the log, if the call is there."""
        job_id = held.origin.job_id
        with suppress(Unavailable, BusError):  # the last estimate stays
            await self._states.change(job_id, lambda state, now: renew(state, now, held.call_id, estimate))
        if is_logged:
            with suppress(Unavailable, BusError):
                await self._log.write(job_id, held.as_fact(estimate))

    async def end(
        self, held: Held, spent: Amounts, *, is_logged: bool, assumed: tuple[Assumed, ...] = ()
    ) -> None:
        """Settle the hold of a call. If the call `is_logged`, the log is written first, so that a rebuilt
        state includes the cost. A call that can't be settled counts at its last estimate."""
        job_id = held.origin.job_id
        try:
            if is_logged:
                await self._log.write(job_id, CallEnded(call_id=held.call_id, spent=spent, assumed=assumed))
            await self._states.change(job_id, lambda state, now: settle(state, now, held.call_id, spent))
        except (Unavailable, BusError) as error:
            self._metrics.budget.labels("unsettled").inc()
            logger.warning("a call counts at its estimate, since its cost can't be written: %s", error)

    async def check(self, origin: Origin) -> None:
        """Raise `OverBudget` if a job's budget has nothing left. Nothing stays held."""
        if has_cap(origin.budget):
            held = await self.hold(origin, Amounts(), Need(Amounts(), _ANYTHING))
            await self.end(held, Amounts(), is_logged=False)

    async def book(self, origin: Origin, spent: Amounts, assumption: str = "") -> None:
        """Add a cost that was not held beforehand, even if it exceeds the budget.

        Raises:
            Unavailable: the budget is not known, or the log can't be written.
        """
        if not has_cap(origin.budget) or spent == Amounts():
            return
        held = await self.hold(replace(origin, budget=Budget()), spent)
        try:
            await self.begin(held)
        finally:
            assumed = (Assumed(nano_usd=spent.nano_usd, reason=assumption),) if assumption else ()
            await self.end(held, spent, is_logged=True, assumed=assumed)

    async def _read(self, job_id: str) -> None:
        """Read a lost budget from the log, unless another call is reading it."""
        epoch, change = uuid.uuid4().hex, self._states.change
        if not await change(job_id, lambda s, now: begin_reading(s, now, epoch, READING_SECONDS)):
            return
        ledger = None
        try:
            async with asyncio.timeout(READING_SECONDS):
                ledger = await self._log.ledger(job_id)
        except TimeoutError:
            raise _unknown() from None
        finally:
            if await change(job_id, lambda s, now: end_reading(s, now, epoch, ledger)):
                self._metrics.budget.labels("rebuilt" if ledger and ledger.calls else "opened").inc()


def _used_up(origin: Origin, spent: Amounts, worst: Amounts) -> str:
    caps, state = origin.budget, "used up" if spent.tokens else "too small"
    if worst == _ANYTHING:
        return f"the budget is used up: {of_budget(spent, caps)} spent. {_raise_it(origin)}"
    next_one = (
        *((dollars(worst.usd),) if caps.usd else ()),
        *((f"{worst.tokens:,} tokens",) if caps.tokens else ()),
        *((f"{worst.ms / 1000:,.0f} s",) if caps.seconds else ()),
    )
    return (
        f"the budget is {state}: {of_budget(spent, caps)} spent, and the next call may cost up to "
        f"{', '.join(next_one)}. {_raise_it(origin)}"
    )


def _raise_it(origin: Origin) -> str:
    return f"Raise it: convoy retry {origin.job_id[:8]} --budget DOLLARS" if origin.budget.usd else "Raise it"


def _unknown() -> Unavailable:
    reason = "what the job has spent is not known: it is being read from the log"
    return Unavailable("budget", reason, "Is `convoy projector` running? See `convoy doctor`")


class BudgetMeter(Meter):
    """Adds up the cost of one call's attempts."""

    def __init__(self, budgets: Budgets, held: Held, attempt: Amounts) -> None:
        """`attempt` is the worst case of one request."""
        self._budgets, self._held, self._attempt = budgets, held, attempt
        self.assumed: tuple[Assumed, ...] = ()
        self.spent = Amounts()
        self.is_logged = False
        """Something of this call may be on the log."""
        self._has_begun = False
        self._running: Callable[[float], Amounts] | None = None
        """Estimates the request in flight."""

    @override
    async def begin(self, estimate: Callable[[float], Amounts]) -> None:
        if not covers(self._held.worst, self.spent + self._attempt):
            reason = "the call's reservation does not cover another attempt"
            raise Unavailable("budget", reason, "The task is retried", retry_within=WAIT_SECONDS)
        self._running = estimate
        if self._has_begun:
            await self._budgets.renew(self._held, self._estimate(), is_logged=True)
        else:
            self.is_logged = True
            await self._budgets.begin(self._held, self._estimate())
            self._has_begun = True

    async def keep(self) -> None:
        while True:
            await asyncio.sleep(RENEW_SECONDS)
            await self._budgets.renew(self._held, self._estimate(), is_logged=self._has_begun)

    def _estimate(self) -> Amounts:
        """Return the cost of the call if its worker dies before the next renewal."""
        return self._with(self._running(RENEW_SECONDS)) if self._running else self.spent

    def _with(self, more: Amounts) -> Amounts:
        # A process that notices its deadline late has not made a longer call.
        both = self.spent + more
        return msgspec.structs.replace(both, ms=min(both.ms, self._held.worst.ms))

    @override
    def count(self, spent: Amounts, assumption: str = "") -> None:
        if assumption and spent.nano_usd:
            self.assumed += (Assumed(nano_usd=spent.nano_usd, reason=assumption),)
        self.spent, self._running = self._with(spent), None


def _price_for(request: Call, role: Role, price: Price | None) -> Price | None:
    """Return the price of a call. A model without any gets one only for a budget in money: it may be free."""
    needs_one = request.origin is not None and limits_money(request.origin.budget)
    return budget_price(role) if price is None and needs_one else price


class BudgetedProvider(Provider):
    """A provider whose calls are paid for by their job's budget."""

    def __init__(
        self, provider: Provider, role: Role, price: Price | None, budgets: Budgets, attempts: int = ATTEMPTS
    ) -> None:
        """`attempts` is how many requests the provider makes for one call at most."""
        self.name = provider.name
        self._provider, self._price, self._budgets = provider, price, budgets
        self._role, self._attempts = role, attempts

    @override
    async def call(self, request: Call) -> Reply:
        """
        Raises:
            OverBudget: the job's budget is used up; no call was made.
            Unavailable: it is held by other calls, or not known; no call was made.
        """
        origin = request.origin
        if origin is None or not has_cap(origin.budget):
            return await self._provider.call(request)
        price = _price_for(request, self._role, self._price)
        held = await self._budgets.hold(origin, *demand_of(request, price, self._attempts))
        paid = fitted(request, price, held.worst)
        meter = BudgetMeter(self._budgets, held, worst_of(paid, price))
        renewing = asyncio.create_task(meter.keep())
        try:
            reply = await self._provider.call(replace(paid, meter=meter))
        finally:
            renewing.cancel()
            await self._budgets.end(held, meter.spent, is_logged=meter.is_logged, assumed=meter.assumed)
            await asyncio.wait([renewing])
        if request.forwarded is not None or paid.max_output_tokens == request.max_output_tokens:
            return reply
        # The reply is recorded and stored as that of the original prompt, so it must be complete.
        if reply.stop is Stop.TRUNCATED:
            reason = f"the rest paid for {paid.max_output_tokens:,} tokens of a longer reply"
            raise OverBudget(f"the budget is used up: {reason}. {_raise_it(origin)}")
        usage = msgspec.structs.replace(reply.usage, prompt_sha256=fingerprint(self.name, request))
        return replace(reply, usage=usage)

    @override
    async def close(self) -> None:
        await self._provider.close()


def _is_free(error: BaseException, partial: PartialReply) -> bool:
    """Return whether a request has failed before a model worked on it."""
    if not isinstance(error, CallFailed):
        return isinstance(error, Unavailable)
    is_refused = bool(error.status) and error.status not in _MAY_STILL_RUN
    return (is_refused or not error.is_sent) and partial == PartialReply()


class MeteredProvider(Provider):
    """A provider whose replies carry their cost, and whose requests are counted by the call's meter."""

    def __init__(
        self,
        provider: Provider,
        role: Role,
        price: Price | None,
        metrics: ModelMetrics,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self.name = provider.name
        self._provider, self._role, self._price, self._clock = provider, role, price, clock
        self._spent = {how: metrics.spent.labels(role.name, role.model, how) for how in ("told", "assumed")}
        self._recent: deque[ReplySize] = deque(maxlen=RECENT_REPLIES)

    @override
    async def call(self, request: Call) -> Reply:
        """Make one HTTP request.

        Raises:
            Unavailable: the request must not be sent.
        """
        meter, partial = request.meter, PartialReply()
        price, began = _price_for(request, self._role, self._price), self._clock()

        def cost(billed: Tokens | None, later: float = 0.0) -> Amounts:
            seconds = self._clock() - began + later
            tokens = billed or estimated_tokens(request, partial, seconds, self._recent)
            return msgspec.structs.replace(cost_of(tokens, price), ms=math.ceil(1000 * seconds))

        if meter is not None:
            await meter.begin(lambda later: cost(None, later))
        began, billed = self._clock(), None
        try:
            reply = await self._provider.call(replace(request, meter=None, partial=partial))
            if not reply.usage_estimated:
                billed = reply.tokens
                self._recent.append(ReplySize(billed.out, self._clock() - began))
        except BaseException as error:
            billed = Tokens(0, 0, 0) if _is_free(error, partial) else reported_tokens(partial)
            raise
        finally:
            spent = cost(billed)
            assumption = _ESTIMATED if billed is None else price.assumption if price else ""
            if meter is not None:
                meter.count(spent, assumption)
            self._spent["assumed" if assumption else "told"].inc(spent.usd)
        return replace(reply, usage=msgspec.structs.replace(reply.usage, cost_usd=spent.usd))

    @override
    async def close(self) -> None:
        await self._provider.close()
