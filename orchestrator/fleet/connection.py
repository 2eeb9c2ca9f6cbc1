"""Connects to a fleet, with the roles, keys and codec that the settings name."""

import os
import re
import socket
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace

from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.accounts import accounts_of, with_accounts
from codeconvoy.orchestrator.fleet.addresses import find_connection, is_on_demand, read_connection
from codeconvoy.orchestrator.fleet.fleet import Fleet, wrong_partitions
from codeconvoy.orchestrator.fleet.fleet_version import mismatch, own_version, read_version
from codeconvoy.orchestrator.fleet.old_format import refuse_old_format
from codeconvoy.orchestrator.fleet.places import read_places
from codeconvoy.orchestrator.fleet.redis_client import check_redis, open_redis, redis_unavailable
from codeconvoy.orchestrator.fleet.settings import Settings, load_settings
from codeconvoy.orchestrator.fleet.telemetry import tracing
from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.encoding.registry import ConfluentRegistry
from codeconvoy.schemas.errors import ConvoyError
from codeconvoy.schemas.job.state import SERVICE_ROLES
from codeconvoy.schemas.roles import Role
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.credentials.redact import Redactor, url_secrets
from codeconvoy.workers.forge.user_directory import working_in
from codeconvoy.workers.git.moved_project import following_moves
from codeconvoy.workers.git.transport.user_context import USER_DIRECTORY
from codeconvoy.workers.llm.prompt_retention import Keep
from codeconvoy.workers.llm.provider import Credentials
from codeconvoy.workers.roles.pools import pool_queues
from codeconvoy.workers.roles.registry import load_roles
from codeconvoy.workers.runtime.bus.protocol import Bus
from codeconvoy.workers.sandbox.toolchains.shared_files import read_shared_files
lazy from codeconvoy.workers.runtime.bus.kafka.bus import KafkaBus
lazy from codeconvoy.workers.runtime.bus.kafka.client import PATIENCE_SECONDS, RETRY_SECONDS

CLIENT = "client"
"""The kind of a process that is not part of the fleet, such as a command."""
START_SECONDS = 30.0
"""How long a process of the fleet waits for an answer of a broker to which a whole fleet connects at once."""
_SECRET_OPTION = re.compile(r"password|secret|token|\.key\.pem|oauthbearer\.config|jaas", re.IGNORECASE)
"""Names of librdkafka's options whose value is a secret."""
_SECRET_HEADER = re.compile(r"(?:auth|key|token|secret)[\w-]* *: *(?:\w+ )?(\S+)", re.IGNORECASE)
_SECRET_VARIABLE = re.compile(
    r"(?:API_?KEY|ACCESS_?KEY|PRIVATE_?KEY|TOKEN|SECRET|PASSWORD|PASSWD|CREDENTIALS?)\Z", re.IGNORECASE
)


def kafka_settings(settings: Settings, kafka: str) -> Mapping[str, str]:
    """Return librdkafka's options for the broker at `kafka`, with its login if it is the local fleet's."""
    options = {
        name: str(value).lower() if isinstance(value, bool) else str(value)
        for name, value in settings.kafka_options.items()
    }
    if (local := read_connection(settings.data)) is not None and local.kafka == kafka:
        options.update(local.kafka_options)
    return {"group.protocol": settings.group_protocol, **options, "bootstrap.servers": kafka}


def credentials_of(
    settings: Settings, roles: Mapping[str, Role], environment: Mapping[str, str]
) -> Credentials:
    """Return the keys that the roles may use, by name.

    The keys of model vendors are settings; a key that a role's option `key` names is
    NAME_API_KEY in the environment.
    """
    accounts = accounts_of(settings, roles, environment)
    return {name: secret for account in accounts for name, secret in account.credentials.items()}


def redactor_of(
    settings: Settings, roles: Mapping[str, Role], environment: Mapping[str, str], redis: str
) -> Redactor:
    """Return the redactor for every secret that a process with these settings holds. `redis` is its URL."""
    urls = [redis, settings.schema_registry, *environment.values()]
    urls += (
        variant.options.get("base_url", "") for role in roles.values() for _, variant in role.by_provider()
    )
    secrets = credentials_of(settings, roles, environment).values()
    held = [
        *secrets,
        *(value for secret in secrets for value in _SECRET_HEADER.findall(secret)),
        *(str(value) for name, value in settings.kafka_options.items() if _SECRET_OPTION.search(name)),
        *(value for name, value in environment.items() if _SECRET_VARIABLE.search(name)),
        *(secret for url in urls if "://" in url for secret in url_secrets(url)),
        *(text for file in read_shared_files(settings.sandbox_files)[0] for text in file.private_texts),
    ]
    return Redactor(frozenset(filter(None, held)))


def find_redactor(environment: Mapping[str, str]) -> Redactor:
    """Return the redactor for a caller that has no fleet, or has not read its settings yet."""
    settings = Settings.model_construct()
    roles = dict[str, Role]()
    redis = ""
    try:
        settings = load_settings()
        roles |= roles_of(settings)
        redis = find_connection(settings).redis
    except ConvoyError:
        pass  # The caller gets the same error, and reports it. The secrets read so far are still redacted.
    return redactor_of(settings, roles, environment, redis)


def roles_of(settings: Settings) -> Mapping[str, Role]:
    """Return the roles of this fleet; those that call a model with its server and the name of its key.

    Raises:
        BadInput: the roles file or one of its fields can't be used.
    """
    roles = {
        name: replace(role, concurrency=max(role.concurrency, settings.parallel))
        for name, role in load_roles(settings.roles).items()
    }
    return {name: with_accounts(role, settings, os.environ) for name, role in roles.items()}


def codec_of(settings: Settings, topics: Topics, roles: Mapping[str, Role]) -> Codec:
    registry = ConfluentRegistry.connect(settings.schema_registry) if settings.schema_registry else None
    queues = (*roles, *SERVICE_ROLES, *pool_queues(roles, settings.pool_map.names))
    return Codec.create(registry, topics, queues)


async def check_partitions(bus: Bus, topics: Topics) -> None:
    """Check that the logs have the partition count of the settings. With another count, a file or a job would
    be looked for in the wrong partition. Topics that do not exist yet are ignored.

    Raises:
        BadInput: a topic has another count, or needs a migration.
        Unavailable: the broker can't be reached.
    """
    counts = await bus.partition_counts([item.name for item in topics.settings(())])
    if (wrong := wrong_partitions(topics, counts)) is not None:
        raise wrong
    if topics.proposals not in counts:
        await refuse_old_format(bus, topics, Codec.create())


async def _check_version(fleet: Fleet, *, may_be_newer: bool) -> None:
    try:
        version = await read_version(fleet.redis, fleet.redis_prefix)
    except (RedisError, OSError) as error:
        raise redis_unavailable(error) from error
    if refusal := mismatch(own_version(), version, may_be_newer=may_be_newer):
        raise refusal


@asynccontextmanager
async def connect(
    settings: Settings,
    environment: Mapping[str, str],
    process: str = CLIENT,
    instance: str = "",
    *,
    upgrades: bool = False,
) -> AsyncIterator[Fleet]:
    """Yield the fleet that the settings mean, for a process of this kind and name; its clients are closed at
    the end. Only a process of the fleet, or a client that `upgrades` it, may be newer than the fleet.

    Raises:
        BadInput: a setting or a role can't be used, or the fleet has another version.
        Unavailable: the broker, Redis or the schema registry does not answer, or none is set.
    """
    connection = find_connection(settings)
    topics = Topics(connection.prefix, connection.partitions)
    roles = roles_of(settings)
    codec = codec_of(settings, topics, roles)
    answer_seconds = PATIENCE_SECONDS if process == CLIENT else START_SECONDS
    if is_on_demand(settings):  # its address and password are right, so silence means a busy machine
        answer_seconds = RETRY_SECONDS
    client = kafka_settings(settings, connection.kafka)
    if process == CLIENT:  # a process of the fleet repeats a write that timed out; a command has one attempt
        client = {"delivery.timeout.ms": f"{RETRY_SECONDS * 1000:.0f}", **client}
    bus = KafkaBus(client, embedded=connection.embedded, answer_seconds=answer_seconds)
    redis = open_redis(connection.redis)
    fleet = Fleet(
        is_standing=not is_on_demand(settings),
        bus=bus,
        redis=redis,
        redis_prefix=connection.prefix,
        codec=codec,
        topics=topics,
        roles=roles,
        credentials=credentials_of(settings, roles, environment),
        settings=settings.for_workers(connection.kafka, connection.redis),
        redact=redactor_of(settings, roles, environment, connection.redis),
        keep=Keep(settings.keep_prompts_seconds, settings.keep_prompts_megabytes),
    )
    try:
        await check_redis(redis)
        await _check_version(fleet, may_be_newer=upgrades or process != CLIENT)
        with (
            # A worker that was started in a clone must not use that clone's remotes.
            working_in(
                USER_DIRECTORY.get() if process == CLIENT else None, is_own_machine=settings.own_machine
            ),
            following_moves(lambda: read_places(settings.data)),
            tracing(settings, process, instance or f"{socket.gethostname()}-{os.getpid()}") as tracer,
        ):
            yield replace(fleet, tracing=tracer)
    finally:
        await bus.close()
        await redis.aclose()
