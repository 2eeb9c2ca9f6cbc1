"""The store of conversations with models, in Redis.

Each text is stored once under its SHA-256, compressed and redacted. Each task has a list of its calls, which
refer to the texts. Everything expires, and the oldest entries are evicted when the store is full. The logs
hold only hashes, and no decision depends on this store: Redis may lose it at any time, and it is not rebuilt.
"""

import uuid
import zlib
from collections.abc import Sequence, Set
from enum import StrEnum
from hashlib import sha256
from typing import Any, Protocol, cast, override

import msgspec
from redis.asyncio import Redis

from codeconvoy.schemas.events import Usage
from codeconvoy.schemas.text import decoding
from codeconvoy.workers.credentials.redact import Redact
from codeconvoy.workers.llm.prompt_retention import Keep
from codeconvoy.workers.llm.provider import Call, Message, Origin
from codeconvoy.workers.runtime.store.scripts import unavailable_on_error

MAX_TEXT_BYTES = 2 * 2**20
"""Limit on the compressed size of one text. A larger one is not stored."""
MAX_PLAIN_BYTES = 64 * 2**20
"""Limit on the size of one text before compression."""
MAX_CALLS = 200
"""Number of a task's latest calls that are stored. Each takes a few hundred bytes."""
MAX_BATCHES = 2_000
"""Batches of one task's transcript that are kept, the latest ones."""
_RECENT_BATCHES = 8
_LEVEL = 3
_FORGET_BATCH = 1_000


_LIB = """
local function drop(ages, sizes, key)
  redis.call('HINCRBY', sizes, '', 0 - (redis.call('HGET', sizes, key) or 0))
  redis.call('HDEL', sizes, key)
  redis.call('ZREM', ages, key)
  redis.call('DEL', key)
end
"""
_PUT = (
    _LIB
    + """
local ages, sizes, calls = KEYS[1], KEYS[2], KEYS[3]
local ttl, room, most, entry = tonumber(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3]), ARGV[4]
local now = tonumber(redis.call('TIME')[1])
local function account(key, more)
  redis.call('HINCRBY', sizes, key, more)
  redis.call('HINCRBY', sizes, '', more)
  redis.call('ZADD', ages, now, key)
  redis.call('EXPIRE', key, ttl)
end
-- What has ended by itself is taken off the account first, or it would count twice when it comes again.
for _, key in ipairs(redis.call('ZRANGEBYSCORE', ages, '-inf', now - ttl, 'LIMIT', 0, 1000)) do
  drop(ages, sizes, key)
end
for i = 4, #KEYS do
  local before = redis.call('HGET', sizes, KEYS[i]) or '0'
  redis.call('SET', KEYS[i], ARGV[i + 1])
  account(KEYS[i], #ARGV[i + 1] - tonumber(before))
end
redis.call('RPUSH', calls, entry)
account(calls, #entry)
while redis.call('LLEN', calls) > most do
  account(calls, -#redis.call('LPOP', calls))
end
while tonumber(redis.call('HGET', sizes, '')) > room do
  local oldest = redis.call('ZRANGE', ages, 0, 0)[1]
  if not oldest then break end
  drop(ages, sizes, oldest)
end
redis.call('EXPIRE', ages, ttl)
redis.call('EXPIRE', sizes, ttl)
"""
)
_DROP = (
    _LIB
    + """
for i = 3, #KEYS do drop(KEYS[1], KEYS[2], KEYS[i]) end
"""
)


class KeptPrompt(msgspec.Struct, frozen=True, kw_only=True):
    """A prompt as it was sent to a model."""

    system: str
    messages: tuple[Message, ...]
    max_output_tokens: int
    temperature: float | None = None
    seed: int | None = None
    json_schema: dict[str, Any] | None = None


class KeptCall(msgspec.Struct, frozen=True, kw_only=True):
    """A model call of a task, and its outcome."""

    at: int
    """The time when the call ended, in milliseconds since the epoch."""
    round: int
    server: str
    """Provider, host and model."""
    provider: str
    model: str
    prompt: str
    """The SHA-256 of the prompt before redaction, as in `Usage.prompt_sha256`."""
    reply: str = ""
    """The SHA-256 of the stored reply; empty if there was no reply, or an empty one."""
    outcome: str
    """Why the reply ended; or the failure's kind, or `cancelled`."""
    reason: str = ""
    """The reason why the call failed."""
    usage: Usage | None = None
    usage_estimated: bool = False
    request_id: str = ""
    seconds: float
    recorded: bool = False
    """The call reused the reply to an earlier, equal prompt, and cost nothing."""


class EntryKind(StrEnum):
    """The source of a text in a coding agent's conversation."""

    PROMPT = "prompt"
    AGENT = "agent"
    TOOL = "tool"
    OUTPUT = "output"
    EDIT = "edit"


class TranscriptEntry(msgspec.Struct, frozen=True, kw_only=True):
    """One text in the conversation of a coding agent."""

    at: int
    """Milliseconds since the epoch."""
    round: int
    kind: EntryKind
    text: str


_BATCHES = msgspec.msgpack.Decoder(decoding.analysed(tuple[str, tuple[TranscriptEntry, ...]]))


class PromptStore(Protocol):
    """Stores the prompts and replies of each task's model calls. Any method may raise Unavailable."""

    async def keep(self, origin: Origin, call: KeptCall, prompt: KeptPrompt, reply: str) -> bool:
        """Store a model call with its prompt and reply. Return False if a text was left out as too large."""
        ...

    async def calls(self, workspace: str, task_id: str) -> tuple[KeptCall, ...]: ...

    async def prompt(self, workspace: str, sha: str) -> KeptPrompt | None: ...

    async def reply(self, workspace: str, sha: str) -> str | None: ...

    async def forget(self, workspace: str) -> int:
        """Erase all stored prompts, replies and transcripts of a workspace. Return the number of keys."""
        ...


class RedisPrompts(PromptStore):
    """Stores prompts, replies and transcripts in Redis. Each key names its workspace, for `convoy forget`."""

    def __init__(self, redis: Redis, prefix: str, keep: Keep) -> None:
        self._redis = redis
        self._keep = keep
        self._base = f"{{{prefix}:kept}}"
        self._put = redis.register_script(_PUT)
        self._drop = redis.register_script(_DROP)

    @override
    async def keep(self, origin: Origin, call: KeptCall, prompt: KeptPrompt, reply: str) -> bool:
        texts: dict[str, object] = {self._key("text", origin.workspace, call.prompt): prompt}
        if call.reply:
            texts[self._key("text", origin.workspace, call.reply)] = reply
        packed = {key: _packed(text) for key, text in texts.items()}
        fitting = {key: text for key, text in packed.items() if text is not None}
        entry = msgspec.msgpack.encode(call)
        args: list[bytes | int] = [self._keep.seconds, self._keep.megabytes * 2**20, MAX_CALLS, entry]
        calls = self._key("calls", origin.workspace, origin.task_id)
        with unavailable_on_error():
            await self._put(keys=[*self._accounts(), calls, *fitting], args=[*args, *fitting.values()])
        return len(fitting) == len(texts)

    @override
    async def calls(self, workspace: str, task_id: str) -> tuple[KeptCall, ...]:
        with unavailable_on_error():
            raw_calls = await cast("Any", self._redis.lrange(self._key("calls", workspace, task_id), 0, -1))
        return tuple(decoding.from_msgpack(entry, type=KeptCall) for entry in raw_calls)

    @override
    async def prompt(self, workspace: str, sha: str) -> KeptPrompt | None:
        return await self._text(workspace, sha, KeptPrompt)

    @override
    async def reply(self, workspace: str, sha: str) -> str | None:
        return await self._text(workspace, sha, str)

    async def add_to_transcript(
        self, workspace: str, task_id: str, entries: Sequence[TranscriptEntry]
    ) -> None:
        batch = zlib.compress(msgspec.msgpack.encode((uuid.uuid4().hex, entries)), _LEVEL)
        args: list[bytes | int] = [self._keep.seconds, self._keep.megabytes * 2**20, MAX_BATCHES, batch]
        with unavailable_on_error():
            await self._put(keys=[*self._accounts(), self._key("transcript", workspace, task_id)], args=args)

    async def transcript(
        self, workspace: str, task_id: str, cursor: str = ""
    ) -> tuple[Sequence[TranscriptEntry], str]:
        """Return the entries of a task's transcript that follow a cursor, and the next cursor."""
        key = self._key("transcript", workspace, task_id)
        for start in (-_RECENT_BATCHES, 0) if cursor else (0,):
            with unavailable_on_error():
                raw_batches = await cast("Any", self._redis.lrange(key, start, -1))
            batches = dict(_BATCHES.decode(zlib.decompress(raw)) for raw in raw_batches)
            if cursor in batches:
                break
        names = list(batches)
        new = names[names.index(cursor) + 1 :] if cursor in batches else names
        return [entry for name in new for entry in batches[name]], new[-1] if new else cursor

    @override
    async def forget(self, workspace: str) -> int:
        return await self.forget_all({workspace})

    async def forget_all(self, workspaces: Set[str]) -> int:
        """Erase the stored prompts, replies and transcripts of these workspaces, in one scan of Redis.

        Return the number of erased keys.
        """
        keys: list[bytes] = []
        with unavailable_on_error():
            async for key in self._redis.scan_iter(match=self._key("*", "*", "*"), count=_FORGET_BATCH):
                _, workspace, _ = key.decode().removeprefix(f"{self._base}:").split(":", 2)
                if workspace in workspaces:
                    keys.append(key)
            for first in range(0, len(keys), _FORGET_BATCH):
                await self._drop(keys=[*self._accounts(), *keys[first : first + _FORGET_BATCH]])
        return len(keys)

    async def _text[T](self, workspace: str, sha: str, kind: type[T]) -> T | None:
        with unavailable_on_error():
            raw = await cast("Any", self._redis.get(self._key("text", workspace, sha)))
        if raw:
            return decoding.from_msgpack(zlib.decompress(raw), type=kind)
        return None

    def _accounts(self) -> tuple[str, str]:
        """Return the Redis keys that record the age and the size of each entry."""
        return f"{self._base}:ages", f"{self._base}:sizes"

    def _key(self, kind: str, workspace: str, name: str) -> str:
        return f"{self._base}:{kind}:{workspace}:{name}"


def is_prompt_key(key: bytes) -> bool:
    return key.startswith(b"{") and key.partition(b":")[2].startswith(b"kept}:")


def prompt_of(request: Call, redact: Redact) -> KeptPrompt:
    schema = request.json_schema
    json_schema = dict(schema) if schema is not None else None
    return KeptPrompt(
        system=redact(request.system),
        messages=tuple(Message(message.role, redact(message.content)) for message in request.messages),
        max_output_tokens=request.max_output_tokens,
        temperature=request.temperature,
        seed=request.seed,
        json_schema=json_schema,
    )


def reply_key(text: str) -> str:
    """Return the key under which a reply is stored; empty for an empty reply."""
    if text:
        return sha256(text.encode("utf-8", "replace")).hexdigest()
    return ""


def _packed(text: object) -> bytes | None:
    plain = msgspec.msgpack.encode(text)
    packed = zlib.compress(plain, _LEVEL) if len(plain) <= MAX_PLAIN_BYTES else b""
    if 0 < len(packed) <= MAX_TEXT_BYTES:
        return packed
    return None
