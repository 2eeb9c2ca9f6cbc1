"""Recorded replies: equal prompts are answered once, also after a crash.

A reply is stored under the hash of provider, model, messages and parameters. The first caller holds the
prompt and makes the call; all others in the fleet wait for its reply. The hold is a lease that its holder
renews: if the holder dies, the next caller takes over. So a task that is redelivered after a crash does not
repeat a call that had returned.

A busy Redis is waited for, since it may have the reply. A lease runs down only while Redis answers those who
wait for it, so it outlasts any time in which its holder could not renew it either.

Redis may be down, refuse commands, or come back empty. So each process also keeps its own latest replies and
calls in flight, and repeats none of them. Any other call is made. When Redis is back, it gets the replies
that it has missed, and the leases of the calls in flight.
"""

import asyncio
import logging
import time
import uuid
import zlib
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from functools import partial
from typing import Protocol, override

import msgspec
from cachetools import TTLCache
from redis.asyncio import Redis

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.text import decoding
from codeconvoy.workers.credentials.redact import PATTERN_REDACTOR, Redactor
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
from codeconvoy.workers.runtime.bus.tracing import OFF, Tracing
from codeconvoy.workers.runtime.store.scripts import RedisBusy, patiently, unavailable_on_error
from codeconvoy.workers.waiting.backoff import poll
from codeconvoy.workers.waiting.cancellation import run_to_end

TTL_SECONDS = 3_600
LEASE_SECONDS = 15.0
STORE_AGAIN_SECONDS = 2.0
"""The pause between attempts to store the replies that Redis has missed."""
MAX_RECEIVED_BYTES = 8 * 2**20
"""The compressed size of the replies that a process keeps for one role and model."""
_LOOKS = (0.02, 1.0)
"""First and longest pause between polls for another caller's reply, in seconds."""
_LONGEST_GAP_SECONDS = 2.0
"""The most that the time between two polls takes from a lease. Any more was a stall."""
_NOW = """
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
"""
_NEW_LEASE = f"""
redis.call('HSET', KEYS[2], 'holder', ARGV[1], 'at', now, 'left', {int(1000 * LEASE_SECONDS)})
redis.call('EXPIRE', KEYS[2], {TTL_SECONDS})
"""
_CLAIM = f"""
local reply = redis.call('GET', KEYS[1])
if reply then return reply end
{_NOW}
local holder, at, left = unpack(redis.call('HMGET', KEYS[2], 'holder', 'at', 'left'))
if holder and holder ~= ARGV[1] then
    left = left - math.min(math.max(now - at, 0), {int(1000 * _LONGEST_GAP_SECONDS)})
    if left > 0 then
        redis.call('HSET', KEYS[2], 'at', now, 'left', left)
        return 0
    end
end
{_NEW_LEASE}
return 1
"""
_UNLESS_TAKEN = "if (redis.call('HGET', KEYS[2], 'holder') or ARGV[1]) ~= ARGV[1] then return end"
_RENEW = f"{_UNLESS_TAKEN}{_NOW}{_NEW_LEASE}"
_RELEASE = f"{_UNLESS_TAKEN} redis.call('DEL', KEYS[2])"

logger = logging.getLogger(__name__)


class ReplyStore(Protocol):
    """Caches model replies by the prompt's hash, with a lease so that only one worker sends each prompt.

    Every method may raise Unavailable.
    """

    async def claim(self, prompt: str, holder: str) -> Reply | bool:
        """Return the stored reply to a prompt. Without one, try to take the lease for asking the model.

        Return True if `holder` has the lease now, and False if another caller has it.
        """
        ...

    async def put(self, prompt: str, reply: Reply) -> None: ...

    async def renew(self, prompt: str, holder: str) -> None:
        """Extend `holder`'s lease for sending a prompt, or retake it if it was lost and is still free."""
        ...

    async def release(self, prompt: str, holder: str) -> None: ...


class RedisReplies(ReplyStore):
    def __init__(self, redis: Redis, prefix: str, ttl_seconds: int = TTL_SECONDS) -> None:
        self._redis = redis
        self._prefix = f"{prefix}:reply"
        self._ttl = ttl_seconds
        self._claim = redis.register_script(_CLAIM)
        self._renew = redis.register_script(_RENEW)
        self._release = redis.register_script(_RELEASE)

    @override
    async def claim(self, prompt: str, holder: str) -> Reply | bool:
        with unavailable_on_error():
            answer = await self._claim(keys=self._keys(prompt), args=[holder])
        if isinstance(answer, bytes):
            return _unpack(answer)
        return bool(answer)

    @override
    async def put(self, prompt: str, reply: Reply) -> None:
        with unavailable_on_error():
            await self._redis.set(self._key(prompt), _pack(reply), ex=self._ttl)

    @override
    async def renew(self, prompt: str, holder: str) -> None:
        with unavailable_on_error():
            await self._renew(keys=self._keys(prompt), args=[holder])

    @override
    async def release(self, prompt: str, holder: str) -> None:
        with unavailable_on_error():
            await self._release(keys=self._keys(prompt), args=[holder])

    def _key(self, prompt: str) -> str:
        return f"{{{self._prefix}:{prompt}}}"

    def _keys(self, prompt: str) -> list[str]:
        """Return the keys of a prompt's reply and of its lease."""
        return [self._key(prompt), f"{self._key(prompt)}:lease"]


def _pack(reply: Reply) -> bytes:
    return zlib.compress(msgspec.msgpack.encode(reply), 1)  # events repeat themselves


def _unpack(packed: bytes) -> Reply:
    return decoding.from_msgpack(zlib.decompress(packed), type=Reply)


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
        ttl_seconds: int = TTL_SECONDS,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """`name` distinguishes servers with the same API."""
        super().__init__(provider)
        self._server = name
        self._store = store
        self._metrics = metrics
        self._tracing = tracing
        self._redact = redact
        self._received: TTLCache[str, bytes] = TTLCache(MAX_RECEIVED_BYTES, ttl_seconds, clock, getsizeof=len)
        self._calling: set[str] = set()
        self._unstored: set[str] = set()
        self._catching_up: asyncio.Task[None] | None = None

    @override
    async def call(self, request: Call) -> Reply:
        prompt = fingerprint(self._server, request)
        kept = await self._kept(prompt, request)
        if isinstance(kept, Reply):
            return _for_nothing(kept)
        replies: list[Reply] = []
        async with self._held(prompt, kept):
            try:
                reply = await self._provider.call(replace(request, on_reply=replies.append))
            except asyncio.CancelledError:
                if replies:  # it is paid for, and the task's next worker will ask again
                    with suppress(TimeoutError):
                        async with asyncio.timeout(LEASE_SECONDS):
                            await self._record(prompt, request, replies[0])
                raise
            await run_to_end(self._record(prompt, request, reply), LEASE_SECONDS)
        return reply

    @override
    async def close(self) -> None:
        if self._catching_up is not None:
            self._catching_up.cancel()
            await asyncio.wait([self._catching_up])
        await super().close()

    async def _record(self, prompt: str, request: Call, reply: Reply) -> None:
        with suppress(ValueError):  # it is larger than the whole cache
            self._received[prompt] = _pack(reply)
        # An agent that has read a secret may repeat it, and a stream splits it beyond recognition.
        if request.forwarded and self._redact.finds_known(request.forwarded.body.decode(errors="replace")):
            return
        try:
            await patiently(partial(self._store.put, prompt, reply))
        except Unavailable as error:
            self._unstored.add(prompt)
            if self._catching_up is None or self._catching_up.done():
                logger.warning("keeping the replies of %s in memory for now: %s", self._server, error)
                self._catching_up = asyncio.create_task(self._catch_up())

    async def _catch_up(self) -> None:
        """Store the replies that Redis has missed. A reply is given up when this process forgets it."""
        while self._unstored:
            await asyncio.sleep(STORE_AGAIN_SECONDS)
            self._unstored.intersection_update(self._received)
            with suppress(Unavailable):
                for prompt in tuple(self._unstored):
                    if (reply := self._own_reply(prompt)) is not None:
                        await self._store.put(prompt, reply)
                    self._unstored.discard(prompt)

    def _own_reply(self, prompt: str) -> Reply | None:
        packed = self._received.get(prompt)
        return None if packed is None else _unpack(packed)

    async def _claim(self, prompt: str, holder: str) -> Reply | bool:
        """Claim a prompt in the fleet and in this process. The result is that of `ReplyStore.claim`."""
        if prompt in self._calling or prompt in self._received:
            return self._own_reply(prompt) or False
        how = "miss"
        try:
            claimed = await patiently(partial(self._store.claim, prompt, holder))
        except RedisBusy:  # the task waits
            self._count("away")
            raise
        except Unavailable:
            how = "away"
            claimed = True
        if claimed is not True:
            return claimed
        if prompt in self._calling or prompt in self._received:  # another call was faster
            return False
        self._calling.add(prompt)
        self._count(how)
        return True

    async def _kept(self, prompt: str, request: Call) -> Reply | str:
        """Return the reply, or the name under which this call holds the prompt."""
        holder = uuid.uuid4().hex
        outcome = "hit"

        async def read() -> Reply | str | None:
            nonlocal outcome
            claimed = await self._claim(prompt, holder)
            if isinstance(claimed, Reply):
                self._count(outcome)
                return claimed
            outcome = "wait"
            return holder if claimed else None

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
                    await patiently(partial(self._store.renew, prompt, holder))
                except Unavailable:
                    continue  # then the lease may run out, and somebody may ask the same

        renewing = asyncio.create_task(renew())
        try:
            yield
        finally:
            renewing.cancel()
            self._calling.remove(prompt)
            with suppress(Unavailable):  # the lease runs out
                await self._store.release(prompt, holder)

    def _count(self, how: str) -> None:
        self._metrics.replies.labels(how).inc()
        self._tracing.event("convoy.recorded_reply", {"convoy.recorded_reply.how": how})
