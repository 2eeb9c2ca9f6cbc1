"""Small values in Redis that all processes of a fleet change atomically.

A value is changed by a pure function of its old state and the time, which is retried after a concurrent write
(compare and set). So the logic of a breaker, a rate or a budget is written once, in Python, and is the same
in a test with a virtual clock, in one process and across the fleet.
"""

import asyncio
import random
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Concatenate, Protocol, override

import msgspec
from redis.asyncio import Redis

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.text import decoding
from codeconvoy.workers.llm.provider import Provider, ProviderWrapper
from codeconvoy.workers.runtime.store.scripts import unavailable_on_error

type Change[S: msgspec.Struct, R] = Callable[[S | None, float], tuple[S, R]]
"""Maps the old value (None if there is none) and the time in seconds to the new value and a result."""

TRIES = 200
_READ = """
local time = redis.call('TIME')
return {redis.call('GET', KEYS[1]), time[1], time[2]}
"""
_SET = """
if (redis.call('GET', KEYS[1]) or '') ~= ARGV[1] then return 0 end
redis.call('SET', KEYS[1], ARGV[2], 'EX', ARGV[3])
return 1
"""
_RUN = """
local run = string.match(redis.call('INFO', 'server'), 'run_id:(%x+)')
"""
_READ_OF_RUN = f"""{_RUN}
local time = redis.call('TIME')
local raw = redis.call('GET', KEYS[1])
if raw and string.sub(raw, 1, #run) ~= run then
    redis.call('DEL', KEYS[1])
    raw = false
end
return {{raw, time[1], time[2], run}}
"""
_SET_IN_RUN = f"""{_RUN}
if string.sub(ARGV[2], 1, #run) ~= run then return 0 end
{_SET}"""


class AtomicMap[S: msgspec.Struct](Protocol):
    """Named values of one type, each of which is changed atomically."""

    async def change[R](self, name: str, change: Change[S, R]) -> R:
        """Apply the function `change` to a value atomically, and return the result that it gives besides.

        `change` gets the old value and the time, and returns the new value and a result. After a concurrent
        write, it is called again.

        Raises:
            Unavailable: the store can't be reached.
        """
        ...

    async def look(self, name: str) -> S | None: ...


class StatefulProvider[S: msgspec.Struct](ProviderWrapper):
    """Base class of the provider wrappers, such as the circuit breaker, whose state the fleet shares.

    The state is the entry `name` of the map `states`. There is one for each provider, server and model.
    """

    def __init__(self, provider: Provider, name: str, states: AtomicMap[S]) -> None:
        super().__init__(provider)
        self._key = name
        self._states = states

    async def _change[**P, R](
        self, change: Callable[Concatenate[S | None, float, P], tuple[S, R]], *args: P.args, **named: P.kwargs
    ) -> R:
        return await self._states.change(self._key, lambda state, now: change(state, now, *args, **named))


class LocalAtomicMap[S: msgspec.Struct](AtomicMap[S]):
    def __init__(self, clock: Callable[[], float]) -> None:
        """`clock` returns seconds since any fixed time."""
        self._clock = clock
        self._values: dict[str, S] = {}

    @override
    async def change[R](self, name: str, change: Change[S, R]) -> R:
        self._values[name], answer = change(self._values.get(name), self._clock())
        return answer

    @override
    async def look(self, name: str) -> S | None:
        return self._values.get(name)


class RedisAtomicMap[S: msgspec.Struct](AtomicMap[S]):
    """Named values in Redis that all processes of a fleet change by compare and set.

    Times come from Redis' clock, so the clocks of the processes need not agree.
    """

    _scripts = (_READ, _SET)

    def __init__(self, redis: Redis, prefix: str, kind: type[S], keep_seconds: int) -> None:
        """A value expires if it is not changed for `keep_seconds`."""
        self._prefix = prefix
        self._kind = kind
        self._keep = keep_seconds
        self._read, self._set = map(redis.register_script, self._scripts)
        self._locks: dict[str, asyncio.Lock] = {}
        """Serialises this process's retries on each key, which would otherwise conflict with each other."""

    @override
    async def change[R](self, name: str, change: Change[S, R]) -> R:
        key = self._key(name)
        is_done, answer = await self._try(key, change)
        if is_done:
            return answer
        async with self._locks.setdefault(name, asyncio.Lock()):
            for attempt in range(1, TRIES):
                is_done, answer = await self._try(key, change)
                if is_done:
                    return answer
                await asyncio.sleep(random.random() * 0.002 * min(attempt, 10))
        raise Unavailable("Redis", f"{key} could not be updated: too many concurrent updates", "Try again")

    async def _try[R](self, key: str, change: Change[S, R]) -> tuple[bool, R]:
        """Try a change once. The first result is False after a concurrent write."""
        with unavailable_on_error():
            raw, seconds, micros, *run = await self._read(keys=[key])
        before = self._decoded(raw, *run)
        after, answer = change(before, int(seconds) + int(micros) / 1e6)
        if after == before:
            return True, answer
        args: list[Any] = [raw or b"", b"".join((*run, msgspec.msgpack.encode(after))), self._keep]
        with unavailable_on_error():
            return bool(await self._set(keys=[key], args=args)), answer

    @override
    async def look(self, name: str) -> S | None:
        with unavailable_on_error():
            raw, _, _, *run = await self._read(keys=[self._key(name)])
        return self._decoded(raw, *run)

    def _decoded(self, raw: bytes | None, run: bytes = b"") -> S | None:
        if raw:
            return decoding.from_msgpack(raw[len(run) :], type=self._kind)
        return None

    def _key(self, name: str) -> str:
        return f"{{{self._prefix}:{name}}}"


class VolatileAtomicMap[S: msgspec.Struct](RedisAtomicMap[S]):
    """A shared map in Redis whose values count as absent after Redis has restarted or failed over.

    Redis may have brought back outdated values then.
    """

    _scripts = (_READ_OF_RUN, _SET_IN_RUN)


@dataclass(eq=False, repr=False)
class FallbackAtomicMap[S: msgspec.Struct](AtomicMap[S]):
    """Uses the fleet's map while it can be reached, and a local one otherwise."""

    shared: AtomicMap[S]
    local: LocalAtomicMap[S]
    on_access: Callable[[bool], None]
    """Is called after each change, with whether the shared map could be reached."""

    @override
    async def change[R](self, name: str, change: Change[S, R]) -> R:
        """Change the shared value or, if that is unavailable, the local one."""
        try:
            answer = await self.shared.change(name, change)
        except Unavailable:
            self.on_access(False)
            return await self.local.change(name, change)
        self.on_access(True)
        return answer

    @override
    async def look(self, name: str) -> S | None:
        try:
            return await self.shared.look(name)
        except Unavailable:
            return await self.local.look(name)
