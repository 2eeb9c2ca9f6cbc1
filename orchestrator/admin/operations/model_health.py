"""Checks the roles' models for `convoy doctor`, by asking the providers and reading the state in Redis.

The findings show whether the provider accepts the key and knows the model. For each set of roles with the
same models, they also show the circuit breaker's state, the cause of the last failure, the rate limits, and
the request features that the server has rejected.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Iterator, Sequence
from dataclasses import replace

from redis.asyncio import Redis
from redis.exceptions import RedisError

from codeconvoy.orchestrator.admin.operations.findings import Finding, Grade, ModelState, bad, good
from codeconvoy.orchestrator.fleet.addresses import Connection
from codeconvoy.orchestrator.fleet.announcing import presence_of
from codeconvoy.orchestrator.fleet.redis_client import open_redis
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.roles import CODING_AGENT, Role
from codeconvoy.workers.coding.programs.program import model_of
from codeconvoy.workers.llm.prices import MODEL_PROVIDERS
from codeconvoy.workers.llm.provider import Call, CallFailed, Credentials, Failure, Message, server_of
from codeconvoy.workers.llm.providers.dialect import Dialect
from codeconvoy.workers.llm.safeguards.adapting import AdaptingProvider
from codeconvoy.workers.llm.safeguards.breaker import BreakerState, Circuit, circuit
from codeconvoy.workers.llm.safeguards.chain import (
    breaker_limits,
    concurrent_requests,
    rates_of,
    shared_states,
)
from codeconvoy.workers.llm.safeguards.concurrency import RunningRequests, limit_of
from codeconvoy.workers.llm.safeguards.rate_limit import LineState, take_place
from codeconvoy.workers.llm.safeguards.shared_state import LocalAtomicMap
from codeconvoy.workers.roles.factory import open_provider
from codeconvoy.workers.roles.start_check import check_models


async def diagnose_models(
    roles: Sequence[Role], credentials: Credentials, connection: Connection | None
) -> AsyncIterator[Finding]:
    """Yield findings about the roles' models: whether their keys work, their breakers and their rates.

    Roles that call no model are skipped. Without a `connection` to Redis, only the keys are checked.
    """
    asking = [role for role in roles if _models(role)]
    if not asking:
        return
    async for finding in _verify_keys(asking, credentials):
        yield finding
    if connection is None:
        return
    try:
        async with open_redis(connection.redis) as redis:
            seconds, micros = await redis.time()
            now = seconds + micros / 1e6
            states = [(role, await _states(role, redis, connection.prefix, now)) for role in asking]
    except BadInput:
        return  # the check of Redis has reported it
    except RedisError, OSError, Unavailable:
        text = "Redis is unavailable: each process uses its own breakers and rate limits"
        yield Finding("limits", Grade.NOTE, text, "Check CONVOY_REDIS and that it runs")
        return
    yield good("limits", "breakers and rate limits are shared through Redis")
    for finding in _findings(states):
        yield finding


def diagnose_servers(roles: Sequence[Role]) -> Iterator[Finding]:
    presences = {role.name: presence_of(role) for role in roles if _models(role)}
    if presences:
        yield good(
            "servers",
            "; ".join(f"{name}: {', '.join(presence.servers)}" for name, presence in presences.items()),
        )
    for assumption in sorted({text for presence in presences.values() for text in presence.assumptions}):
        yield Finding("price", Grade.NOTE, assumption, "For budgets in money, set price_in and price_out")


async def _verify_keys(roles: Sequence[Role], credentials: Credentials) -> AsyncIterator[Finding]:
    """Ask the servers whether they accept each key and model. Equal findings are yielded once."""
    by_server: dict[str, Finding] = {}
    servers: list[str] = []
    for checks in (await check_models(roles, credentials)).values():
        for check in checks:
            if check.bad is not None:
                by_server.setdefault(check.server, bad("model", check.bad))
            elif check.note:
                note = f"{check.server} could not be queried for its model: {check.note}"
                by_server.setdefault(check.server, Finding("model", Grade.NOTE, note, _LATER))
            else:
                servers.append(check.server)
    for finding in by_server.values():
        yield finding
    if known := sorted(set(servers) - by_server.keys()):
        yield good("model", f"key and model are known: {', '.join(known)}")


_LATER = "If it is an outage, wait; if the server has no model endpoint, set check_at_start = false"


async def call_models(roles: Sequence[Role], credentials: Credentials) -> Sequence[Finding]:
    """Send a short request to each model that these roles ask. It costs a few tokens.

    Coding agents and roles that ask no model are passed over.
    """
    called = [model for role in roles if role.provider != CODING_AGENT for model in _models(role)]
    models = {(server_of(model), model.options.get("key", "")): model for model in called}
    return await asyncio.gather(*(_call(model, credentials) for model in models.values()))


def remedy_for_call(failed: CallFailed) -> str:
    return _CALL_REMEDIES.get(failed.failure, "See the status of its provider, and try again")


async def _call(role: Role, credentials: Credentials) -> Finding:
    provider = open_provider(role, credentials)
    server = server_of(role)
    adapting = AdaptingProvider(provider, server, LocalAtomicMap[Dialect](time.monotonic), role.options)
    request = Call(role.model, "", (Message("user", "Say yes."),), CALL_TOKENS, deadline_seconds=CALL_SECONDS)
    try:
        usage = (await adapting.call(request)).usage
    except CallFailed as failed:
        return Finding("model call", Grade.BAD, failed.reason, remedy_for_call(failed))
    finally:
        await provider.close()
    return good("model call", f"{server} answered, {usage.tokens_in} tokens in, {usage.tokens_out} out")


CALL_TOKENS = 16
"""The output limit of a test call, in tokens: the smallest that all APIs accept."""
CALL_SECONDS = 60.0
"""The timeout of a test call, in seconds. It allows for loading a model."""
_CALL_REMEDIES = {
    Failure.KEY: "Correct its key, or the rights of the key",
    Failure.QUOTA: "Add credit to the account of its key",
    Failure.REJECTED: "Correct the model or its options in the roles file (CONVOY_ROLES)",
    Failure.GARBLED: "Check base_url and the option api: the server does not speak this API",
}


def _models(role: Role) -> list[Role]:
    return [variant for _, variant in model_of(role).by_provider() if variant.provider in MODEL_PROVIDERS]


async def _states(role: Role, redis: Redis, prefix: str, now: float) -> tuple[ModelState, ...]:
    """Return the states of a role's models. `now` is the time of Redis."""
    breakers = shared_states(redis, prefix, "breaker", BreakerState)
    lines = shared_states(redis, prefix, "line", LineState)
    places = shared_states(redis, prefix, "places", RunningRequests)
    dialects = shared_states(redis, prefix, "dialect", Dialect)
    states = []
    for variant in _models(role):
        name = server_of(variant)
        state = _state(variant, await breakers.look(name), await lines.look(name), now)
        at_once = limit_of(await places.look(name), now, concurrent_requests(variant))
        refused = (await dialects.look(name) or Dialect()).refused
        states.append(replace(state, requests_at_once=at_once, refused=refused))
    return tuple(states)


def _state(role: Role, breaker: BreakerState | None, line: LineState | None, now: float) -> ModelState:
    limits = breaker_limits(role)
    rates = rates_of(role)
    share = line.share if line else 1.0
    opened = breaker.opened_at if breaker else None
    open_seconds = max(0.0, opened + limits.open_seconds - now) if opened is not None else 0.0
    failures = breaker.failures if breaker else 0
    cause = breaker.cause if breaker else ""
    return ModelState(
        provider=server_of(role),
        breaker=circuit(breaker, now, limits),
        open_seconds=open_seconds,
        failures=failures,
        cause=cause,
        requests_per_minute=rates.requests_per_minute * share,
        tokens_per_minute=rates.tokens_per_minute * share,
        share=share,
        line_seconds=take_place(line, now, rates, 0)[1],
        requests_at_once=0,
        refused=(),
    )


def _findings(states: Sequence[tuple[Role, tuple[ModelState, ...]]]) -> list[Finding]:
    alike: dict[tuple[ModelState, ...], list[str]] = {}
    for role, models in states:
        alike.setdefault(models, []).append(role.name)
    return [_finding(names, models) for models, names in alike.items()]


def _finding(roles: Sequence[str], models: tuple[ModelState, ...]) -> Finding:
    text = f"{', '.join(roles)}: {'; then '.join(map(_describe_model, models))}"
    closed = [model.breaker == Circuit.CLOSED for model in models]
    if all(closed):
        if not any(model.cause for model in models):
            return Finding("breaker", Grade.GOOD, text, models=models)
        return Finding(
            "breaker", Grade.NOTE, text, "Check that cause. The next successful call clears this note", models
        )
    if any(closed):
        remedy = "Another provider of the role is asked meanwhile. See the status of this one"
        return Finding("breaker", Grade.NOTE, text, remedy, models)
    place = f"[[roles.{roles[0]}.next]]"
    remedy = f"Tasks wait, without using up attempts. See the provider's status, or add another in {place}"
    grade = Grade.BAD if all(model.breaker == Circuit.OPEN for model in models) else Grade.NOTE
    return Finding("breaker", grade, text, remedy, models)


def _describe_model(model: ModelState) -> str:
    parts = [f"{model.provider} {_breaker(model)}", _rate(model)]
    if model.requests_at_once:
        parts.append(f"{model.requests_at_once} at a time")
    if model.refused:
        parts.append(f"asked without {', '.join(model.refused)}")
    return ", ".join(parts)


def _breaker(model: ModelState) -> str:
    """Return the state of the breaker, and why the last call failed; also if that opened nothing."""
    times = f"{model.failures} failures in a row" if model.failures > 1 else "a failure"
    cause = f": {model.cause}" if model.cause else ""
    match model.breaker:
        case Circuit.OPEN:
            return f"OPEN for {model.open_seconds:.0f} s more, after {times}{cause}"
        case Circuit.HALF_OPEN:
            return f"HALF_OPEN, the next call is a probe, after {times}{cause}"
    if model.cause:
        return f"CLOSED, after {times}{cause}"
    return "CLOSED"


def _rate(model: ModelState) -> str:
    set_rates = ((model.requests_per_minute, "requests"), (model.tokens_per_minute, "tokens"))
    rates = [f"{number:,.0f} {what} a minute" for number, what in set_rates if number]
    description = " and ".join(rates) or "no rate set"
    if rates and model.share < 1:
        description += f" ({model.share:.0%} of what is set, after rate limits)"
    if model.line_seconds >= 1:
        return f"{description}, a queue of {model.line_seconds:.0f} s"
    return description
