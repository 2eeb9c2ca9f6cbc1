"""Keeps a forge client for each repository that `convoy tickets` polls, or that has a blocking issue."""

from contextlib import AsyncExitStack
from typing import Any

from cachetools import LRUCache

from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.forge.connect import open_forge
from codeconvoy.workers.forge.hosts import ForgeHost
from codeconvoy.workers.forge.protocol import Forge

_CACHED_ANSWERS = 2_000


class OpenForges(AsyncExitStack):
    """Opens a forge client for each repository of one host at its first use, and closes all at the end."""

    def __init__(self, host: ForgeHost) -> None:
        super().__init__()
        self._host = host
        self._forges: dict[str, Forge] = {}
        self._answers = LRUCache[str, Any](_CACHED_ANSWERS)

    async def get(self, repository: str) -> Forge:
        if repository not in self._forges:
            opening = open_forge(self._host, f"{self._host.url}/{repository}", self._answers)
            self._forges[repository] = await self.enter_async_context(opening)
        return self._forges[repository]

    async def check_label(self, repository: str, label: str) -> None:
        forge = await self.get(repository)
        if not await forge.has_label(label):
            raise BadInput("--label", f"{forge.url} has no label {label!r}", "Create it, or name another")
