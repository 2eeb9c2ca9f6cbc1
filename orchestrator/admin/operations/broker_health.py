"""Checks the Kafka broker for `convoy doctor`: its version, topics and ACLs, and which processes run.

It also writes and reads a record on a temporary topic.
"""

import asyncio
import os
import uuid
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AsyncExitStack, suppress

from codeconvoy.orchestrator.admin.operations.broker_admin import BrokerAdmin
from codeconvoy.orchestrator.admin.operations.findings import Finding, Grade, bad, good
from codeconvoy.orchestrator.admin.operations.rights import (
    OPERATOR,
    Operation,
    Pattern,
    Resource,
    Right,
    check_processes,
    rights_by_process,
)
from codeconvoy.orchestrator.fleet.addresses import Connection, is_deployed
from codeconvoy.orchestrator.fleet.connection import kafka_settings, roles_of
from codeconvoy.orchestrator.fleet.fleet import wrong_partitions
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.fleet.versions import why_too_old
from codeconvoy.orchestrator.hosting.processes.access import pools_of
from codeconvoy.schemas.errors import BadInput, ConvoyError, Unavailable
from codeconvoy.schemas.job.state import RUNNER_ROLE, SERVICE_ROLES
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.schemas.topics import MAX_LARGE_RECORD_BYTES, OPTIONAL_SETTINGS, Topics
from codeconvoy.workers.consumers.detector.answers import DETECTOR
from codeconvoy.workers.consumers.job_projector import JOBS
from codeconvoy.workers.consumers.projector import RESULTS, WORKSPACES
from codeconvoy.workers.runtime.bus.kafka.bus import KafkaBus
from codeconvoy.workers.runtime.bus.protocol import Outgoing, TopicPartition

READ_SECONDS = 10.0
_CERTIFICATES = {"ssl.certificate.location", "ssl.certificate.pem", "ssl.keystore.location"}
"""The librdkafka options that can name the client's certificate."""
SHOWN = 4
"""The most names that one finding lists. The others are counted."""
type Allowed = Mapping[tuple[Resource, str], frozenset[str]]
"""The operations that this user may perform on each topic and group."""


async def diagnose_broker(
    settings: Settings, connection: Connection, processes: Sequence[str], pools: Sequence[str] = ()
) -> AsyncIterator[Finding]:
    """Check the Kafka broker, its topics and this user's ACLs, and yield the findings.

    The ACLs are checked for running `processes`, or for all processes if none is named.

    Raises:
        BadInput: there is no such process.
    """
    topics = Topics(connection.prefix, connection.partitions)
    pools = (*pools, *settings.pool_map.names, *pools_of(processes))
    try:
        needed = rights_by_process(topics, roles_of(settings), settings.ceilings.has_daily, pools)
    except BadInput:
        needed = rights_by_process(topics, {}, pools=pools)  # wrong roles are a finding of their own
    client = kafka_settings(settings, connection.kafka)
    wanted = tuple(item.name for item in topics.settings(SERVICE_ROLES))
    bus = KafkaBus(client, embedded=connection.embedded)
    async with AsyncExitStack() as stack:
        stack.push_async_callback(bus.close)
        try:
            counts = await bus.partition_counts(wanted)
        except ConvoyError as error:
            yield bad("broker", error)
            return
        kind = ", the embedded one" if connection.embedded else ""
        yield good("broker", f"{connection.kafka} answers{kind}")
        if connection.embedded:
            yield _topics(topics, wanted, counts)
            yield Finding(
                "processes", Grade.NOTE, "the embedded broker does not list its clients", "See `convoy up`"
            )
            return
        admin = BrokerAdmin(client)
        if (too_old := await asyncio.to_thread(check_version, admin)) is not None:
            yield too_old
        user = user_of(client)
        try:
            allowed = await asyncio.to_thread(_allowed, admin, needed)
            if not any((Resource.TOPIC, name) in allowed for name in set(wanted) - counts.keys()):
                yield _topics(topics, wanted, counts)  # else some are hidden, which is about rights
            yield await _try_topic(bus, admin, topics, allowed)
            yield _rights(topics, needed, allowed, processes, user)
            if (wrong := await asyncio.to_thread(_settings, admin, topics, tuple(counts))) is not None:
                yield wrong
        except Unavailable as error:
            yield bad("rights", error)
    yield await asyncio.to_thread(_processes, admin, topics, pools, is_local=not is_deployed(settings))


def check_version(admin: BrokerAdmin) -> Finding | None:
    with suppress(Unavailable):  # a managed service may refuse questions about its brokers
        if reason := why_too_old("Kafka", admin.protocol_version()):
            remedy = "Upgrade the brokers, and raise inter.broker.protocol.version if you have set it"
            return Finding("broker", Grade.BAD, reason, remedy)
    return None


def user_of(client: Mapping[str, str]) -> str:
    protocol = str(client.get("security.protocol", "plaintext")).lower()
    is_anonymous = protocol == "plaintext" or (protocol == "ssl" and not _CERTIFICATES & client.keys())
    return f"User:{client.get('sasl.username', 'ANONYMOUS' if is_anonymous else 'NAME')}"


def _topics(topics: Topics, wanted: tuple[str, ...], counts: Mapping[str, int]) -> Finding:
    if (wrong := wrong_partitions(topics, counts)) is not None:
        return bad("topics", wrong)
    if missing := [name for name in wanted if name not in counts]:
        remedy = "`convoy orchestrator` creates them when it starts"
        return Finding("topics", Grade.NOTE, f"missing: {first_names(missing, SHOWN)}", remedy)
    return good("topics", f"all exist, with {topics.partitions} partitions each")


def _allowed(admin: BrokerAdmin, needed: Mapping[str, Sequence[Right]]) -> Allowed:
    rights = [right for rights in needed.values() for right in rights]
    named = {
        resource: sorted({r.name for r in rights if r.resource is resource and r.pattern is Pattern.LITERAL})
        for resource in Resource
    }
    on_topics = admin.allowed_on_topics(named[Resource.TOPIC])
    on_groups = admin.allowed_on_groups(named[Resource.GROUP])
    return {(Resource.TOPIC, name): operations for name, operations in on_topics.items()} | {
        (Resource.GROUP, name): operations for name, operations in on_groups.items()
    }


def missing_rights(rights: Sequence[Right], allowed: Allowed) -> Sequence[Right]:
    """Return those of `rights` that are not `allowed`. A prefixed right must hold for each such name."""

    def has(right: Right) -> bool:
        return all(
            right.operation.name in operations
            for (resource, name), operations in allowed.items()
            if resource is right.resource
            and (name == right.name or (right.pattern is Pattern.PREFIXED and name.startswith(right.name)))
        )

    return [right for right in rights if not has(right)]


def _rights(
    topics: Topics,
    needed: Mapping[str, Sequence[Right]],
    allowed: Allowed,
    processes: Sequence[str],
    user: str,
) -> Finding:
    check_processes(processes, needed)
    missing = {name: missing_rights(needed[name], allowed) for name in processes or needed}
    lacking = [name for name, rights in missing.items() if rights]
    if not lacking:
        return good("rights", f"{user} may do what {first_names(processes, SHOWN) or 'every process'} needs")
    rights = dict.fromkeys(right for name in lacking for right in missing[name])
    shown = first_names([f"{right.operation} {right.resource} {right.name}" for right in rights], SHOWN)
    remedy = f"convoy acl {' '.join((*processes, '--principal', user))} | sh"
    if all(right.name == topics.submission_updates for right in rights):
        return Finding("rights", Grade.NOTE, f"submitters get no updates: {user} may not: {shown}", remedy)
    if not processes and not missing[OPERATOR]:
        text = f"{user} may run commands, but not processes, which also need: {shown}"
        return Finding("rights", Grade.NOTE, text, f"If it is to run them: {remedy}")
    text = f"{user} may not: {shown}; needed by {first_names(lacking, SHOWN)}"
    return Finding("rights", Grade.BAD, text, f"{remedy}, and remove ACLs that deny it")


async def _try_topic(bus: KafkaBus, admin: BrokerAdmin, topics: Topics, allowed: Allowed) -> Finding:
    """Create a topic with the settings of `proposals`, write the largest record, read it."""
    known = [operations for (resource, _), operations in allowed.items() if resource is Resource.TOPIC]
    if known and not all(
        {Operation.CREATE.name, Operation.DELETE.name} <= operations for operations in known
    ):
        return good("trial", "skipped: this user may not create and delete topics")
    name = f"{topics.prefix}.doctor.{uuid.uuid4().hex[:8]}"
    config = next(item.config for item in topics.settings(()) if item.name == topics.proposals)
    value = os.urandom(MAX_LARGE_RECORD_BYTES)
    try:
        await bus.create_topics({name: config}, 1)
        try:
            await bus.producer("doctor").write([Outgoing(name, "", value)])
            records = await bus.reader().read(TopicPartition(name, 0), 0, 1, READ_SECONDS)
            if [record.value for record in records] != [value]:
                raise Unavailable("Kafka", f"{name} does not return what was written", "See its log")
        finally:
            with suppress(Unavailable):
                await asyncio.to_thread(admin.delete, [name], [])
    except ConvoyError as error:
        return bad("trial", error)
    return good("trial", f"created a topic, wrote and read a record of {len(value) / 2**20:.1f} MiB")


def _settings(admin: BrokerAdmin, topics: Topics, existing: Sequence[str]) -> Finding | None:
    """Return the worst difference between the settings that topics have and those that the fleet would give
    them."""
    wanted = {item.name: item.config for item in topics.settings(SERVICE_ROLES) if item.name in existing}
    note = None
    for name, actual in admin.settings(list(wanted)).items():
        wrong = {key: value for key, value in wanted[name].items() if actual.get(key, value) != value}
        if wrong:
            text = f"{name} has {', '.join(f'{key}={actual[key]}' for key in wrong)}"
            change = ",".join(f"{key}={value}" for key, value in wrong.items())
            remedy = (
                'kafka-configs.sh --bootstrap-server "$CONVOY_KAFKA" --alter '
                f"--topic {name} --add-config {change}"
            )
            if not wrong.keys() <= OPTIONAL_SETTINGS:
                return Finding("topic settings", Grade.BAD, text, remedy)
            text += ", so the broker's size limit applies to compressed records only"
            note = Finding("topic settings", Grade.NOTE, text, f"If the broker allows it: {remedy}")
    return note


def _processes(
    admin: BrokerAdmin, topics: Topics, pools: Sequence[str] = (), *, is_local: bool = False
) -> Finding:
    names = {
        "orchestrator": "orchestrator",
        **dict.fromkeys((WORKSPACES, RESULTS, JOBS), "projector"),
        DETECTOR: "detector",
        **{f"worker.{role}": f"worker {role}" for role in SERVICE_ROLES},
    }
    try:
        members = admin.members([topics.group(name) for name in names])
    except Unavailable as error:
        return Finding("processes", Grade.NOTE, error.reason, error.remedy)
    absent = sorted({shown for name, shown in names.items() if not members[topics.group(name)]})
    if pools and absent == [f"worker {RUNNER_ROLE}"]:
        text = "orchestrator, projector, detector, git and merge run"
        return good("processes", f"{text}; repositories without a pool have no runner")
    if absent and is_local:
        remedy = "Wait: the fleet of this directory starts each one itself, at the latest for the next job"
        return Finding("processes", Grade.NOTE, f"not running yet: {', '.join(absent)}", remedy)
    if absent:
        remedy = f"Start them: {', '.join(f'`convoy {name}`' for name in absent)}, or `convoy up`"
        return Finding("processes", Grade.NOTE, f"not running: {', '.join(absent)}", remedy)
    return good("processes", "orchestrator, projector, detector and the workers git, merge and runner run")
