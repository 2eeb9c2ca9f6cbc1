"""How a command finds its fleet: by the settings, or by the file DIR/fleet.json.

`convoy up` records the addresses of its broker and Redis; any other command that is run in the same
directory finds them there, unless CONVOY_KAFKA or CONVOY_REDIS is set.
"""

import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

import msgspec

from codeconvoy.orchestrator.fleet.file_locks import is_locked, lock
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.text import decoding
from codeconvoy.workers.machine.operating_system import container_remedy

FLEET_FILE = "fleet.json"
_ANNOUNCED_LOCK = "fleet.json.lock"
"""It is locked only while the fleet keeps fleet.json. So a removed fleet.json is told from a late one."""
_RESTART = "A fleet writes it at its start. Stop this one with `convoy down`, and try again"
ON_DEMAND_LOCK = "own-fleet.lock"
"""A file in the fleet's directory. It is locked from before a fleet on demand starts until it has ended."""


class Connection(msgspec.Struct, frozen=True, kw_only=True):
    """The addresses of a fleet's broker and Redis, as fleet.json holds them."""

    kafka: str
    """Bootstrap servers."""
    redis: str
    """The URL of Redis."""
    prefix: str
    partitions: int
    embedded: bool = False
    """The broker is librdkafka's mock cluster."""
    kafka_options: Mapping[str, str] = {}
    """The options with which librdkafka logs in to a broker that the fleet has started."""


@contextmanager
def connection_file(data: Path, connection: Connection) -> Iterator[None]:
    """Keep fleet.json while the fleet is up, for its owner only: it holds the passwords."""
    data.mkdir(parents=True, exist_ok=True)
    content = msgspec.json.format(msgspec.json.encode(connection), indent=2) + b"\n"
    with _locked_file(data / FLEET_FILE, content), _locked_file(data / _ANNOUNCED_LOCK, b""):
        yield


@contextmanager
def _locked_file(path: Path, content: bytes) -> Iterator[None]:
    """Keep a file that appears whole, and locked. One that a killed fleet has left behind is not locked."""
    partial = path.with_name(f".{path.name}.{os.getpid()}")
    partial.touch(mode=0o600)
    with partial.open("wb") as file:
        lock(file)
        file.write(content)
        file.flush()
        partial.replace(path)
        try:
            yield
        finally:
            path.unlink(missing_ok=True)


def is_on_demand(settings: Settings) -> bool:
    return not settings.names_fleet and is_locked(settings.data / ON_DEMAND_LOCK)


def was_stopped(settings: Settings) -> bool:
    """Return whether the local fleet that a command has used has shut down. A killed one leaves its file."""
    return not settings.redis and not (settings.data / FLEET_FILE).exists()


def is_deployed(settings: Settings) -> bool:
    """Return whether the settings name a fleet other than the one that runs in their directory."""
    if not settings.names_fleet:
        return False
    local = read_connection(settings.data)
    return local is None or local.kafka != settings.kafka


def read_connection(data: Path) -> Connection | None:
    """Read fleet.json. Return None unless the fleet that has written it is up.

    Raises:
        BadInput: it can't be read.
    """
    path = data / FLEET_FILE
    try:
        if is_locked(path):
            return decoding.from_json(path.read_bytes(), type=Connection)
        return None
    except FileNotFoundError:
        return None
    except (OSError, msgspec.DecodeError) as error:
        raise BadInput(str(path), f"it can't be read: {error}", _RESTART) from error


def find_connection(settings: Settings) -> Connection:
    """Return the addresses of the broker and Redis: from the settings, or else from fleet.json.

    A broker that is not the file's never goes with the file's Redis: the state in Redis names
    offsets of its own broker's log.

    Raises:
        Unavailable: neither has their addresses.
        BadInput: fleet.json can't be read, or is gone although its fleet runs.
    """
    explicit = settings.model_fields_set
    was_announced = is_locked(settings.data / _ANNOUNCED_LOCK)
    announced = read_connection(settings.data)
    if announced is not None and settings.kafka in ("", announced.kafka):
        prefix = settings.prefix if "prefix" in explicit else announced.prefix
        partitions = settings.partitions if "partitions" in explicit else announced.partitions
        return Connection(
            kafka=announced.kafka,
            redis=settings.redis or announced.redis,
            prefix=prefix,
            partitions=partitions,
            embedded=announced.embedded,
            kafka_options=announced.kafka_options,
        )
    # Checked twice, since the fleet may start or end in between.
    if not settings.kafka and was_announced and is_locked(settings.data / _ANNOUNCED_LOCK):
        raise BadInput(str(settings.data / FLEET_FILE), "it was removed or replaced", _RESTART)
    remedy = (
        "or go to the directory where you started your jobs. "
        "If you have no job yet, start one with `convoy run`, or a fleet with `convoy up`"
    )
    if elsewhere := container_remedy():
        remedy = f"or use a local fleet. {elsewhere}"
    was_tried = (settings.data / ON_DEMAND_LOCK).exists()
    if not settings.kafka and was_tried and not (settings.data / "kafka").exists():
        reason = "none has completed its start in this directory, so there are no jobs"
        raise Unavailable("fleet", reason, "Start a job with `convoy run`. That names the cause if it fails")
    if not settings.kafka:
        raise Unavailable("Kafka", "no broker is set", f"Set CONVOY_KAFKA=HOST:PORT, {remedy}")
    if not settings.redis:
        raise Unavailable("Redis", "no Redis is set", f"Set CONVOY_REDIS=redis://HOST:PORT/0, {remedy}")
    return Connection(
        kafka=settings.kafka, redis=settings.redis, prefix=settings.prefix, partitions=settings.partitions
    )


def is_users_machine(settings: Settings) -> bool:
    local = read_connection(settings.data)
    is_local = not settings.kafka or (local is not None and local.kafka == settings.kafka)
    return is_local or settings.own_machine


def has_fleet(settings: Settings) -> bool:
    try:
        find_connection(settings)
    except Unavailable:
        return False
    return True


def has_standing_fleet(settings: Settings) -> bool:
    """Whether there is a fleet that runs regardless of commands."""
    # Checked twice, since a fleet on demand may start or end in between.
    return not is_on_demand(settings) and has_fleet(settings) and not is_on_demand(settings)
