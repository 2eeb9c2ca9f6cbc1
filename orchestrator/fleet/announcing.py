"""Announces a running worker in Redis, with its model servers and its slots. `presence` reads that."""

import asyncio
from contextlib import suppress
from dataclasses import replace

import msgspec
from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.presence import KEEP_SECONDS, Presence, digest_shares, presence_key
from codeconvoy.schemas.queues import split_queue
from codeconvoy.schemas.roles import Role
from codeconvoy.workers.coding.programs.program import model_of
from codeconvoy.workers.coding.programs.subscriptions import uses_subscription, vendor_servers
from codeconvoy.workers.llm.clouds.cloud import TITLES, cloud_of
from codeconvoy.workers.llm.prices import MODEL_PROVIDERS, budget_price
from codeconvoy.workers.llm.provider import host_of
from codeconvoy.workers.llm.providers.servers import NO_KEY, url_of
from codeconvoy.workers.runtime.store.worker_slots import WorkerSlots
from codeconvoy.workers.waiting.backoff import sleep_unless

ANNOUNCE_SECONDS = 10.0


def presence_of(role: Role) -> Presence:
    if uses_subscription(role):
        hosts = " and ".join(map(host_of, vendor_servers(role))) or "its vendor"
        return Presence((f"{hosts} directly, with a subscription",), is_subscription=True)
    model = model_of(role)
    models = [variant for _, variant in model.by_provider() if variant.provider in MODEL_PROVIDERS]
    # A coding agent's model is known only from its requests.
    assumptions = (budget_price(variant).assumption for variant in models if model is role)
    return Presence(tuple(map(_server, models)), tuple(filter(None, assumptions)))


def assumed_prices(role: Role, model: str) -> tuple[str, ...]:
    """Return a sentence on the price that the budget assumes for a coding agent's model, if none is known.

    `model` is the job's choice; if it is empty, the role's model counts. Return nothing if no price is
    assumed.
    """
    called = model_of(role)
    model = model or role.model
    if called is role or not model:
        return ()
    if called.provider != "openai" and "-" not in model:  # an alias such as `opus`, which the agent resolves
        return ()
    return tuple(filter(None, [budget_price(replace(called, model=model)).assumption]))


def _server(role: Role) -> str:
    if (cloud := cloud_of(role)) is not None:
        return f"{TITLES[cloud.platform]} at {host_of(url_of(role))}"
    return host_of(url_of(role)) + (" without a key" if role.options.get("key") == NO_KEY else "")


async def announce(fleet: Fleet, queue: str, worker: str, slots: int, stop: asyncio.Event) -> None:
    role, _ = split_queue(queue)
    declared = fleet.roles.get(role)
    described = presence_of(declared) if declared else Presence()
    shared = digest_shares(fleet.settings.sandbox.files, fleet.settings.sandbox.variables)
    presence = msgspec.json.encode(msgspec.structs.replace(described, shared=shared))
    counted = WorkerSlots(fleet.redis, fleet.redis_prefix)
    while not stop.is_set():
        with suppress(RedisError, OSError):  # while Redis is unavailable, the key can't be read either
            await fleet.redis.set(presence_key(fleet.redis_prefix, queue), presence, ex=KEEP_SECONDS)
        await counted.report(queue, worker, slots)
        await sleep_unless(stop, ANNOUNCE_SECONDS)
    await counted.report(queue, worker, slots, seconds=0)
