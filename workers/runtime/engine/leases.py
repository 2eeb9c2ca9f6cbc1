"""Stores which keys of a partition still have a task running in a worker that does not own the partition.

Such a worker holds a lease on the key, in Redis. A lease has no expiry time. Its holder keeps incrementing a
counter, and the partition's owner ends the lease if the counter stops changing. So no clocks are compared,
and neither an outage of Redis nor the loss of its data ends a lease: a missing lease is written again, and
only an explicit release frees its key.
"""

from collections.abc import Collection, Mapping
from typing import Any, NamedTuple, Protocol, override

from redis.asyncio import Redis

from codeconvoy.workers.runtime.bus.record_limits import key_bytes, key_text
from codeconvoy.workers.runtime.store.scripts import unavailable_on_error

KEEP_SECONDS = 86_400
"""How long the leases of a partition stay after the last write."""


class Lease(NamedTuple):
    """A worker's right to finish a task in a partition that it does not own. It blocks the task's key."""

    holder: str
    renewals: int = 0


RELEASED = Lease("")


class Leases(Protocol):
    """The store of leases, by partition and record key. Every call may raise Unavailable."""

    async def take(self, partition: int, owner: str) -> Mapping[str, Lease]:
        """Record a partition's new owner. Return the leases of its tasks that still run elsewhere, by key."""
        ...

    async def read(self, partition: int, keys: Collection[str]) -> Mapping[str, Lease]:
        """Return the leases of these keys, including `RELEASED`. Missing ones are left out."""
        ...

    async def claim(self, partition: int, holder: str, keys: Collection[str], if_owner: str = "") -> bool:
        """Give `holder` a lease on record keys of a partition, so that it can finish their tasks.

        Return False, and lease nothing, if `if_owner` is given and the partition has another owner by now.
        """
        ...

    async def renew(self, partition: int, holder: str, keys: Collection[str]) -> Collection[str]:
        """Increment the renewal counts of leases. Return the keys that the holder has lost."""
        ...

    async def release(self, partition: int, holder: str, keys: Collection[str]) -> None:
        """End `holder`'s leases on these record keys. Other holders' leases are left alone."""
        ...


# A partition is a hash. The field "owner" names its owner, and "k:KEY" holds "RENEWALS HOLDER", or is empty
# if the lease is released. The arguments are the time to live, a name, and more.
_STEM = b"k:"
_TAKE = """
redis.call('HSET', KEYS[1], 'owner', ARGV[2])
redis.call('EXPIRE', KEYS[1], ARGV[1])
local all, held = redis.call('HGETALL', KEYS[1]), {}
for i = 1, #all, 2 do
  if all[i + 1] == '' then
    redis.call('HDEL', KEYS[1], all[i])
  elseif all[i] ~= 'owner' then
    held[#held + 1] = {all[i], all[i + 1]}
  end
end
return held
"""
_CLAIM = """
if ARGV[3] ~= '' and (redis.call('HGET', KEYS[1], 'owner') or ARGV[3]) ~= ARGV[3] then return 0 end
for i = 4, #ARGV do redis.call('HSET', KEYS[1], ARGV[i], '0 ' .. ARGV[2]) end
redis.call('EXPIRE', KEYS[1], ARGV[1])
return 1
"""
_UPDATE = """
local lost = {}
for i = 4, #ARGV do
  local lease = redis.call('HGET', KEYS[1], ARGV[i]) or '0 ' .. ARGV[2]
  local renewals, holder = string.match(lease, '^(%d+) (.*)$')
  if holder ~= ARGV[2] then
    lost[#lost + 1] = ARGV[i]
  else
    redis.call('HSET', KEYS[1], ARGV[i], ARGV[3] == 'renew' and (renewals + 1) .. ' ' .. holder or '')
  end
end
redis.call('EXPIRE', KEYS[1], ARGV[1])
return lost
"""


class RedisLeases(Leases):
    def __init__(self, redis: Redis, prefix: str, group: str) -> None:
        self._redis = redis
        self._stem = f"{prefix}:leases:{group}"
        self._scripts = {script: redis.register_script(script) for script in (_TAKE, _CLAIM, _UPDATE)}

    @override
    async def take(self, partition: int, owner: str) -> Mapping[str, Lease]:
        return {_key_in(field): _decode(raw) for field, raw in await self._run(_TAKE, partition, owner)}

    @override
    async def read(self, partition: int, keys: Collection[str]) -> Mapping[str, Lease]:
        with unavailable_on_error():
            values = await self._redis.hmget(self._hash(partition), _fields(keys))
        return {key: _decode(raw) for key, raw in zip(keys, values, strict=True) if isinstance(raw, bytes)}

    @override
    async def claim(self, partition: int, holder: str, keys: Collection[str], if_owner: str = "") -> bool:
        return bool(await self._run(_CLAIM, partition, holder, if_owner, *_fields(keys)))

    @override
    async def renew(self, partition: int, holder: str, keys: Collection[str]) -> Collection[str]:
        return [
            _key_in(field) for field in await self._run(_UPDATE, partition, holder, "renew", *_fields(keys))
        ]

    @override
    async def release(self, partition: int, holder: str, keys: Collection[str]) -> None:
        await self._run(_UPDATE, partition, holder, "release", *_fields(keys))

    async def _run(self, script: str, partition: int, *arguments: str | bytes) -> Any:
        with unavailable_on_error():
            return await self._scripts[script](keys=[self._hash(partition)], args=[KEEP_SECONDS, *arguments])

    def _hash(self, partition: int) -> str:
        return f"{{{self._stem}:{partition}}}"


def _fields(keys: Collection[str]) -> list[bytes]:
    return [_STEM + key_bytes(key) for key in keys]


def _key_in(field: bytes) -> str:
    return key_text(field.removeprefix(_STEM))


def _decode(raw: bytes) -> Lease:
    renewals, _, holder = raw.decode().partition(" ")
    return Lease(holder, int(renewals or 0))
