"""Reserves the most that a model call can cost in each budget that pays for it, and then books the real cost.

A reservation is called a hold, and replacing it with the real cost settles it. `budget_scopes` lists the
budgets. The log is the `jobs` topic.

Outside the retries, once per call, the worst case of all its attempts is held. If the budget has less, the
call gets a lower output limit and fewer attempts (see `worst_case`). Before the first request is sent, the
call is written to the log and the hold is confirmed. Afterwards the hold is settled at the actual cost, which
is logged too. An attempt with an unknown outcome is estimated (see `estimate`). While a call runs, that
estimate is logged in case its worker dies.

A budget has no local fallback: if Redis or the log is unavailable, the task waits.
"""

import asyncio
import logging
import uuid
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Protocol, override

import msgspec
from cachetools import LRUCache

from codeconvoy.schemas.budget import Amounts, Assumed, Ceilings, Ledger, cap_of
from codeconvoy.schemas.errors import BusError, CeilingReached, OverBudget, Unavailable
from codeconvoy.schemas.job_facts import CallBegun, CallEnded
from codeconvoy.schemas.job_spec import Budget
from codeconvoy.schemas.roles import Role
from codeconvoy.workers.llm.metrics import ModelMetrics
from codeconvoy.workers.llm.prices import Price, is_free
from codeconvoy.workers.llm.provider import (
    Call,
    Meter,
    Origin,
    Provider,
    ProviderWrapper,
    Reply,
    Stop,
    fingerprint,
)
from codeconvoy.workers.llm.safeguards.budget_scopes import (
    ANYTHING,
    Scope,
    ceiling_reached,
    day_of,
    day_scopes,
    fits_another_day,
    refusal,
    scopes_of,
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
    room,
    settle,
)
from codeconvoy.workers.llm.safeguards.metered import price_for
from codeconvoy.workers.llm.safeguards.retry import ATTEMPTS
from codeconvoy.workers.llm.safeguards.shared_state import AtomicMap
from codeconvoy.workers.llm.safeguards.worst_case import covers, demand_of, fitted, worst_of
from codeconvoy.workers.runtime.store.scripts import PATIENCE_SECONDS, patiently
from codeconvoy.workers.waiting.cancellation import run_to_end

READING_SECONDS = 60.0
"""Time that one process may take to read a budget from the log before another one takes over."""
LOOKS = 20
LOOK_SECONDS = 0.1
"""The seconds between two polls while another call reads the budget from the log."""
WAIT_SECONDS = 3.0
"""The pause before a call tries again if other calls hold the money. They may end at any moment."""
RENEW_SECONDS = LEASE_SECONDS / 3
START_SHARE = 0.1
"""While this fraction of a daily ceiling is left, agents start even if another task's call was refused."""
MAX_WAITING_TASKS = 10_000

logger = logging.getLogger(__name__)


class BudgetLog(Protocol):
    """Writes the costs of model calls to the `jobs` topic, and reads back what budgets need to know.

    Every call may raise Unavailable or BusError.
    """

    async def write(self, job_id: str, fact: CallBegun | CallEnded) -> None:
        """Write the start or end of a model call to the `jobs` topic, and wait for the acknowledgement."""
        ...

    async def ledger(self, job_id: str) -> Ledger:
        """Read a job's costs from the log, at least up to its current end."""
        ...

    async def account_ledger(self, first_job: str) -> Ledger:
        """Read the costs of a job and all that continue it from the log, at least up to its current end."""
        raise _unknown()

    async def group_ledger(self, owner: str, name: str) -> Ledger:
        """Read the costs of all jobs of a group from the log, at least up to its current end."""
        raise _unknown()

    async def group_usd(self, owner: str, name: str) -> float:
        """Return the current budget of a group of jobs, in dollars; 0 if it has none."""
        raise _unknown()

    async def unpaid_rounds(self, job_id: str) -> Mapping[str, int]:
        """Return the tasks that a job has paused for lack of money, as task id to the number of the round."""
        return {}

    async def working_agents(self, job_id: str, group: tuple[str, str] | None) -> int:
        """Return about how many agents work for a job, or for its whole group; 0 if that is unknown."""
        return 0


class _NoLog(BudgetLog):
    """The `BudgetLog` of a process without Kafka. It raises Unavailable, so no call with a budget is made."""

    @override
    async def write(self, job_id: str, fact: CallBegun | CallEnded) -> None:
        raise _unknown()

    @override
    async def ledger(self, job_id: str) -> Ledger:
        raise _unknown()


NO_LOG: BudgetLog = _NoLog()


class CeilingSource(Protocol):
    """Provides the operator's spending limits (ceilings), and the daily spending that counts against them."""

    def now(self) -> int:
        """Return the milliseconds since the epoch."""
        ...

    async def ceilings(self, *, are_needed: bool) -> Ceilings:
        """Return the operator's spending limits. Raise `CeilingReached` if they are needed but unknown."""
        ...

    async def ledger(self, day: int, name: str) -> Ledger:
        """Read from Kafka what an owner or the whole fleet has spent on a day. May raise Unavailable.

        `name` comes from `budget_scopes.day_name`.
        """
        ...


class _NoCeilings(CeilingSource):
    """The `CeilingSource` of a process outside a fleet: there are no operator's limits."""

    @override
    def now(self) -> int:
        return 0

    @override
    async def ceilings(self, *, are_needed: bool) -> Ceilings:
        return Ceilings()

    @override
    async def ledger(self, day: int, name: str) -> Ledger:
        raise _unknown()


NO_CEILINGS: CeilingSource = _NoCeilings()


@dataclass(frozen=True, slots=True)
class Held:
    """The money, tokens and time that are reserved for one model call in each budget that pays for it."""

    origin: Origin
    call_id: str
    day: int
    epochs: Mapping[str, str]
    """The epoch of the state that has admitted the call, by the name of each scope."""
    worst: Amounts
    tightest: Scope
    """The scope that has granted the least."""
    model: str = ""
    """See `CallEnded.model`."""

    def as_fact(self, estimate: Amounts | None) -> CallBegun:
        return CallBegun(
            call_id=self.call_id,
            task_id=self.origin.task_id,
            round=self.origin.round,
            worst=self.worst,
            estimate=estimate,
            owner=self.origin.owner,
            day=self.day,
        )


@dataclass(eq=False, repr=False)
class Budgets:
    """Reserves and settles the cost of a process's model calls, against all budgets and ceilings."""

    states: AtomicMap[BudgetState]
    log: BudgetLog
    metrics: ModelMetrics
    source: CeilingSource = NO_CEILINGS
    _refused: LRUCache[str, int] = field(default_factory=lambda: LRUCache(MAX_WAITING_TASKS))
    """The money that the next call of each waiting task needs."""
    paid_failures: LRUCache[str, str] = field(default_factory=lambda: LRUCache(MAX_WAITING_TASKS))
    """The error of each job's last paid call here, if that has failed. Such calls can use up a budget."""

    async def with_ceilings(self, origin: Origin) -> Origin:
        """Return a copy of `origin` with the operator's current ceilings, and its group's current budget.

        Both can be changed while the job runs.
        """
        if origin.group:
            with suppress(Unavailable):  # the budget that is known stays
                usd = await self.log.group_usd(origin.owner, origin.group)
                origin = replace(origin, group_usd=usd or origin.group_usd)
        return replace(origin, ceilings=await self.source.ceilings(are_needed=origin.needs_ceilings))

    async def has_to_pause(self, origin: Origin) -> bool:
        """Return whether the job has paused the calling task, to keep its budget for other goals."""
        if origin.budget.usd > 0:
            with suppress(Unavailable):  # the cap holds without any pause
                return (await self.log.unpaid_rounds(origin.job_id)).get(origin.task_id) == origin.round
        return False

    async def hold(
        self, origin: Origin, worst: Amounts, need: Need | None = None, *, may_pause: bool = False
    ) -> Held:
        """Reserve a call's `worst` cost in every budget and ceiling that applies, or less if `need` allows.

        If calls in flight have reserved the rest of a group's or a day's money, `may_pause` raises
        `CeilingReached`, which pauses the task. A coding agent's call gets `Unavailable` and is retried,
        since a pause would stop the agent.

        Raises:
            OverBudget: a budget has too little left, and waiting will not help.
            CeilingReached: a daily ceiling has too little left today.
            Unavailable: other calls have reserved the rest, or the spending so far is not known.
        """
        day = day_of(self.source.now())
        try:
            return await self._hold_all(origin, day, scopes_of(origin, day), worst, need, may_pause)
        except OverBudget as error:
            if cause := self.paid_failures.get(origin.job_id):
                error.reason = f"the last model call has failed ({cause}), and {error.reason}"
            raise

    async def _hold_all(
        self,
        origin: Origin,
        day: int,
        scopes: Sequence[Scope],
        worst: Amounts,
        need: Need | None,
        may_pause: bool,
    ) -> Held:
        """Hold the call in all scopes or in none. No hold is kept while its call waits for money."""
        held = Held(origin, uuid.uuid4().hex, day, {}, worst, scopes[0])
        for scope in scopes:
            try:
                state = await self._hold_in(scope, held, need, may_pause)
            except BaseException as error:
                if isinstance(error, asyncio.CancelledError):  # Redis may have stored this hold all the same
                    held = replace(held, epochs={**held.epochs, scope.name: ""})
                await self.end(held, Amounts(), is_logged=False)
                raise
            granted = state.held[held.call_id].worst
            tightest = held.tightest if granted == held.worst else scope
            epochs = {**held.epochs, scope.name: state.epoch}
            held = replace(held, epochs=epochs, worst=granted, tightest=tightest)
        self._refused.pop(origin.task_id, None)
        return held

    async def _hold_in(self, scope: Scope, held: Held, need: Need | None, may_pause: bool) -> BudgetState:
        """Return the state of a scope once it holds the call."""
        agents = 0
        if need is not None and need.usual != held.worst and scope.day is None:
            with suppress(Unavailable):  # the cap holds with any number
                agents = await self.log.working_agents(held.origin.job_id, scope.group)

        def change(
            state: BudgetState | None, now: float
        ) -> tuple[BudgetState, tuple[Admission, BudgetState, Amounts]]:
            after, (admission, _, spent) = reserve(
                state, now, scope.budget, held.call_id, held.worst, need, agents
            )
            return after, (admission, after, spent)

        for _ in range(LOOKS):
            admission, state, spent = await self.states.change(scope.name, change)
            match admission:
                case Admission.HELD:
                    return state
                case Admission.WAIT:
                    self.metrics.budget.labels("waited").inc()
                    raise _held_by_others(scope, may_pause)
                case Admission.REFUSED:
                    least = need.least if need else held.worst
                    if fits_another_day(scope, least):
                        self._refused[held.origin.task_id] = least.nano_usd
                        self.metrics.budget.labels("paused").inc()
                    else:
                        self.metrics.budget.labels("refused").inc()
                    raise refusal(scope, spent, least, self.source.now())
                case Admission.LOST:
                    await self._read(scope)
                case Admission.READING:
                    await asyncio.sleep(LOOK_SECONDS)
        raise _unknown()

    async def begin(self, held: Held, estimate: Amounts | None = None) -> None:
        """Write to the `jobs` topic that a model call begins, and check that its reservation still exists.

        Raises:
            Unavailable: either step has failed, so the call must not be made.
        """
        try:
            await self.log.write(held.origin.job_id, held.as_fact(estimate))
        except BusError as error:
            raise Unavailable("Kafka", str(error), "See `convoy doctor`") from error
        for name, epoch in held.epochs.items():
            confirm_hold = partial(confirm, call_id=held.call_id, epoch=epoch, estimate=estimate)
            is_confirmed = await self.states.change(name, confirm_hold)
            if not is_confirmed:
                raise _unknown()

    async def renew(self, held: Held, estimate: Amounts, *, is_logged: bool) -> None:
        """Extend a running call's reservation, and store the cost to assume if this worker dies.

        The estimate goes to Redis, and to the `jobs` topic too if the call `is_logged` there. Errors are
        ignored.
        """
        with suppress(Unavailable, BusError):  # the last estimate stays
            for name in held.epochs:
                await self.states.change(name, lambda state, now: renew(state, now, held.call_id, estimate))
        if is_logged:
            with suppress(Unavailable, BusError):
                await self.log.write(held.origin.job_id, held.as_fact(estimate))

    async def end(
        self, held: Held, spent: Amounts, *, is_logged: bool, assumed: tuple[Assumed, ...] = ()
    ) -> None:
        """Release a model call's reservation, and add what it has really `spent` to its budgets.

        If the call `is_logged` on the `jobs` topic, its end is written there first, so that a rebuilt budget
        includes the cost. If a write fails, the call counts at its last estimate.
        """
        await run_to_end(self._end(held, spent, is_logged, assumed), PATIENCE_SECONDS)

    async def _end(self, held: Held, spent: Amounts, is_logged: bool, assumed: tuple[Assumed, ...]) -> None:
        job_id = held.origin.job_id
        try:
            if is_logged:
                ended = CallEnded(call_id=held.call_id, spent=spent, assumed=assumed, model=held.model)
                await self.log.write(job_id, ended)
            for name in held.epochs:
                settle_hold = partial(settle, call_id=held.call_id, spent=spent)
                await patiently(partial(self.states.change, name, settle_hold))
        except (Unavailable, BusError) as error:
            if is_logged:  # any other hold expires without a cost
                self.metrics.budget.labels("unsettled").inc()
                logger.warning("failed to record a model call's cost, so its estimate counts: %s", error)

    def cut_off(self, held: Held, tokens: int) -> OverBudget | CeilingReached:
        """Return the error for a reply that was cut off after `tokens`, because the budget paid for no more.

        It is `CeilingReached` if a new day would leave clearly more room, and otherwise `OverBudget`.
        """
        scope = held.tightest
        # With no more room than today, each day would pay for the same useless reply.
        if fits_another_day(scope, held.worst + held.worst):
            return ceiling_reached(scope, self.source.now())
        reason = f"the reply was cut off after {tokens:,} tokens, since no more could be paid for"
        return scope.over_budget(f"used up: {reason}")

    async def check_start(self, origin: Origin) -> None:
        """Raise `CeilingReached` if a daily ceiling is too nearly used up to start a coding agent.

        The agent would take a slot and a checkout, only to have its first call refused.
        """
        now = self.source.now()
        own_need = self._refused.get(origin.task_id, 0)
        origin = await self.with_ceilings(origin)
        for scope in day_scopes(origin.ceilings, origin.owner, day_of(now)):
            left, refused = await self.states.change(scope.name, partial(room, budget=scope.budget))
            cap = cap_of(scope.budget).nano_usd
            lacks_own_need = left < own_need <= cap
            is_nearly_used_up = left < min(refused, START_SHARE * cap)
            if lacks_own_need or is_nearly_used_up:
                raise ceiling_reached(scope, now)

    async def check(self, origin: Origin) -> None:
        """Raise the errors of `hold` if a budget or ceiling of the caller is used up. Reserve nothing."""
        origin = await self.with_ceilings(origin)
        if origin.has_cap:
            held = await self.hold(origin, Amounts(), Need(Amounts(), ANYTHING))
            await self.end(held, Amounts(), is_logged=False)

    async def book(self, origin: Origin, spent: Amounts, assumption: str = "", model: str = "") -> None:
        """Add a cost that was not reserved beforehand to the caller's budgets, even if it exceeds them.

        Raises:
            Unavailable: a scope's state is not known, or the log can't be written.
        """
        if not origin.has_cap or spent == Amounts():
            return
        day = day_of(self.source.now())
        unlimited = [replace(scope, budget=Budget()) for scope in scopes_of(origin, day)]
        held = await self._hold_all(origin, day, unlimited, spent, None, may_pause=False)
        try:
            await self.begin(held)
        finally:
            assumed = (Assumed(nano_usd=spent.nano_usd, reason=assumption),) if assumption else ()
            await self.end(replace(held, model=model), spent, is_logged=True, assumed=assumed)

    async def _read(self, scope: Scope) -> None:
        """Read a lost state from the log, unless another call is reading it."""
        epoch = uuid.uuid4().hex
        change = self.states.change
        if not await change(scope.name, lambda s, now: begin_reading(s, now, epoch, READING_SECONDS)):
            return
        ledger = None
        try:
            async with asyncio.timeout(READING_SECONDS):
                if scope.account:
                    ledger = await self.log.account_ledger(scope.account)
                elif scope.group is not None:
                    ledger = await self.log.group_ledger(*scope.group)
                elif scope.day is None:
                    ledger = await self.log.ledger(scope.name)
                else:
                    ledger = await self.source.ledger(scope.day, scope.name)
        except TimeoutError:
            raise _unknown() from None
        finally:
            if await change(scope.name, lambda s, now: end_reading(s, now, epoch, ledger)):
                event = "rebuilt" if ledger and ledger.calls else "opened"
                self.metrics.budget.labels(event).inc()


def _held_by_others(scope: Scope, may_pause: bool) -> Unavailable:
    is_shared = scope.day is not None or scope.group is not None
    reason = f"calls in flight hold what is left of {scope.title if is_shared or scope.account else 'it'}"
    if may_pause and is_shared:
        return CeilingReached(reason, "Wait for them", WAIT_SECONDS)
    return Unavailable("budget", reason, "Wait for them", retry_within=WAIT_SECONDS)


def _unknown() -> Unavailable:
    reason = "what has been spent is not known: it is being read from the log"
    return Unavailable("budget", reason, "Is `convoy projector` running? See `convoy doctor`")


class BudgetMeter(Meter):
    """Adds up the cost of a model call's HTTP requests, and refuses a retry beyond its reservation."""

    def __init__(self, budgets: Budgets, held: Held, attempt: Amounts) -> None:
        """`attempt` is the worst case of one request."""
        self._budgets = budgets
        self._held = held
        self._attempt = attempt
        self.assumed: tuple[Assumed, ...] = ()
        self.spent = Amounts()
        self.is_logged = False
        """Whether a fact about this call may be on the log."""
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
        if self._running:
            return self._with(self._running(RENEW_SECONDS))
        return self.spent

    def _with(self, more: Amounts) -> Amounts:
        # A process that notices its deadline late has not made a longer call.
        both = self.spent + more
        return msgspec.structs.replace(both, ms=min(both.ms, self._held.worst.ms))

    @override
    def count(self, spent: Amounts, assumption: str = "", failure: str = "") -> None:
        if spent.tokens:
            self._budgets.paid_failures[self._held.origin.job_id] = failure
        if assumption and spent.nano_usd:
            self.assumed += (Assumed(nano_usd=spent.nano_usd, reason=assumption),)
        self.spent = self._with(spent)
        self._running = None


class BudgetedProvider(ProviderWrapper):
    """A provider whose calls are paid for by their job's budget, within the fleet's ceilings."""

    def __init__(
        self, provider: Provider, role: Role, price: Price | None, budgets: Budgets, attempts: int = ATTEMPTS
    ) -> None:
        """`attempts` is how many requests the provider makes for one call at most."""
        super().__init__(provider)
        self._price = price
        self._budgets = budgets
        self._role = role
        self._attempts = attempts

    @override
    async def call(self, request: Call) -> Reply:
        """Reserve the most that the model call can cost, make the call, and book its real cost.

        Raises:
            OverBudget: the job's budget is used up; no call was made.
            Unavailable: other calls have reserved the rest, or the spending is not known; no call was made.
        """
        origin = await self._origin_of(request)
        request = replace(request, origin=origin)
        if origin is None or not origin.has_cap:
            return await self._provider.call(request)
        price = price_for(request, self._role, self._price)
        worst, need = demand_of(request, price, self._attempts)
        held = await self._budgets.hold(origin, worst, need, may_pause=request.forwarded is None)
        paid = fitted(request, price, held.worst)
        meter = BudgetMeter(self._budgets, held, worst_of(paid, price))

        def as_asked(reply: Reply) -> Reply | None:
            """Return the reply as that of the original prompt; None if the lowered limit has cut it off."""
            if request.forwarded is not None or paid.max_output_tokens == request.max_output_tokens:
                return reply
            if reply.stop is Stop.TRUNCATED:
                return None
            usage = msgspec.structs.replace(reply.usage, prompt_sha256=fingerprint(self.name, request))
            return replace(reply, usage=usage)

        def pass_on(reply: Reply) -> None:
            if request.on_reply and (whole := as_asked(reply)):
                request.on_reply(whole)

        renewing = asyncio.create_task(meter.keep())
        try:
            reply = as_asked(await self._provider.call(replace(paid, meter=meter, on_reply=pass_on)))
            if reply is None:
                raise self._budgets.cut_off(held, paid.max_output_tokens)
            return reply
        finally:
            renewing.cancel()
            await self._budgets.end(held, meter.spent, is_logged=meter.is_logged, assumed=meter.assumed)
            await asyncio.wait([renewing])

    async def _origin_of(self, request: Call) -> Origin | None:
        """Return a call's origin with the ceilings that limit it. None of them stops a free call."""
        if request.origin is None:
            return None
        if is_free(self._price) and not worst_of(request, self._price).nano_usd:  # a web search has a fee
            return replace(request.origin, ceilings=Ceilings())
        return await self._budgets.with_ceilings(request.origin)
