"""Wraps a model provider in all safeguards. A call passes them in this order, from the outside in:

    a copy of the call is kept
      recorded replies and single flight
        the account's usage limit
          budget and ceilings: the worst case is held, and then settled; without any, the cost is logged
            retries within one deadline, and in each attempt:
              circuit breaker → place in line → place among the requests that the model answers at a time →
                the request, and again without what the server refuses of it; metered, counted, its reply
                without our secrets

All of these are fleet-wide, in Redis. If Redis is unavailable, each process uses its own breaker, rate
limiter and concurrency limit, and calls with a budget wait.
"""

import asyncio
import logging
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import StrEnum
from functools import partial
from typing import override

import msgspec
from redis.asyncio import Redis

from codeconvoy.schemas.roles import Role
from codeconvoy.workers.credentials.redact import PATTERN_REDACTOR, Redactor
from codeconvoy.workers.llm.metrics import ModelMetrics
from codeconvoy.workers.llm.prices import price_of
from codeconvoy.workers.llm.prompt_store import PromptStore
from codeconvoy.workers.llm.provider import (
    FINAL,
    Call,
    CallFailed,
    Failure,
    Provider,
    ProviderWrapper,
    Reply,
    Stop,
    server_of,
)
from codeconvoy.workers.llm.providers.dialect import Dialect
from codeconvoy.workers.llm.providers.usage_limits import LONGEST_USAGE_LIMIT
from codeconvoy.workers.llm.safeguards import usage_limit
from codeconvoy.workers.llm.safeguards.adapting import AdaptingProvider
from codeconvoy.workers.llm.safeguards.breaker import (
    FAILURES,
    OPEN_SECONDS,
    BreakerLimits,
    BreakerState,
    BreakingProvider,
    Circuit,
    circuit,
)
from codeconvoy.workers.llm.safeguards.budget import (
    NO_CEILINGS,
    NO_LOG,
    BudgetedProvider,
    BudgetLog,
    Budgets,
    CeilingSource,
)
from codeconvoy.workers.llm.safeguards.budget_state import BudgetState
from codeconvoy.workers.llm.safeguards.concurrency import ConcurrentProvider, RunningRequests
from codeconvoy.workers.llm.safeguards.cost_log import CostLoggingProvider
from codeconvoy.workers.llm.safeguards.metered import MeteredProvider
from codeconvoy.workers.llm.safeguards.prompt_storing import StoringProvider
from codeconvoy.workers.llm.safeguards.rate_limit import LimitedProvider, LineState, Rates
from codeconvoy.workers.llm.safeguards.recorded_replies import TTL_SECONDS, RecordedProvider, RedisReplies
from codeconvoy.workers.llm.safeguards.redacting import RedactingProvider
from codeconvoy.workers.llm.safeguards.retry import ATTEMPTS, RetryingProvider
from codeconvoy.workers.llm.safeguards.shared_state import (
    AtomicMap,
    FallbackAtomicMap,
    LocalAtomicMap,
    RedisAtomicMap,
    VolatileAtomicMap,
)
from codeconvoy.workers.llm.safeguards.traced import TracedProvider, WatchedProvider
from codeconvoy.workers.runtime.bus.tracing import OFF, Tracing
from codeconvoy.workers.waiting.backoff import sleep_unless

KEEP_SECONDS = 3_600
"""Time for which an unused breaker or rate limiter is kept."""

KEEP_DIALECT_SECONDS = 86_400
"""Time for which a server's refused features are remembered. It may have been upgraded since."""

KEEP_BUDGET_SECONDS = 86_400
"""Time for which an unused budget is kept. Afterwards it is rebuilt from the log."""

WATCH_SECONDS = 5.0
"""Interval between reads of the breakers."""

_CANCELLED = "cancelled"
"""The outcome of a request that was given up before its end."""

_FINAL = frozenset(failure.value for failure in FINAL)

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Switch:
    """A failover from one provider to the next."""

    name: str
    following: str
    why: str
    """The kind of failure: `unavailable`, that of the call, or that of the answers; `error` for others."""
    reason: str


class CountedProvider(ProviderWrapper):
    def __init__(self, provider: Provider, role: str, model: str, metrics: ModelMetrics) -> None:
        super().__init__(provider)
        self._model = model
        self._metrics = metrics
        # They are exposed before the first call: `increase` and `rate` take no notice of a first value.
        for outcome in (*Stop, *Failure, _CANCELLED):
            metrics.calls.labels(model, outcome)
        metrics.moved.expose(role)
        self._seconds = metrics.seconds.labels(model)
        self._in, self._cached, self._out = (
            metrics.tokens.labels(role, model, kind) for kind in ("in", "cached", "out")
        )

    @override
    async def call(self, request: Call) -> Reply:
        clock = asyncio.get_running_loop().time
        began = clock()
        outcome = _CANCELLED
        try:
            reply = await self._provider.call(request)
            outcome = str(reply.stop)
        except CallFailed as failed:
            outcome = str(failed.failure)
            raise
        except asyncio.CancelledError:
            self._metrics.moved.cancelled(request)
            raise
        finally:
            self._seconds.observe(clock() - began)
            self._metrics.calls.labels(self._model, outcome).inc()
        usage = reply.usage
        self._metrics.moved.finished(request, usage)
        self._in.inc(max(0, usage.tokens_in - usage.tokens_cached))
        self._cached.inc(usage.tokens_cached)
        self._out.inc(usage.tokens_out)
        return reply


@dataclass(slots=True)
class Chain:
    """Wraps model providers in all safeguards, such as budget and retries, for one process."""

    redis: Redis | None
    """None outside a fleet: all states are in this process, and no reply is recorded."""
    prefix: str
    metrics: ModelMetrics
    clock: Callable[[], float]
    tracing: Tracing = OFF
    budget_log: BudgetLog = NO_LOG
    redact: Redactor = PATTERN_REDACTOR
    prompts: PromptStore | None = None
    """Stores copies of prompts; None if no copies are kept."""
    now: Callable[[], int] = lambda: time.time_ns() // 1_000_000
    """Returns the current time, in milliseconds since the epoch."""
    ceilings: CeilingSource = NO_CEILINGS
    _budgets: Budgets | None = field(default=None, init=False)
    _is_shared: bool = field(default=True, init=False)
    _logged: set[tuple[str, str]] = field(default_factory=set, init=False)
    """Configuration failures that were already logged, by provider."""
    _breakers: dict[str, tuple[AtomicMap[BreakerState], BreakerLimits]] = field(
        default_factory=dict, init=False
    )

    def around(self, role: Role, provider: Provider, attempts: int = ATTEMPTS) -> Provider:
        """Wrap a role's provider in all safeguards. `attempts` limits the requests of one call."""
        server = server_of(role)
        limits = breaker_limits(role)
        rates = rates_of(role)
        price = price_of(role)
        redacting = RedactingProvider(provider, self.redact)
        traced = TracedProvider(redacting, role.options.get("base_url", ""), self.tracing)
        counted = CountedProvider(traced, role.name, role.model, self.metrics)
        metered = MeteredProvider(counted, role, price, self.metrics, self.clock)
        dialects = self.states("dialect", Dialect, KEEP_DIALECT_SECONDS)
        adapting = AdaptingProvider(metered, server, dialects, role.options)
        places = self.states("places", RunningRequests)
        most = concurrent_requests(role)
        concurrent = ConcurrentProvider(adapting, server, places, most)
        limited = LimitedProvider(
            concurrent, server, self.states("line", LineState), rates, self._waited(role.model)
        )
        breakers = self.states("breaker", BreakerState)
        self._breakers[server] = breakers, limits
        breaking = BreakingProvider(limited, server, breakers, limits, self.redact)
        watched = WatchedProvider(breaking, self.tracing)
        retrying = RetryingProvider(watched, attempts)
        logged = CostLoggingProvider(retrying, self.budget_log)
        paid = BudgetedProvider(logged, role, price, self.budgets(), attempts)
        allowed = usage_limit.UsageLimitedProvider(paid, role, self.usage_limits())
        recorded = self._recorded(role, allowed)
        if self.prompts is None:
            return recorded
        return StoringProvider(recorded, server, self.prompts, self.metrics, self.redact, self.now)

    def usage_limits(self) -> usage_limit.UsageLimits:
        states = self.states(usage_limit.MAP_NAME, usage_limit.UsageLimit, int(LONGEST_USAGE_LIMIT))
        return usage_limit.UsageLimits(states, self.now)

    def count(self, problem: StrEnum) -> None:
        self.metrics.flaws.labels(str(problem)).inc()

    def switched(self, switch: Switch) -> None:
        """Count a failover to the next provider. Log it once if its cause is permanent."""
        self.metrics.failovers.labels(switch.name, switch.following, switch.why).inc()
        attributes = {"convoy.failover.from": switch.name, "convoy.failover.to": switch.following}
        self.tracing.event("convoy.failover", {**attributes, "error.type": switch.why})
        if switch.why in _FINAL and (switch.name, switch.why) not in self._logged:
            self._logged.add((switch.name, switch.why))
            logger.warning(
                "%s refuses calls, failing over to %s: %s", switch.name, switch.following, switch.reason
            )

    def _waited(self, model: str) -> Callable[[float], None]:
        seconds = self.metrics.line_seconds.labels(model)

        def waited(wait: float) -> None:
            seconds.observe(wait)
            if wait > 0:
                self.tracing.event(
                    "convoy.line", {"gen_ai.request.model": model, "convoy.line.seconds": wait}
                )

        return waited

    async def watch(self, stop: asyncio.Event) -> None:
        """Export the state of the breakers until `stop` is set, also while this process makes no call."""
        while not stop.is_set():
            for server, (states, limits) in tuple(self._breakers.items()):
                now = await states.change(server, partial(_seen, limits))
                for candidate in Circuit:
                    self.metrics.breakers.labels(server, str(candidate)).set(candidate is now)
            await sleep_unless(stop, WATCH_SECONDS)

    def _recorded(self, role: Role, provider: Provider) -> Provider:
        if self.redis is None:
            return provider
        ttl = int(role.options.get("reply_ttl_seconds", TTL_SECONDS))
        replies = RedisReplies(self.redis, self.prefix, ttl)
        return RecordedProvider(
            provider, server_of(role), replies, self.metrics, self.tracing, self.redact, ttl, self.clock
        )

    def budgets(self) -> Budgets:
        """Return this process's `Budgets`, and create them at the first call.

        In a fleet they have no local fallback if Redis is unavailable: another process may have spent the
        money.
        """
        if self._budgets is None:
            states: AtomicMap[BudgetState] = LocalAtomicMap(self.clock)
            if self.redis is not None:
                states = budget_states(self.redis, self.prefix)
            self._budgets = Budgets(states, self.budget_log, self.metrics, self.ceilings)
        return self._budgets

    def states[S: msgspec.Struct](
        self, what: str, kind: type[S], keep_seconds: int = KEEP_SECONDS
    ) -> AtomicMap[S]:
        """Return the Redis map in which the fleet shares one kind of a safeguard's state, such as `breaker`.

        A map in this process takes its place while Redis is unavailable, and outside a fleet.
        """
        if self.redis is None:
            return LocalAtomicMap(self.clock)
        shared = shared_states(self.redis, self.prefix, what, kind, keep_seconds)
        return FallbackAtomicMap(shared, LocalAtomicMap(self.clock), self._note_access)

    def _note_access(self, shared: bool) -> None:
        """Log once when Redis becomes unavailable, and once when it is back."""
        if shared != self._is_shared:
            self._is_shared = shared
            self.metrics.shared.set(shared)
            if shared:
                logger.warning("Redis is available again: using the fleet's circuit breakers and rate limits")
            else:
                logger.warning("Redis is unavailable: using local circuit breakers and rate limits")


def breaker_limits(role: Role) -> BreakerLimits:
    return BreakerLimits(
        int(role.options.get("breaker_failures", FAILURES)),
        float(role.options.get("breaker_seconds", OPEN_SECONDS)),
    )


def rates_of(role: Role) -> Rates:
    options = role.options
    return Rates(float(options.get("requests_per_minute", 0)), float(options.get("tokens_per_minute", 0)))


def concurrent_requests(role: Role) -> int:
    """Return the role's limit on concurrent requests; 0 if it has none."""
    return int(role.options.get("concurrent_requests", 0))


def shared_states[S: msgspec.Struct](
    redis: Redis, prefix: str, what: str, kind: type[S], keep_seconds: int = KEEP_SECONDS
) -> RedisAtomicMap[S]:
    """Return the Redis map in which the fleet shares one kind of a safeguard's state, without a fallback.

    `what` names the kind, such as `breaker`, `line` (the rate limit) or `places` (the concurrency limit).
    """
    return RedisAtomicMap(redis, f"{prefix}:{what}", kind, keep_seconds)


def budget_states(redis: Redis, prefix: str) -> AtomicMap[BudgetState]:
    return VolatileAtomicMap(redis, f"{prefix}:budget", BudgetState, KEEP_BUDGET_SECONDS)


async def forget_budget_states(redis: Redis, prefix: str) -> None:
    """Delete all budget states in Redis, so that the next calls rebuild them from the `jobs` topic."""
    async for key in redis.scan_iter(f"{{{prefix}:budget:*", count=1_000):
        await redis.unlink(key)


def _seen(limits: BreakerLimits, state: BreakerState | None, now: float) -> tuple[BreakerState, Circuit]:
    return state or BreakerState(), circuit(state, now, limits)
