"""Recorded replies: equal prompts are answered once, also after a crash.

A reply is stored under the hash of provider, model, messages and parameters. The first caller holds the
prompt and makes the call; all others in the fleet wait for its reply. The hold is a lease that its holder
renews: if the holder dies, the next caller takes over. So a task that is redelivered after a crash does not
repeat a call that had returned. Without Redis every call is made.
"""

import asyncio
import uuid
import zlib
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from typing import Protocol, cast

import msgspec
from redis.asyncio import Redis
from typing_extensions import override

from codeconvoy.schemas import decoding
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.backoff import poll
from codeconvoy.workers.llm.metrics import ModelMetrics
from codeconvoy.workers.llm.provider import (
    Call,
    CallFailed,
    Failure,
    Provider,
    ProviderWrapper,
    Reply,
    fingerprint,
)
from codeconvoy.workers.redact import PATTERN_REDACTOR, Redactor
from codeconvoy.workers.runtime.bus.tracing import OFF, Tracing
from codeconvoy.workers.runtime.store.scripts import unavailable_on_error

TTL_SECONDS = 3_600
LEASE_SECONDS = 15.0
_LOOKS = (0.02, 0.5)
"""First and longest pause between polls for another caller's reply, in seconds."""
_RENEW = """
if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
return redis.call('PEXPIRE', KEYS[1], ARGV[2])
"""
_RELEASE = """
if redis.call('GET', KEYS[1]) == ARGV[1] then redis.call('DEL', KEYS[1]) end
"""


class ReplyStore(Protocol):
    """Stores replies, and the leases on prompts. Every method may raise Unavailable."""

    async def get(self, prompt: str) -> Reply | None: ...

    async def put(self, prompt: str, reply: Reply) -> None: ...

    async def hold(self, prompt: str, holder: str) -> bool:
        """Take the lease on a prompt. Return False if it is already held."""
        ...

    async def renew(self, prompt: str, holder: str) -> None: ...

    async def release(self, prompt: str, holder: str) -> None: ...


class RedisReplies(ReplyStore):
    """Replies in Redis."""

    def __init__(self, redis: Redis, prefix: str, ttl_seconds: int = TTL_SECONDS) -> None:
        self._redis = redis
        self._prefix = f"{prefix}:reply"
        self._ttl = ttl_seconds
        self._renew = redis.register_script(_RENEW)
        self._release = redis.register_script(_RELEASE)

    @override
    async def get(self, prompt: str) -> Reply | None:
        with unavailable_on_error():
            raw = cast("bytes | None", await self._redis.get(self._key(prompt)))
        if raw:
            return decoding.from_msgpack(zlib.decompress(raw), type=Reply)
        return None

    @override
    async def put(self, prompt: str, reply: Reply) -> None:
        packed = zlib.compress(msgspec.msgpack.encode(reply), 1)  # events repeat themselves
        with unavailable_on_error():
            await self._redis.set(self._key(prompt), packed, ex=self._ttl)

    @override
    async def hold(self, prompt: str, holder: str) -> bool:
        with unavailable_on_error():
            return bool(
                await self._redis.set(self._hold(prompt), holder, nx=True, px=int(1000 * LEASE_SECONDS))
            )

    @override
    async def renew(self, prompt: str, holder: str) -> None:
        with unavailable_on_error():
            await self._renew(keys=[self._hold(prompt)], args=[holder, int(1000 * LEASE_SECONDS)])

    @override
    async def release(self, prompt: str, holder: str) -> None:
        with unavailable_on_error():
            await self._release(keys=[self._hold(prompt)], args=[holder])

    def _key(self, prompt: str) -> str:
        return f"{{{self._prefix}:{prompt}}}"

    def _hold(self, prompt: str) -> str:
        return f"{self._key(prompt)}:hold"


def _for_nothing(kept: Reply) -> Reply:
    """Return a recorded reply as a free one: it was paid for when it was made."""
    return replace(kept, usage=msgspec.structs.replace(kept.usage, cost_usd=0.0), recorded=True)


class RecordedProvider(ProviderWrapper):
    """A provider that answers a repeated prompt with its recorded reply."""

    def __init__(
        self,
        provider: Provider,
        name: str,
        store: ReplyStore,
        metrics: ModelMetrics,
        tracing: Tracing = OFF,
        redact: Redactor = PATTERN_REDACTOR,
    ) -> None:
        """`name` distinguishes servers with the same API."""
        super().__init__(provider)
        self._server = name
        self._store = store
        self._metrics = metrics
        self._tracing = tracing
        self._redact = redact

    @override
    async def call(self, request: Call) -> Reply:
        prompt = fingerprint(self._server, request)
        try:
            kept = await self._kept(prompt, request)
        except Unavailable:
            self._count("away")
            return await self._provider.call(request)
        if isinstance(kept, Reply):
            return _for_nothing(kept)
        self._count("miss")
        async with self._held(prompt, kept):
            reply = await self._provider.call(request)
            # An agent that has read a secret may repeat it, and a stream splits it beyond recognition.
            if request.forwarded and self._redact.finds_known(
                request.forwarded.body.decode(errors="replace")
            ):
                return reply
            try:
                await self._store.put(prompt, reply)
            except Unavailable:
                self._count("away")
        return reply

    async def _kept(self, prompt: str, request: Call) -> Reply | str:
        """Return the reply, or the name under which this call holds the prompt."""
        holder = uuid.uuid4().hex
        outcome = "hit"

        async def read() -> Reply | str | None:
            nonlocal outcome
            reply = await self._store.get(prompt)
            if reply is None and await self._store.hold(prompt, holder):
                # The previous holder may have stored its reply in between.
                if (reply := await self._store.get(prompt)) is None:
                    return holder
                await self._store.release(prompt, holder)
            if reply is not None:
                self._count(outcome)
            outcome = "wait"
            return reply

        result: Reply | str | None = await poll(read, _LOOKS, request.deadline_seconds)
        if result is not None:
            return result
        raise CallFailed(
            Failure.TIMEOUT,
            "another worker has sent the same request, and has no reply yet",
            server=self.name,
        )

    @asynccontextmanager
    async def _held(self, prompt: str, holder: str) -> AsyncIterator[None]:

        async def renew() -> None:
            while True:
                await asyncio.sleep(LEASE_SECONDS / 3)
                try:
                    await self._store.renew(prompt, holder)
                except Unavailable:
                    continue  # then the lease may run out, and somebody may ask the same

        renewing = asyncio.create_task(renew())
        try:
            yield
        finally:
            renewing.cancel()
            try:
                await self._store.release(prompt, holder)
            except Unavailable:
                self._count("away")

    def _count(self, how: str) -> None:
        self._metrics.replies.labels(how).inc()
        self._tracing.event("convoy.recorded_reply", {"convoy.recorded_reply.how": how})
