"""The product's `Fleet` without Redis: a test supplies the stores and the reader of workspaces."""

from collections.abc import Callable
from dataclasses import dataclass, field
from unittest.mock import AsyncMock

from codeconvoy.orchestrator.fleet.fleet import Fleet


class NoActivities:
    """Stands in for Redis when the gate asks what agents are doing, which it does if a check is slow."""

    def lock(self, key, **options):
        """Return a lock that is always free."""
        return AsyncMock()

    async def get(self, key):
        return None

    async def mget(self, keys):
        return [None] * len(keys)


@dataclass(frozen=True, kw_only=True)
class OfflineFleet(Fleet):
    store_of: Callable
    workspaces_on: Callable
    redis: NoActivities = field(default_factory=NoActivities)
    redis_prefix: str = ""
    roles: dict = field(default_factory=dict)
    credentials: dict = field(default_factory=dict)

    def store(self, name):
        return self.store_of(name)

    def workspaces(self, reader=None):
        return self.workspaces_on(reader)
