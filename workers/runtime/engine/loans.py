"""The mailboxes in Redis through which the workers of a role lend each other tasks (see `sharing`).

Workers report their free slots here, and send tasks and receipts. A lost message only costs time.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple, Protocol, override

import msgspec
from redis.asyncio import Redis

from codeconvoy.schemas.text import decoding
from codeconvoy.workers.machine.relocation import FailedTry
from codeconvoy.workers.runtime.store.scripts import unavailable_on_error

VALID_SECONDS = 6
"""The seconds for which a worker's report of its free slots is valid.

An idle worker renews its report after `PoolLimits.idle_poll_seconds`.
"""


class Loan(msgspec.Struct, frozen=True, tag=True):
    """The message by which a worker lends a task to another: the Kafka record, and its lease's holder."""

    lender: str
    holder: str
    topic: str
    partition: int
    offset: int
    key: bytes
    value: bytes
    headers: dict[str, bytes]
    failed_tries: tuple[FailedTry, ...] = ()


class Receipt(msgspec.Struct, frozen=True, tag=True):
    """The message by which a worker reports to the lender that a borrowed task is done, or is given back."""

    holder: str
    is_done: bool
    """The task's outputs are on the log."""
    failed_tries: tuple[FailedTry, ...] = ()


class StepSucceeded(msgspec.Struct, frozen=True, tag=True):
    """The message to a worker that a step which failed there has succeeded on the worker `instance`."""

    partition: int
    offset: int
    instance: str


Message = Loan | Receipt | StepSucceeded


class WorkerStatus(msgspec.Struct, frozen=True):
    """The status that a worker publishes so that others can send it the tasks that have failed on them.

    A worker that is stopping, or runs an older version, publishes none.
    """

    instance: str
    is_sick: bool
    room: int
    """The number of failed tasks that it can start now."""
    programs: str = ""
    """The digest of the programs on its sandboxes' PATH; empty if they are unknown."""


class SharingNews(NamedTuple):
    """The result of `Loans.exchange`: the other workers' free slots and statuses, and this one's messages."""

    free: int
    messages: Sequence[Message]
    others: Mapping[str, WorkerStatus]


class Loans(Protocol):
    """The store in which a role's workers publish their free slots, and send each other tasks and receipts.

    Every call may raise Unavailable.
    """

    async def exchange(self, worker: str, free: int, status: WorkerStatus | None = None) -> SharingNews:
        """Publish a worker's free slots and status. Return those of the others, and take its messages."""
        ...

    async def lend(self, loan: Loan, among: Sequence[str] = ()) -> bool:
        """Send a task to another worker that has a free slot. Return False if no worker has one.

        With `among`, only those workers are tried, and they need `WorkerStatus.room` instead of a free slot.
        """
        ...

    async def send(self, worker: str, message: Message) -> None: ...


# A hash holds a JSON object for each worker: its free slots, status and messages, and the server's time.
_READ = """
local now, all, workers = tonumber(redis.call('TIME')[1]), redis.call('HGETALL', KEYS[1]), {}
for i = 1, #all, 2 do
  local worker = cjson.decode(all[i + 1])
  if now - worker.time > tonumber(ARGV[1]) then
    redis.call('HDEL', KEYS[1], all[i])
  else
    workers[all[i]] = worker
  end
end
local function send(name, message)
  table.insert(workers[name].messages, message)
  redis.call('HSET', KEYS[1], name, cjson.encode(workers[name]))
end
"""
_EXCHANGE = """
local messages, others, statuses = {}, 0, {}
for name, worker in pairs(workers) do
  if name == ARGV[2] then
    messages = worker.messages
  else
    others = others + worker.free
    statuses[name] = worker.status
  end
end
local free = math.max(0, ARGV[3] - #messages)
local status = ARGV[4] ~= 'null' and cjson.decode(ARGV[4]) or nil
if status then status.room = math.max(0, status.room - #messages) end
redis.call('HSET', KEYS[1], ARGV[2], cjson.encode({time = now, free = free, status = status, messages = {}}))
redis.call('EXPIRE', KEYS[1], ARGV[1])
return {others, messages, cjson.encode(statuses)}
"""
_LEND = """
for i = 4, #ARGV do
  local worker = workers[ARGV[i]]
  if worker and worker.status and worker.status.room > 0 then
    worker.status.room = worker.status.room - 1
    worker.free = math.max(0, worker.free - 1)
    send(ARGV[i], ARGV[3])
    return 1
  end
end
if #ARGV > 3 then return 0 end
for name, worker in pairs(workers) do
  if name ~= ARGV[2] and worker.free > 0 then
    worker.free = worker.free - 1
    send(name, ARGV[3])
    return 1
  end
end
return 0
"""
_SEND = "if workers[ARGV[2]] then send(ARGV[2], ARGV[3]) end"


class RedisLoans(Loans):
    def __init__(self, redis: Redis, prefix: str, group: str) -> None:
        self._keys = [f"{prefix}:loans:{group}"]
        self._exchange = redis.register_script(_READ + _EXCHANGE)
        self._lend = redis.register_script(_READ + _LEND)
        self._send = redis.register_script(_READ + _SEND)

    @override
    async def exchange(self, worker: str, free: int, status: WorkerStatus | None = None) -> SharingNews:
        with unavailable_on_error():
            others, messages, statuses = await self._exchange(
                keys=self._keys, args=[VALID_SECONDS, worker, free, msgspec.json.encode(status)]
            )
        return SharingNews(
            others,
            decoding.from_json(b"[%s]" % b",".join(messages), type=list[Message]),
            decoding.from_json(statuses, type=dict[str, WorkerStatus]),
        )

    @override
    async def lend(self, loan: Loan, among: Sequence[str] = ()) -> bool:
        message = msgspec.json.encode(loan)
        with unavailable_on_error():
            return bool(await self._lend(keys=self._keys, args=[VALID_SECONDS, loan.lender, message, *among]))

    @override
    async def send(self, worker: str, message: Message) -> None:
        with unavailable_on_error():
            await self._send(keys=self._keys, args=[VALID_SECONDS, worker, msgspec.json.encode(message)])
