"""Counts in Redis how many tasks the running workers of a queue can run at once."""

import time
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from redis.asyncio import Redis
from redis.exceptions import RedisError

KEEP_SECONDS = 40
"""A worker that was killed is counted for this long."""


@dataclass(frozen=True, slots=True)
class WorkerSlots:
    """Counts the task slots of each queue's running workers, in one sorted set in Redis per queue.

    A member is `SLOTS WORKER`, and its score is the time of its expiry.
    """

    redis: Redis
    prefix: str

    async def report(self, queue: str, worker: str, slots: int, seconds: int = KEEP_SECONDS) -> None:
        """Record that a worker offers `slots` on a queue for the next `seconds`.

        Errors of Redis are ignored, since the count is only advice.
        """
        now = time.time()
        commands = self.redis.pipeline()
        commands.zadd(self._key(queue), {f"{slots} {worker}": now + seconds})
        commands.zremrangebyscore(self._key(queue), 0, now)
        commands.expire(self._key(queue), KEEP_SECONDS)
        with suppress(RedisError, OSError):
            await commands.execute()

    async def count(self, queues: Iterable[str]) -> int:
        """Return the slots of all workers of these queues; 0 if Redis is unavailable."""
        members: list[Any] = []
        with suppress(RedisError, OSError):
            for queue in queues:
                members += await self.redis.zrangebyscore(self._key(queue), time.time(), "+inf")
        return sum(int(member.split()[0]) for member in members)

    def _key(self, queue: str) -> str:
        return f"{self.prefix}:worker-slots:{queue}"
