"""Lets a free worker get the tasks that wait on a busy one's partitions.

A full worker leaves its consumer group until it has a free slot again. Kafka then gives its partitions to the
workers that remain, and its running tasks continue under leases, as in any rebalance. That takes seconds, so
it is done only among slow tasks, and only if one worker has a free slot while another has a task waiting.

Kafka's share groups would hand out single records, but in no order of keys, and librdkafka 2.16 can't renew
the lock of a record whose task takes an hour.
"""

import asyncio
import logging
from collections.abc import Collection, Mapping
from enum import StrEnum
from typing import Protocol

from redis.asyncio import Redis
from typing_extensions import override

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.backoff import sleep_unless
from codeconvoy.workers.runtime.engine.handler import PoolLimits
from codeconvoy.workers.runtime.engine.lanes import Assignment, Delivery, Lanes
from codeconvoy.workers.runtime.store.scripts import unavailable_on_error

VALID_SECONDS = 6
"""How long a reported load counts. An idle worker renews it after `PoolLimits.idle_poll_seconds`."""

logger = logging.getLogger(__name__)


class Load(StrEnum):
    """What a worker reports to the others of its role."""

    FREE = "free"
    """It has a free slot, and no task for it."""
    FULL = "full"
    """Its tasks are slow, and take all slots."""
    BACKLOG = "backlog"
    """It is full, and a task waits only for a slot."""
    CHANGING = "changing"
    """Its tasks are quick, or its partitions have just changed."""


def should_leave(own: Load, others: Collection[Load]) -> bool:
    """Return whether a worker gives up its partitions.

    One without a backlog leaves too: otherwise it might get the waiting task in place of the free worker.
    """
    return own in (Load.FULL, Load.BACKLOG) and {Load.FREE, Load.BACKLOG} <= {own, *others}


class Loads(Protocol):
    """The latest loads of a role's workers. They are hints: a wrong one only costs time."""

    async def exchange(self, worker: str, load: Load) -> Collection[Load]:
        """Report a worker's load, and return those of the others.

        Raises:
            Unavailable: the store can't be reached.
        """
        ...


# A hash holds "SECONDS LOAD" for each worker, by the server's clock.
_EXCHANGE = """
local now, all, others = tonumber(redis.call('TIME')[1]), redis.call('HGETALL', KEYS[1]), {}
for i = 1, #all, 2 do
  local time, load = string.match(all[i + 1], '^(%d+) (.*)$')
  if now - time > tonumber(ARGV[1]) then
    redis.call('HDEL', KEYS[1], all[i])
  elseif all[i] ~= ARGV[2] then
    others[#others + 1] = load
  end
end
redis.call('HSET', KEYS[1], ARGV[2], now .. ' ' .. ARGV[3])
redis.call('EXPIRE', KEYS[1], ARGV[1])
return others
"""


class RedisLoads(Loads):
    """Loads in Redis."""

    def __init__(self, redis: Redis, prefix: str, group: str) -> None:
        self._key, self._script = f"{prefix}:loads:{group}", redis.register_script(_EXCHANGE)

    @override
    async def exchange(self, worker: str, load: Load) -> Collection[Load]:
        with unavailable_on_error():
            reported = await self._script(keys=[self._key], args=[VALID_SECONDS, worker, load.value])
        return {candidate for candidate in Load if candidate.encode() in reported}


class Sharing:
    """Reports the load of one engine while it is in its group, and finds out when it should leave."""

    def __init__(
        self, loads: Loads, worker: str, limits: PoolLimits, lanes: Lanes, assigned: Mapping[int, Assignment]
    ) -> None:
        self._loads, self._worker, self._limits = loads, worker, limits
        self._lanes, self._assigned = lanes, assigned
        self._running: dict[Delivery, float] = {}
        """When each running task was first seen."""
        self._are_slow = False
        self._task_ended = asyncio.Event()

    def note_end(self) -> None:
        """Report the load at once, because a task has ended."""
        if self._are_slow:
            self._task_ended.set()

    async def until_due_to_leave(self) -> None:
        """Report the load until the engine should leave its group. Call it each time that it has joined."""
        limits, clock = self._limits, asyncio.get_running_loop().time
        partitions, changed_at = set(self._assigned), clock()
        while True:
            if partitions != self._assigned.keys():
                partitions, changed_at = set(self._assigned), clock()
            self._time_tasks(clock())
            self._task_ended.clear()
            load = self._load(is_settled=clock() - changed_at >= limits.slow_seconds)
            try:
                others = await self._loads.exchange(self._worker, load)
            except Unavailable as unavailable:  # without Redis there would be no leases either
                logger.debug("failed to report the load, will retry: %s", unavailable)
            else:
                if should_leave(load, others) and self._lanes.is_full:
                    return
            pause = limits.renew_seconds if self._running else limits.idle_poll_seconds
            await sleep_unless(self._task_ended, pause)

    def _time_tasks(self, now: float) -> None:
        """Judge by the tasks that have ended last, or by a running one that has become slow."""
        running = [lane.running for lane in self._lanes.in_flight() if lane.running is not None]
        ended = self._running.keys() - running
        if any(now - begun >= self._limits.slow_seconds for begun in self._running.values()):
            self._are_slow = True
        elif ended:
            self._are_slow = False
        self._running = {delivery: self._running.get(delivery, now) for delivery in running}

    def _load(self, *, is_settled: bool) -> Load:
        if not self._lanes.is_full:
            return Load.FREE if is_settled and not self._lanes.has_ready else Load.CHANGING
        if not self._are_slow:
            return Load.CHANGING
        return Load.BACKLOG if self._lanes.has_ready else Load.FULL
