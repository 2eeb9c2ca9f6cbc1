"""The version of a fleet, which every client and process compares with its own before it does anything.

A fleet has the version of its newest orchestrator. Two versions work together if they have the same layout
in Redis and the same schemas. No version may rename the key, or a field of its value.
"""

from functools import cache
from importlib import metadata

import msgspec
from redis.asyncio import Redis

from codeconvoy.orchestrator.fleet.fleet import STATES_VERSION
from codeconvoy.schemas.encoding.codec import schemas_version
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.text import decoding

OLDER_LAYOUTS = range(7, STATES_VERSION)
"""Still older ones belong to logs in format 0, which `convoy migrate` copies."""


class FleetVersion(msgspec.Struct, frozen=True):
    """A version of codeconvoy, with the formats that it writes."""

    version: str
    layout: int
    schemas: int

    def is_older_than(self, other: FleetVersion) -> bool:
        return (self.layout, self.schemas) < (other.layout, other.schemas)


@cache
def own_version() -> FleetVersion:
    return FleetVersion(metadata.version("codeconvoy"), STATES_VERSION, schemas_version())


def mismatch(own: FleetVersion, fleet: FleetVersion | None, *, may_be_newer: bool = False) -> BadInput | None:
    """Return the error to raise if this installation's version can't work with the fleet's; else None.

    An older installation never can. A newer one can if it `may_be_newer`.
    """
    if fleet is None:
        return None
    reason = f"the fleet runs codeconvoy {fleet.version}, and this is {own.version}"
    if fleet.version == own.version:
        reason = f"the fleet runs another build of codeconvoy {fleet.version}"
    remedy = f"Install the fleet's version, {fleet.version}"
    if own.is_older_than(fleet):
        return BadInput("version", reason, remedy)
    if fleet.is_older_than(own) and not may_be_newer:
        return BadInput("version", reason, f"{remedy}, or upgrade the fleet: docs/guides/upgrading.md")
    return None


async def read_version(redis: Redis, prefix: str) -> FleetVersion | None:
    """Return the fleet's version, or None if Redis has no sign of it."""
    if stored := await redis.get(_key(prefix)):
        return decoding.from_json(stored, type=FleetVersion)
    return None


async def publish_version(redis: Redis, prefix: str) -> None:
    """Make this version the fleet's, unless the fleet has a newer one."""
    own = own_version()
    published = await read_version(redis, prefix)
    if published != own and mismatch(own, published, may_be_newer=True) is None:
        await redis.set(_key(prefix), msgspec.json.encode(own))


def _key(prefix: str) -> str:
    return f"{prefix}:version"
