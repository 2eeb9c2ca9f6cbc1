"""The states of fold engines in Redis: a hash for each partition, with its offset.

A partition's states and its next offset, M, are stored and lost together: they are fields of one hash, in one
slot. A write is refused unless the stored M and owner are the ones that this process knows, so that a process
that lost the partition, or whose Redis was lost, can't put a stale state over a newer one.

Fields whose names begin with `~` are the partition's index. They grow with history, so they are members of
a sorted set beside the hash: a scan of the hash does not pass them, and a prefix finds them without a scan.
"""

import asyncio
import sys
from bisect import bisect_left
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol, override

import msgspec
from redis.asyncio import Redis

from codeconvoy.schemas.errors import PartitionLost, Unavailable
from codeconvoy.workers.runtime.store.reads import (
    MAX_FIELDS,
    BatchedReads,
    Values,
    batches,
    field_bytes,
    field_name,
)
from codeconvoy.workers.runtime.store.scripts import run_script, unavailable_on_error

OFFSET = "@offset"
OWNER = "@owner"
LIVE = "@live"
INDEX = "~"

# A member of the index is a name, the byte 254, and a value. UTF-8 uses neither that byte nor 255.
_VALUE = b"\xfe"
_INDEXED = "@indexed"
_CONNECTIONS = 4
"""Concurrent loads from the index, each of which takes a connection."""

# If Redis has evicted one of the two keys, the other is worthless: the partition is folded again.
_PRELUDE = r"""
if redis.call('HEXISTS', KEYS[1], '@indexed') ~= redis.call('EXISTS', KEYS[2]) then
  redis.call('UNLINK', KEYS[1], KEYS[2])
end
local function is_indexed(name) return string.sub(name, 1, 1) == '~' end
local function range_of(name) return '[' .. name .. '\254', '(' .. name .. '\255' end
"""

_TAKE = """
redis.call('HSET', KEYS[1], '@owner', ARGV[1])
return redis.call('HGET', KEYS[1], '@offset')
"""

_LOAD = r"""
local values = {}
for i, name in ipairs(ARGV) do
  if is_indexed(name) then
    local member = redis.call('ZRANGEBYLEX', KEYS[2], range_of(name))[1]
    -- The key of a foreign record may contain any byte.
    local is_found = member and not string.find(name, '\254', 1, true)
    values[i] = is_found and string.sub(member, #name + 2) or false
  else
    values[i] = redis.call('HGET', KEYS[1], name)
  end
end
return values
"""

_FIND = r"""
local found = {}
for _, prefix in ipairs(cmsgpack.unpack(ARGV[2])) do
  local stop = '(' .. prefix .. '\255'
  local members = redis.call('ZRANGEBYLEX', KEYS[2], '[' .. prefix, stop, 'LIMIT', 0, ARGV[1])
  for _, member in ipairs(members) do found[#found + 1] = member end
end
return found
"""

_IF_LIVE = "if redis.call('HEXISTS', KEYS[1], '@live') == 0 then return nil end"

_FIELDS = "return {redis.call('HGETALL', KEYS[1]), redis.call('ZRANGE', KEYS[2], 0, -1)}"

_COMMIT = r"""
local m = redis.call('HGET', KEYS[1], '@offset') or '0'
local owner = redis.call('HGET', KEYS[1], '@owner') or ''
if m ~= ARGV[1] or owner ~= ARGV[2] then return {m, owner} end
local given, at = {}, 1
for i, size in ipairs(cmsgpack.unpack(ARGV[5])) do
  given[i] = string.sub(ARGV[6], at, at + size - 1)
  at = at + size
end
-- A full Redis refuses only the first write of a script, and only if that needs memory.
redis.call('HSET', KEYS[1], '@offset', ARGV[3])
local last, all = 2 * tonumber(ARGV[4]), #given - 2 * tonumber(ARGV[7])
for i = 1, last, 4000 do redis.call('HSET', KEYS[1], unpack(given, i, math.min(i + 3999, last))) end
for i = last + 1, all, 4000 do redis.call('HDEL', KEYS[1], unpack(given, i, math.min(i + 3999, all))) end
for i = all + 1, #given, 2 do
  redis.call('ZREMRANGEBYLEX', KEYS[2], range_of(given[i]))
  if given[i + 1] ~= '' then redis.call('ZADD', KEYS[2], 0, given[i] .. given[i + 1]) end
end
if all < #given then
  redis.call('HDEL', KEYS[1], '@indexed')
  if redis.call('EXISTS', KEYS[2]) == 1 then redis.call('HSET', KEYS[1], '@indexed', 1) end
end
return {}
"""

_DISCARD = "if redis.call('HGET', KEYS[1], '@owner') == ARGV[1] then redis.call('DEL', KEYS[1], KEYS[2]) end"

_RENAME = """
if redis.call('EXISTS', KEYS[3]) == 1 then
  redis.call('RENAME', KEYS[3], KEYS[1])
  redis.call('UNLINK', KEYS[2])
  if redis.call('EXISTS', KEYS[4]) == 1 then redis.call('RENAME', KEYS[4], KEYS[2]) end
end
"""

_SWITCH = f"""
if redis.call('EXISTS', KEYS[1]) == 1 then
  local m = redis.call('HGET', KEYS[1], '@offset') or '0'
  if m ~= (redis.call('HGET', KEYS[3], '@offset') or '0') then return m end
end
{_RENAME}
return ''
"""

_PUT = f"""
local m = redis.call('HGET', KEYS[1], '@offset') or '0'
local ours = redis.call('HGET', KEYS[3], '@offset')
if not ours then return redis.error_reply('the rebuilt state was lost') end
if redis.call('HEXISTS', KEYS[1], '@live') == 1 and tonumber(m) > tonumber(ours) then return 0 end
{_RENAME}
return 1
"""


@dataclass(frozen=True, slots=True)
class Loaded:
    """Fields of a partition's hash, with the offset and owner that they belong to."""

    offset: int
    owner: str
    fields: tuple[bytes | None, ...]


@dataclass(frozen=True, slots=True)
class Write:
    """The Redis fields that folding one batch changes in a partition, with its old and new offset."""

    partition: int
    expected: int
    """The offset that the store must hold for the write to be accepted."""
    offset: int
    """The next offset to fold after this write."""
    changes: Mapping[str, bytes | None]
    """The new values by field; None deletes a field."""


class StateStore(Protocol):
    async def take(self, partition: int, owner: str) -> int:
        """Record `owner` as the partition's owner, and return the next offset to fold; 0 without a state."""
        ...

    async def load(self, partition: int, fields: Sequence[str]) -> Loaded:
        """Read some fields of a partition atomically, together with its stored offset and owner."""
        ...

    async def load_all(self, wanted: Mapping[int, Sequence[str]]) -> Mapping[int, Loaded]:
        """Read fields of several partitions. Each partition is read atomically, but not all at once.

        Fields of the index, whose names begin with `~`, can't be read this way.
        """
        ...

    async def commit(self, owner: str, writes: Sequence[Write]) -> None:
        """Write the changed fields and the new offset of each partition, atomically for each partition.

        Raises:
            PartitionLost: a partition has another offset or owner than expected, and was not written.
        """
        ...

    async def discard(self, partition: int, owner: str) -> None:
        """Delete all stored states of a partition, unless it has another owner by now."""
        ...

    def scan(self, partition: int, prefix: str) -> AsyncIterator[tuple[str, bytes]]:
        """Yield all fields whose name starts with the prefix, except those of the index."""
        ...

    async def find(
        self, partition: int, prefixes: Sequence[str], limit: int | None = None
    ) -> Mapping[str, bytes]:
        """Return a partition's index entries that start with the prefixes, at most `limit` per prefix."""
        ...

    async def find_live(
        self, count: int, prefixes: Sequence[str], limit: int | None = None
    ) -> Mapping[str, bytes] | None:
        """Return the index entries with these prefixes from all `count` partitions, in one request.

        Return None if a partition is not marked live, which means that its fold has not caught up yet.
        """
        ...

    async def fields(self, partition: int) -> Mapping[str, bytes]:
        """Return all fields of a partition but its owner, as of one moment."""
        ...


async def load_live_marks(store: StateStore, count: int) -> Mapping[int, Loaded]:
    """Read the `@live` field of all `count` partitions. It is None until a partition's fold has caught up."""
    return await store.load_all(dict.fromkeys(range(count), (LIVE,)))


def state_key(prefix: str, name: str, partition: int) -> str:
    """Return the Redis key of a partition's hash. Its braces keep related keys in one cluster slot."""
    return f"{{{prefix}:{name}:{partition}}}"


class RedisStore(StateStore):
    """States in Redis under `<prefix>:<name>:<partition>`. Every call may raise Unavailable."""

    def __init__(self, redis: Redis, prefix: str, name: str) -> None:
        self._redis = redis
        self._prefix = prefix
        self._name = name
        self._reads = BatchedReads(redis)
        self._loading = asyncio.Semaphore(_CONNECTIONS)
        self._take = redis.register_script(_PRELUDE + _TAKE)
        self._load = redis.register_script(_PRELUDE + _LOAD)
        self._find = redis.register_script(_PRELUDE + _FIND)
        self._find_live = redis.register_script(_PRELUDE + _IF_LIVE + _FIND)
        self._fields = redis.register_script(_PRELUDE + _FIELDS)
        self._commit = redis.register_script(_PRELUDE + _COMMIT)
        self._discard = redis.register_script(_DISCARD)
        self._switch = redis.register_script(_SWITCH)
        self._put = redis.register_script(_PUT)

    def key(self, partition: int, shadow: bool = False) -> str:
        return state_key(self._prefix, self._name, partition) + (":shadow" if shadow else "")

    def _keys(self, partition: int, shadow: bool = False) -> list[str]:
        key = self.key(partition, shadow)
        return [key, f"{key}:index"]

    def shadow(self) -> RedisStore:
        return _ShadowStore(self._redis, self._prefix, self._name)

    @override
    async def take(self, partition: int, owner: str) -> int:
        with unavailable_on_error():
            return _offset_in(await self._take(keys=self._keys(partition), args=[owner]))

    @override
    async def load(self, partition: int, fields: Sequence[str]) -> Loaded:
        if not any(name.startswith(INDEX) for name in fields):
            return (await self.load_all({partition: fields}))[partition]
        names = [field_bytes(name) for name in (OFFSET, OWNER, *fields)]
        async with self._loading:
            with unavailable_on_error():
                return _loaded(await self._load(keys=self._keys(partition), args=names))

    @override
    async def load_all(self, wanted: Mapping[int, Sequence[str]]) -> Mapping[int, Loaded]:
        asked = [(self.key(partition), (OFFSET, OWNER, *fields)) for partition, fields in wanted.items()]
        return {
            partition: _loaded(values)
            for partition, values in zip(wanted, await self._reads.read(asked), strict=True)
        }

    @override
    async def commit(self, owner: str, writes: Sequence[Write]) -> None:
        """Commit the writes of any number of partitions in one request."""
        calls = [(self._keys(write.partition), _arguments(owner, write)) for write in writes]
        answers = await run_script(self._redis, self._commit, calls)
        for write, answer in zip(writes, answers, strict=True):
            _check_written(owner, write, answer)

    @override
    async def discard(self, partition: int, owner: str) -> None:
        with unavailable_on_error():
            await self._discard(keys=self._keys(partition), args=[owner])

    @override
    async def scan(self, partition: int, prefix: str) -> AsyncIterator[tuple[str, bytes]]:
        pattern = "".join(f"\\{c}" if c in "*?[]\\^" else c for c in prefix) + "*"
        fields = self._redis.hscan_iter(self.key(partition), match=pattern, count=1000)
        while True:
            with unavailable_on_error():
                field = await anext(fields, None)
            if field is None:
                return
            yield field_name(field[0]), field[1]

    @override
    async def fields(self, partition: int) -> Mapping[str, bytes]:
        with unavailable_on_error():
            stored, members = await self._fields(keys=self._keys(partition))
        fields = zip(map(field_name, stored[::2]), stored[1::2], strict=True)
        return {name: value for name, value in fields if name not in (OWNER, _INDEXED)} | _entries(members)

    @override
    async def find(
        self, partition: int, prefixes: Sequence[str], limit: int | None = None
    ) -> Mapping[str, bytes]:
        found: dict[str, bytes] = {}
        for packed in _packed(prefixes):
            with unavailable_on_error():
                found |= _entries(await self._find(keys=self._keys(partition), args=[limit or -1, packed]))
        return found

    @override
    async def find_live(
        self, count: int, prefixes: Sequence[str], limit: int | None = None
    ) -> Mapping[str, bytes] | None:
        found: dict[str, bytes] = {}
        for packed in _packed(prefixes):
            arguments = (limit or -1, packed)
            calls = [(self._keys(partition), arguments) for partition in range(count)]
            for members in await run_script(self._redis, self._find_live, calls):
                if members is None:
                    return None
                found |= _entries(members)
        return found

    async def drop(self, partition: int) -> None:
        with unavailable_on_error():
            await self._redis.unlink(*self._keys(partition))

    async def retire(self, partition: int, notice: str) -> None:
        """Replace a partition's states with a notice for the older version that reads them.

        The notice takes the place of the offset, so that a reader fails at once, and quotes it.
        """
        with unavailable_on_error():
            async with self._redis.pipeline() as pipeline:
                pipeline.unlink(*self._keys(partition))
                pipeline.hset(self.key(partition), OFFSET, notice)
                await pipeline.execute()

    async def switch(self, partition: int) -> int | None:
        """Replace a partition's states with their rebuilt copy, the shadow, if both are at the same offset.

        Return None if that was done: the engine that folds the partition then reloads it. Otherwise return
        the offset that the shadow has to reach.
        """
        keys = self._keys(partition) + self._keys(partition, shadow=True)
        with unavailable_on_error():
            answer = await self._switch(keys=keys, args=[])
        if answer:
            return int(answer)
        return None

    async def put(self, partition: int) -> bool:
        """Replace a partition's states with their rebuilt copy, the shadow. Return whether that was done.

        It is not done if readers use the current states and those are ahead, so that readers never see an
        older state. After a replacement, the engine that folds the partition notices that it has lost it, and
        reloads it.
        """
        keys = self._keys(partition) + self._keys(partition, shadow=True)
        with unavailable_on_error():
            return bool(await self._put(keys=keys, args=[]))


class _ShadowStore(RedisStore):
    """A store that uses the keys `<key>:shadow`, so that a rebuild can fill them while the fleet runs."""

    def key(self, partition: int, shadow: bool = True) -> str:
        return super().key(partition, shadow=True)


def _arguments(owner: str, write: Write) -> list[str | bytes | int]:
    """Return the arguments of the commit script.

    All fields are joined in one argument, with their sizes in another. Redis splits that faster than the
    client encodes thousands of arguments.
    """
    sets: list[bytes] = []
    deletes: list[bytes] = []
    entries: list[bytes] = []
    for name, value in write.changes.items():
        if name.startswith(INDEX):
            entries += field_bytes(name), b"" if value is None else _VALUE + value
        elif value is None:
            deletes.append(field_bytes(name))
        else:
            sets += field_bytes(name), value
    texts = sets + deletes + entries
    sizes = msgspec.msgpack.encode([len(text) for text in texts])
    return [write.expected, owner, write.offset, len(sets) // 2, sizes, b"".join(texts), len(entries) // 2]


def _packed(prefixes: Sequence[str]) -> list[bytes]:
    # No name in the index has a surrogate, and Lua's decoder takes only text.
    texts = [prefix.encode(errors="replace").decode() for prefix in prefixes]
    return [msgspec.msgpack.encode(some) for some in batches(texts, MAX_FIELDS)]


def _offset_in(stored: bytes | None) -> int:
    if stored and not stored.isdigit():
        raise Unavailable(
            "version", "this version's states in Redis are retired", stored.decode(errors="replace")
        )
    return int(stored or 0)


def _loaded(values: Values) -> Loaded:
    return Loaded(_offset_in(values[0]), (values[1] or b"").decode(), tuple(values[2:]))


def _entries(members: Sequence[bytes]) -> dict[str, bytes]:
    parts = (member.partition(_VALUE) for member in members)
    return {field_name(name): value for name, _, value in parts}


def _check_written(owner: str, write: Write, answer: Sequence[bytes]) -> None:
    """Raise if a write was refused. `answer` then holds the stored offset and owner."""
    if answer:
        raise PartitionLost(
            f"the state of partition {write.partition} is at offset {answer[0]!r} of owner {answer[1]!r}, "
            f"this process expected {write.expected} of {owner!r}"
        )


class MemoryStore(StateStore):
    """A `StateStore` in memory, for a stopped fleet's states, or a simulation that loses them on purpose."""

    def __init__(self, hashes: Mapping[int, dict[str, bytes]] | None = None) -> None:
        self._hashes = dict(hashes or {})

    def lose(self) -> None:
        """Forget everything, as a Redis without a disk does when it is killed."""
        self._hashes.clear()

    @override
    async def take(self, partition: int, owner: str) -> int:
        fields = self._hashes.setdefault(partition, {})
        fields[OWNER] = owner.encode()
        return int(fields.get(OFFSET, b"0"))

    @override
    async def load(self, partition: int, fields: Sequence[str]) -> Loaded:
        stored = self._hashes.get(partition, {})
        return Loaded(
            int(stored.get(OFFSET, b"0")),
            stored.get(OWNER, b"").decode(),
            tuple(stored.get(name) for name in fields),
        )

    @override
    async def load_all(self, wanted: Mapping[int, Sequence[str]]) -> Mapping[int, Loaded]:
        return {partition: await self.load(partition, fields) for partition, fields in wanted.items()}

    @override
    async def commit(self, owner: str, writes: Sequence[Write]) -> None:
        for write in writes:
            state = self._hashes.setdefault(write.partition, {})
            stored = state.get(OFFSET, b"0")
            owned_by = state.get(OWNER, b"")
            refused = (int(stored), owned_by.decode()) != (write.expected, owner)
            _check_written(owner, write, [stored, owned_by] if refused else [])
            for name, value in write.changes.items():
                if value is None:
                    state.pop(name, None)
                else:
                    state[name] = value
            state[OFFSET] = str(write.offset).encode()

    @override
    async def discard(self, partition: int, owner: str) -> None:
        if self._hashes.get(partition, {}).get(OWNER) == owner.encode():
            del self._hashes[partition]

    @override
    async def scan(self, partition: int, prefix: str) -> AsyncIterator[tuple[str, bytes]]:
        for name, value in list(self._hashes.get(partition, {}).items()):
            if name.startswith(prefix) and not name.startswith(INDEX):
                yield name, value

    @override
    async def find(
        self, partition: int, prefixes: Sequence[str], limit: int | None = None
    ) -> Mapping[str, bytes]:
        stored = self._hashes.get(partition, {})
        names = sorted(name for name in stored if name.startswith(INDEX))
        ranges = (
            names[bisect_left(names, start) : bisect_left(names, start + chr(sys.maxunicode))]
            for start in prefixes
        )
        return {name: stored[name] for some in ranges for name in some[:limit]}

    @override
    async def find_live(
        self, count: int, prefixes: Sequence[str], limit: int | None = None
    ) -> Mapping[str, bytes] | None:
        found: dict[str, bytes] = {}
        for partition in range(count):
            if LIVE not in self._hashes.get(partition, {}):
                return None
            found |= await self.find(partition, prefixes, limit)
        return found

    @override
    async def fields(self, partition: int) -> Mapping[str, bytes]:
        return {name: value for name, value in self._hashes.get(partition, {}).items() if name != OWNER}

    def snapshot(self) -> Mapping[int, Mapping[str, bytes]]:
        """Return all fields but the owners, for comparisons."""
        return {
            partition: {name: value for name, value in sorted(fields.items()) if name != OWNER}
            for partition, fields in self._hashes.items()
        }
