"""Which roles have a running worker, and which model servers that worker calls.

A command can't know the servers from its own environment: the workers may have been started with another one.
"""

import asyncio
from collections.abc import Iterable, Mapping
from contextlib import suppress

import msgspec
from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.schemas import decoding
from codeconvoy.schemas.roles import Role
from codeconvoy.workers.agents.coding.program import model_of
from codeconvoy.workers.agents.coding.subscriptions import uses_subscription, vendor_servers
from codeconvoy.workers.backoff import sleep_unless
from codeconvoy.workers.llm.clouds.cloud import TITLES, cloud_of
from codeconvoy.workers.llm.prices import MODEL_PROVIDERS, budget_price
from codeconvoy.workers.llm.provider import host_of
from codeconvoy.workers.llm.providers.servers import NO_KEY, url_of

ANNOUNCE_SECONDS, KEEP_SECONDS = 10.0, 40


class Presence(msgspec.Struct, frozen=True):
    """A worker's announcement of its role."""

    servers: tuple[str, ...] = ()
    """The servers of the role, in the order in which they are asked."""
    assumptions: tuple[str, ...] = ()
    """About the prices of the models that the role names."""
    is_subscription: bool = False


def presence_of(role: Role) -> Presence:
    """Describe the model servers of a role."""
    if uses_subscription(role):
        hosts = " and ".join(map(host_of, vendor_servers(role))) or "its vendor"
        return Presence((f"{hosts} directly, with a subscription",), is_subscription=True)
    model = model_of(role)
    models = [one for _, one in model.by_provider() if one.provider in MODEL_PROVIDERS]
    # A coding agent's model is known only from its requests.
    assumptions = (budget_price(one).assumption for one in models if model is role)
    return Presence(tuple(map(_server, models)), tuple(filter(None, assumptions)))


def _server(role: Role) -> str:
    if (cloud := cloud_of(role)) is not None:
        return f"{TITLES[cloud.platform]} at {host_of(url_of(role))}"
    return host_of(url_of(role)) + " without a key" * (role.options.get("key") == NO_KEY)


async def announce(fleet: Fleet, role: str, stop: asyncio.Event) -> None:
    """Show that a worker of a role is running, until `stop` is set."""
    declared = fleet.roles.get(role)
    presence = msgspec.json.encode(presence_of(declared) if declared else Presence())
    while not stop.is_set():
        with suppress(RedisError, OSError):  # while Redis is unavailable, nobody can look either
            await fleet.redis.set(_key(fleet, role), presence, ex=KEEP_SECONDS)
        await sleep_unless(stop, ANNOUNCE_SECONDS)


async def running_workers(fleet: Fleet, roles: Iterable[str]) -> Mapping[str, Presence]:
    """Return those of the roles whose worker was running within the last `KEEP_SECONDS`."""
    found = {role: await fleet.redis.get(_key(fleet, role)) for role in roles}
    return {role: decoding.from_json(raw, type=Presence) for role, raw in found.items() if raw}


def _key(fleet: Fleet, role: str) -> str:
    return f"{fleet.redis_prefix}:worker:{role}"
