"""The place in Redis where the runners of a pool report their load, and follow each other's pieces.

Each entry expires within seconds. If Redis loses them, the pieces on other runners are run again.
"""

from collections.abc import Mapping
from enum import StrEnum, auto
from typing import Protocol, override

import msgspec
from redis.asyncio import Redis

from codeconvoy.schemas.text import decoding
from codeconvoy.workers.checks.runs.shards import RunnerRoom
from codeconvoy.workers.consumers.runner.pieces.messages import PieceOffer
from codeconvoy.workers.runtime.store.scripts import unavailable_on_error

REPORT_SECONDS = 2
"""The interval at which a runner reports its load."""
ROOM_SECONDS = 3 * REPORT_SECONDS
"""How long that report is valid."""
LEASE_SECONDS = 15
"""How long each side of a piece believes the other to be alive."""


class PieceState(StrEnum):
    """What the runner that was offered a piece has done with it."""

    RUNNING = auto()
    DONE = auto()
    """The answer is on `results`."""
    BUSY = auto()
    UNABLE = auto()
    UNKNOWN = auto()
    """The runner has not seen the offer yet, or has died."""


class RunnerBoard(Protocol):
    """The shared store in which runners report their idle cores, and offer each other pieces of a check.

    Every call may raise `Unavailable`.
    """

    async def report_room(self, runner: str, room: RunnerRoom) -> None: ...

    async def list_rooms(self) -> Mapping[str, RunnerRoom]: ...

    async def offer(self, runner: str, offer: PieceOffer) -> None: ...

    async def wait_for_offer(self, runner: str) -> PieceOffer | None:
        """Return the next offer to a runner; None after `REPORT_SECONDS`."""
        ...

    async def renew_offer(self, offer_id: str) -> PieceState:
        """As the sender of a piece, extend its lease, and return the state that its taker reports."""
        ...

    async def withdraw(self, offer_id: str) -> None: ...

    async def report_state(self, offer_id: str, state: PieceState) -> bool:
        """As the taker of a piece, report its state, and return whether its sender still wants it."""
        ...


# A sorted set has the server's time of each runner's report, and a hash has the reports.
_REPORT = """
redis.call('ZADD', KEYS[1], redis.call('TIME')[1], ARGV[2])
redis.call('HSET', KEYS[2], ARGV[2], ARGV[3])
for _, key in ipairs(KEYS) do redis.call('EXPIRE', key, ARGV[1]) end
"""
_LIST = """
for _, name in ipairs(redis.call('ZRANGEBYSCORE', KEYS[1], 0, redis.call('TIME')[1] - ARGV[1])) do
  redis.call('ZREM', KEYS[1], name)
  redis.call('HDEL', KEYS[2], name)
end
return redis.call('HGETALL', KEYS[2])
"""


class RedisRunnerBoard(RunnerBoard):
    def __init__(self, redis: Redis, prefix: str, queue: str) -> None:
        self._redis = redis
        self._stem = f"{prefix}:pieces:{queue}"
        self._rooms = [f"{self._stem}:times", f"{self._stem}:rooms"]
        self._report = redis.register_script(_REPORT)
        self._list = redis.register_script(_LIST)

    @override
    async def report_room(self, runner: str, room: RunnerRoom) -> None:
        with unavailable_on_error():
            await self._report(keys=self._rooms, args=[ROOM_SECONDS, runner, msgspec.json.encode(room)])

    @override
    async def list_rooms(self) -> Mapping[str, RunnerRoom]:
        with unavailable_on_error():
            fields = await self._list(keys=self._rooms, args=[ROOM_SECONDS])
        reports = zip(fields[::2], fields[1::2], strict=True)
        return {name.decode(): decoding.from_json(room, type=RunnerRoom) for name, room in reports}

    @override
    async def offer(self, runner: str, offer: PieceOffer) -> None:
        offers = f"{self._stem}:offers:{runner}"
        with unavailable_on_error():
            async with self._redis.pipeline() as pipeline:
                pipeline.set(f"{self._stem}:wanted:{offer.id}", 1, ex=LEASE_SECONDS)
                pipeline.rpush(offers, msgspec.json.encode(offer))
                pipeline.expire(offers, ROOM_SECONDS)
                await pipeline.execute()

    @override
    async def wait_for_offer(self, runner: str) -> PieceOffer | None:
        with unavailable_on_error():
            popped = await self._redis.blpop([f"{self._stem}:offers:{runner}"], REPORT_SECONDS)
        return decoding.from_json(popped[1], type=PieceOffer) if popped else None

    @override
    async def renew_offer(self, offer_id: str) -> PieceState:
        state = await self._renew(f"wanted:{offer_id}", "1", f"state:{offer_id}")
        return PieceState(state.decode()) if state else PieceState.UNKNOWN

    @override
    async def withdraw(self, offer_id: str) -> None:
        with unavailable_on_error():
            await self._redis.delete(f"{self._stem}:wanted:{offer_id}")

    @override
    async def report_state(self, offer_id: str, state: PieceState) -> bool:
        return await self._renew(f"state:{offer_id}", state.value, f"wanted:{offer_id}") is not None

    async def _renew(self, own_key: str, value: str, other_key: str) -> bytes | None:
        """Renew one side's key, and return the value of the other side's."""
        with unavailable_on_error():
            async with self._redis.pipeline(transaction=False) as pipeline:
                pipeline.set(f"{self._stem}:{own_key}", value, ex=LEASE_SECONDS)
                pipeline.get(f"{self._stem}:{other_key}")
                _, other = await pipeline.execute()
        assert other is None or isinstance(other, bytes), "the client does not decode"
        return other
