"""Leaves out of model requests the API features that their server has refused. The fleet shares that list."""

from collections.abc import Mapping
from dataclasses import replace
from typing import override

from codeconvoy.workers.llm.provider import Call, CallFailed, Failure, Provider, Reply
from codeconvoy.workers.llm.providers.dialect import Dialect, adapted, by_options
from codeconvoy.workers.llm.safeguards.shared_state import AtomicMap, StatefulProvider

MOST_REFUSALS = 8
"""Limit on the refused requests in one call. A refused request costs nothing."""


class AdaptingProvider(StatefulProvider[Dialect]):
    """A provider that repeats a request without the features that the server has refused."""

    def __init__(
        self, provider: Provider, name: str, states: AtomicMap[Dialect], options: Mapping[str, str]
    ) -> None:
        """`states` has the features that each server has refused. The role's `options` set some of them."""
        super().__init__(provider, name, states)
        self._left_out, self._decided = by_options(options)

    @override
    async def call(self, request: Call) -> Reply:
        refused = frozenset((await self._states.look(self._key) or Dialect()).refused)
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

        return await self._change(change)
