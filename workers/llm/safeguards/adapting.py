"""Adapts requests to their server. What it refused of its API is kept in a cell, for the whole fleet."""

from collections.abc import Mapping
from dataclasses import replace

from typing_extensions import override

from codeconvoy.workers.llm.provider import Call, CallFailed, Failure, Provider, Reply
from codeconvoy.workers.llm.providers.dialect import Dialect, adapted, by_options
from codeconvoy.workers.llm.safeguards.shared_state import Cells

MOST_REFUSALS = 8
"""Limit on the refused requests in one call. A refused request costs nothing."""


class AdaptingProvider(Provider):
    """A provider that sends a request again without what its server refused of it."""

    def __init__(
        self, provider: Provider, name: str, cells: Cells[Dialect], options: Mapping[str, str]
    ) -> None:
        """Nothing is sent yet.

        Args:
            provider: makes one request for each call.
            name: the cell's: one for each provider, server and model.
            cells: what the servers refused.
            options: the role's, which decide about some features.
        """
        self.name = provider.name
        self._provider, self._cell, self._cells = provider, name, cells
        self._left_out, self._decided = by_options(options)

    @override
    async def call(self, request: Call) -> Reply:
        refused = frozenset((await self._cells.look(self._cell) or Dialect()).refused)
        for tries_left in reversed(range(MOST_REFUSALS)):
            left_out = self._left_out | (refused - self._decided)
            try:
                return await self._provider.call(replace(request, left_out=left_out))
            except CallFailed as failed:
                if not tries_left or adapted(left_out, failed.refused - self._decided) == left_out:
                    raise
                refused = await self._remember(failed.refused)
                if failed.failure is not Failure.REJECTED or not failed.status:
                    # It may have cost something, so the next request counts as another try.
                    raise CallFailed(Failure.INTERRUPTED, failed.cause, server=failed.server) from failed
        raise AssertionError("it returns or raises")

    async def _remember(self, refused: frozenset[str]) -> frozenset[str]:
        def change(state: Dialect | None, now: float) -> tuple[Dialect, frozenset[str]]:
            after = adapted(frozenset((state or Dialect()).refused), refused)
            return Dialect(tuple(sorted(after))), after

        return await self._cells.change(self._cell, change)

    @override
    async def close(self) -> None:
        await self._provider.close()
