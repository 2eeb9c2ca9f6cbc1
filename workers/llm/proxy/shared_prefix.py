"""Lets agents that start together write their tools and instructions to the vendor's cache once.

A vendor's cache has a request only once its reply has begun. So of the conversations that begin with the same
prefix, the fleet sends one. The others wait until its reply begins, its call fails, or `WAIT_SECONDS` pass.
"""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from hashlib import sha256
from typing import override

import msgspec

from codeconvoy.workers.llm.provider import Call, Provider, ProviderWrapper, Reply
from codeconvoy.workers.llm.proxy.conversation import CACHE_SECONDS, RequestPart, name_of
from codeconvoy.workers.llm.safeguards.shared_state import AtomicMap
from codeconvoy.workers.waiting.backoff import poll

WAIT_SECONDS = 5.0
"""The longest wait. A streamed reply usually begins within three seconds."""
LEAST_BYTES = 4_096
"""The size of the shortest prefix that is worth a wait. Most models cache none below 1,024 tokens."""
_LOOKS = (0.05, 0.2)
_BILLING_HEADER = b'"x-anthropic-billing-header:'
"""Claude Code sends this as a system block that differs between conversations. The cache ignores it."""


class FirstCall(msgspec.Struct, frozen=True, array_like=True):
    """The marker that one agent's call is writing a shared prompt prefix to the vendor's cache.

    Other calls with that prefix wait while `is_awaited`. Times are in seconds on Redis' clock.
    """

    sent_at: float
    is_awaited: bool = True


def prefix_of(api: str, body: bytes, parts: Sequence[RequestPart]) -> str:
    """Return a hash of the tools and instructions with which a new conversation begins.

    It is empty if other agents could not share them through the vendor's cache: the conversation has had a
    reply, the prefix is short, or the request is not cached or has a cache of its own.
    """
    is_cached = api != "anthropic" or b'"cache_control"' in body
    # OpenAI keeps a cache for each such key, and Codex sends its session's id.
    has_own_cache = b'"prompt_cache_key"' in body
    if name_of(parts) or has_own_cache or not is_cached:
        return ""
    prefix = b""
    for part in parts:
        if part.message is not None and part.message.role == "user":
            break
        if _BILLING_HEADER not in part.content:
            prefix += part.content
    if len(prefix) < LEAST_BYTES:
        return ""
    return sha256(prefix).hexdigest()


def _claim(first: FirstCall | None, now: float) -> tuple[FirstCall, float | None]:
    """Return the most seconds that the caller waits; None if its own call is the first."""
    if first is None or now >= first.sent_at + CACHE_SECONDS:
        return FirstCall(now), None
    return first, first.sent_at + WAIT_SECONDS - now


def _release(_first: FirstCall | None, now: float) -> tuple[FirstCall, None]:
    return FirstCall(now, is_awaited=False), None


class PrefixSharingProvider(ProviderWrapper):
    """Delays new conversations with the same tools and instructions until the first one's reply begins.

    They can then read that prefix from the vendor's cache, instead of each paying to write it.
    """

    def __init__(self, provider: Provider, server: str, first_calls: AtomicMap[FirstCall]) -> None:
        super().__init__(provider)
        self._server = server
        self._first_calls = first_calls

    @override
    async def call(self, request: Call) -> Reply:
        sent = request.forwarded
        if sent is None or not sent.shared_prefix:
            return await self._provider.call(request)
        key = f"{self._server}:{sent.shared_prefix}"
        if (seconds := await self._first_calls.change(key, _claim)) is not None:
            await poll(partial(self._look, key), _LOOKS, seconds)
            return await self._provider.call(request)
        release = partial(self._first_calls.change, key, _release)
        try:
            return await self._provider.call(replace(request, forwarded=sent.with_callback(release)))
        finally:
            await release()

    async def _look(self, key: str) -> FirstCall | None:
        """Return the first call once nobody has to wait for it."""
        first = await self._first_calls.look(key)
        return None if first is None or first.is_awaited else first
