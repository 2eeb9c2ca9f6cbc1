"""Keeps the whole fleet from calling a model while its account is at a usage limit."""

from collections.abc import Callable
from datetime import UTC, datetime
from typing import override

import msgspec
from redis.asyncio import Redis

from codeconvoy.schemas.errors import Paused
from codeconvoy.schemas.roles import Role
from codeconvoy.workers.llm.provider import (
    Call,
    CallFailed,
    ModelUnavailable,
    Provider,
    ProviderWrapper,
    Reply,
    server_of,
)
from codeconvoy.workers.llm.safeguards.shared_state import AtomicMap

MAP_NAME = "usage"
LOOK_SECONDS = 15.0
"""Interval at which a waiting task checks its limit, which `convoy retry` may have lifted."""


class UsageLimit(msgspec.Struct, frozen=True, array_like=True):
    """The end of a vendor's usage limit, such as a subscription's weekly one, and the user's message."""

    until: float = 0.0
    """The end of the limit, in seconds on the shared clock."""
    reason: str = ""


class UsageLimitReached(ModelUnavailable, Paused):
    """No call is made until the account's usage limit ends."""

    def __init__(self, server: str, reason: str, seconds: float) -> None:
        remedy = "To go on now: `convoy retry --agent NAME`, or raise the limit and run `convoy retry`"
        super().__init__(server, reason, remedy, retry_within=min(seconds, LOOK_SECONDS))
        self.seconds = seconds


def account_of(role: Role) -> str:
    """Return the key under which a role's usage limit is stored: provider, server, model and payer."""
    payer = "a login" if "login" in role.options else role.options.get("key", "")
    if payer:
        return f"{server_of(role)} with {payer}"
    return server_of(role)


class UsageLimits:
    """Stores for the whole fleet which vendor accounts have reached a usage limit, and until when."""

    def __init__(self, states: AtomicMap[UsageLimit], now: Callable[[], int]) -> None:
        """`now` gives milliseconds since the epoch."""
        self._states = states
        self._now = now

    async def check(self, role: Role) -> None:
        """Raise `UsageLimitReached` while a role's limit lasts."""

        def look(limit: UsageLimit | None, now: float) -> tuple[UsageLimit, tuple[str, float]]:
            limit = limit or UsageLimit()
            return limit, (limit.reason, limit.until - now)

        reason, seconds = await self._states.change(account_of(role), look)
        if seconds > 0:
            raise UsageLimitReached(server_of(role), reason, seconds)

    async def note(self, role: Role, seconds: float, cause: str) -> UsageLimitReached:
        """Store that a role's account is at its usage limit for `seconds`. Return the error to raise."""
        end = datetime.fromtimestamp(self._now() / 1000 + seconds, UTC).astimezone()
        reason = f"usage limit reached, next call at {end:%Y-%m-%d %H:%M %Z}: {cause.rstrip('.')}"
        await self._states.change(account_of(role), lambda _, now: (UsageLimit(now + seconds, reason), None))
        return UsageLimitReached(server_of(role), reason, seconds)


async def forget_usage_limits(redis: Redis, prefix: str) -> None:
    """Delete all stored usage limits from Redis, so that the next calls try the vendors again."""
    async for key in redis.scan_iter(f"{{{prefix}:{MAP_NAME}:*", count=1_000):
        await redis.unlink(key)


class UsageLimitedProvider(ProviderWrapper):
    """A provider that refuses calls while the account is at a usage limit, and stores new limits."""

    def __init__(self, provider: Provider, role: Role, limits: UsageLimits) -> None:
        super().__init__(provider)
        self._role = role
        self._limits = limits

    @override
    async def call(self, request: Call) -> Reply:
        await self._limits.check(self._role)
        try:
            return await self._provider.call(request)
        except CallFailed as failed:
            if failed.usage_limit is None:
                raise
            raise await self._limits.note(self._role, failed.usage_limit, failed.cause) from failed
