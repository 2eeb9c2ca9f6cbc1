"""Shows whether pull requests are being polled. The log can't: a poll that finds no change writes nothing."""

from urllib.parse import urlsplit

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.schemas.pull_request.record import PullRecord

_KEEP_SECONDS = 3_600


def lease_key(fleet: Fleet) -> str:
    return f"{{{fleet.redis_prefix}:upkeep}}"


def host_of(record: PullRecord) -> str:
    return urlsplit(record.link.repository).netloc


async def has_poller(fleet: Fleet) -> bool:
    return bool(await fleet.redis.exists(lease_key(fleet)))


async def mark_polled(fleet: Fleet, host: str, since: int) -> None:
    """Record in Redis that every open pull request on a forge's `host` was polled at or after `since`."""
    await fleet.redis.set(f"{lease_key(fleet)}:{host}", since, ex=_KEEP_SECONDS)


async def was_polled(fleet: Fleet, record: PullRecord, since: int) -> bool:
    return int(await fleet.redis.get(f"{lease_key(fleet)}:{host_of(record)}") or 0) >= since
