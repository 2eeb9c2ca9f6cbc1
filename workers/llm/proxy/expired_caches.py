"""Measures the extra cost of calls whose prompt cache at the vendor expired while codeconvoy made them wait.

The server's token counts show how much was no longer cached. That is codeconvoy's doing if the cache expired
between two turns, or while the proxy held a request. It is not if a long command of the agent outlasted the
cache: the agent would pay for that without codeconvoy, too.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace

from codeconvoy.schemas.roles import Role
from codeconvoy.workers.llm.prices import price_of
from codeconvoy.workers.llm.provider import Reply
from codeconvoy.workers.llm.usage import InputSize, Tokens

LEAST_LOST_TOKENS = 1_024
"""Vendors cache in blocks, so a request with a warm cache also misses some tokens."""


@dataclass(slots=True)
class ExpiredCaches:
    """Reports what one agent's calls cost extra because the prompt cache expired while the agent had to wait.

    Times are in seconds since the epoch.
    """

    report: Callable[[int, bool], Awaitable[None]] | None = None
    """Gets the extra cost in billionths of a dollar, and whether the cache was of an earlier turn."""
    turn_began_at: float = 0.0
    _cache_seconds: float = 0.0
    _waiting_since: float | None = None
    """The arrival of the first request since the last reply. An agent repeats a request that is refused."""

    def note_request(self, now: float, cache_seconds: float) -> None:
        self._cache_seconds = cache_seconds
        self._waiting_since = self._waiting_since or now

    async def note_reply(self, role: Role, size: InputSize, reply: Reply, now: float) -> None:
        asked_at = self._waiting_since or now
        self._waiting_since = None
        if reply.recorded or reply.usage_estimated or not 0 < size.cached_until < now:
            return
        is_of_earlier_turn = size.cached_until - self._cache_seconds < self.turn_began_at
        is_ours = is_of_earlier_turn or asked_at < size.cached_until
        lost = min(size.counted, reply.tokens.into) - reply.tokens.cached
        if self.report and is_ours and lost >= LEAST_LOST_TOKENS and (price := price_of(role)):
            extra = price.nano_usd(reply.tokens) - price.nano_usd(_read_from_cache(reply.tokens, lost))
            if extra > 0:
                await self.report(extra, is_of_earlier_turn)


def _read_from_cache(tokens: Tokens, lost: int) -> Tokens:
    """Return the tokens of a call if the server had still had `lost` more of them in its cache."""
    written = max(0, tokens.written - lost)
    surcharges = replace(tokens.surcharges, written_1h=min(tokens.surcharges.written_1h, written))
    return replace(tokens, cached=tokens.cached + lost, written=written, surcharges=surcharges)
