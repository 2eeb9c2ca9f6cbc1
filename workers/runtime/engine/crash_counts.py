"""Counts in Redis how often a task was started, to find tasks that kill their process.

A start is recorded before the work begins, and deleted when its outcome is committed. So a start that is
still recorded at the next attempt was left by a process that crashed. One crash with several tasks in flight
proves little, and the task is retried as usual. After the second it is a suspect and runs alone, so that
a further crash can be blamed on it.

A live process that was expelled from its group leaves its starts behind too. The counts are only a safety
net: if Redis loses them, a task that kills its process is found a few crashes later.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Protocol, override

from redis.asyncio import Redis

from codeconvoy.workers.runtime.store.scripts import run_script, unavailable_on_error

KEEP_SECONDS = 86_400
"""How long the starts of a partition are kept after the latest one."""
SUSPECT_CRASHES = 2
"""Crashes with other tasks in flight after which a task is a suspect."""

_BEGIN = """
local found = {}
for i = 3, #ARGV do
  if redis.call('HSETNX', KEYS[1], ARGV[i], ARGV[2]) == 0 then
    found[#found + 1] = ARGV[i]
    found[#found + 1] = redis.call('HGET', KEYS[1], ARGV[i])
  end
end
redis.call('EXPIRE', KEYS[1], ARGV[1])
return found
"""

At = tuple[int, int]
"""Partition and offset."""


@dataclass(frozen=True, slots=True)
class Attempt:
    """The start mark of a task: how many processes died while running it, and whether it now runs alone."""

    crashes: int = 0
    """The number of processes that died while the task was running beside others."""
    deaths: int = 0
    """The number of processes that died while the task was running alone."""
    alone: bool = False
    """No other task runs during this attempt."""

    @property
    def is_suspect(self) -> bool:
        """Whether the task is suspected of killing its process, and so must run without other tasks."""
        return self.crashes >= SUSPECT_CRASHES or self.deaths > 0

    def after_crash(self) -> Attempt:
        if self.alone:
            return Attempt(self.crashes, self.deaths + 1)
        return Attempt(self.crashes + 1, self.deaths)

    def in_flight(self, *, alone: bool) -> Attempt:
        return replace(self, alone=alone)


UNSUSPECTED = Attempt()


class Attempts(Protocol):
    """Stores a mark for each started task, by partition and offset. A mark that is left over shows a crash.

    Every call may raise Unavailable.
    """

    async def begin(self, starts: Sequence[At]) -> Mapping[At, Attempt]:
        """Mark the tasks at these partitions and offsets as started. Return the marks that existed already.

        An existing mark is not changed. It was left by an earlier attempt that did not finish.
        """
        ...

    async def note(self, at: At, attempt: Attempt) -> None: ...

    async def forget_starts(self, done: Sequence[At]) -> None:
        """Delete the start marks of finished or cancelled tasks, so that they don't count as crashed."""
        ...


class RedisAttempts(Attempts):
    """Stores the start marks of tasks in Redis, in one hash for each partition."""

    def __init__(self, redis: Redis, prefix: str, group: str) -> None:
        self._redis = redis
        self._stem = f"{prefix}:attempts:{group}"
        self._begin = redis.register_script(_BEGIN)

    @override
    async def begin(self, starts: Sequence[At]) -> Mapping[At, Attempt]:
        """Mark tasks as started, in one request to Redis, and return the marks that existed already."""
        by_partition = _by_partition(starts)
        calls = [
            ([self._key(partition)], [KEEP_SECONDS, _encode(UNSUSPECTED), *offsets])
            for partition, offsets in by_partition.items()
        ]
        answers = await run_script(self._redis, self._begin, calls)
        attempts = {}
        for partition, answer in zip(by_partition, answers, strict=True):
            for offset, note in zip(answer[::2], answer[1::2], strict=True):
                attempts[partition, int(offset)] = _decode(note)
        return attempts

    @override
    async def note(self, at: At, attempt: Attempt) -> None:
        with unavailable_on_error():
            await self._redis.hset(self._key(at[0]), str(at[1]), _encode(attempt))

    @override
    async def forget_starts(self, done: Sequence[At]) -> None:
        if not done:
            return
        with unavailable_on_error():
            async with self._redis.pipeline(transaction=False) as pipeline:
                for partition, offsets in _by_partition(done).items():
                    pipeline.hdel(self._key(partition), *map(str, offsets))
                await pipeline.execute()

    def _key(self, partition: int) -> str:
        return f"{{{self._stem}:{partition}}}"


def _by_partition(places: Sequence[At]) -> dict[int, list[str | bytes | int]]:
    offsets: dict[int, list[str | bytes | int]] = {}
    for partition, offset in places:
        offsets.setdefault(partition, []).append(offset)
    return offsets


def _encode(attempt: Attempt) -> str:
    return f"{attempt.crashes} {attempt.deaths} {int(attempt.alone)}"


def _decode(raw: bytes) -> Attempt:
    crashes, deaths, alone = raw.decode().split(" ")
    return Attempt(int(crashes), int(deaths), alone == "1")
