"""Batches small reads of hashes in Redis.

A request costs a client far more than a field does. So all reads that arrive while one request is in flight
go into the next one: the fields of one hash in one atomic HMGET, and all hashes in one round trip.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import cast

from redis.asyncio import Redis

from codeconvoy.workers.runtime.store.scripts import unavailable_on_error

type ReadFields = Callable[[Sequence[str]], Awaitable[Sequence[bytes | None]]]
"""Reads fields of one partition's hash."""


MAX_FIELDS = 5_000
"""Fields of one HMGET, unless one read asks for more."""

type Values = Sequence[bytes | None]
"""The values of some fields, with None for a missing one."""


def field_bytes(name: str) -> bytes:
    """Encode a field's name for Redis. It may include a foreign record's key, which need not be UTF-8."""
    return name.encode("utf-8", "surrogateescape")


def field_name(raw: bytes) -> str:
    return raw.decode("utf-8", "surrogateescape")


def batches[T](whole: Sequence[T], size: int) -> Iterator[Sequence[T]]:
    for start in range(0, len(whole), size):
        yield whole[start : start + size]


def in_parts(read: ReadFields) -> ReadFields:
    """Wrap a function that reads Redis fields, so that it asks for at most `MAX_FIELDS` at a time.

    Each part is read atomically, but the whole is not.
    """

    async def read_parts(fields: Sequence[str]) -> Sequence[bytes | None]:
        values: list[bytes | None] = []
        for some in batches(fields, MAX_FIELDS):
            values += await read(some)
        return values

    return read_parts


class _Answer:
    """The pending response to one request, which may cover several hashes."""

    __slots__ = ("future", "left", "parts")

    def __init__(self, size: int, left: int) -> None:
        """The response has `size` parts, of which `left` are not empty."""
        self.future: asyncio.Future[Sequence[Values]] = asyncio.get_running_loop().create_future()
        self.parts: list[Values] = [()] * size
        self.left = left

    def put(self, number: int, values: Values) -> None:
        self.parts[number] = values
        self.left -= 1
        if not self.left and not self.future.done():
            self.future.set_result(self.parts)


@dataclass(frozen=True, slots=True)
class _Asked:
    """A pending read of some fields of one Redis hash. Its values become part `number` of `answer`."""

    key: str
    fields: Sequence[str]
    answer: _Answer
    number: int


class BatchedReads:
    """Collects concurrent reads of Redis hashes, and sends them as one pipeline."""

    def __init__(self, redis: Redis) -> None:
        self._redis = redis
        self._asked: list[_Asked] = []
        self._asking: asyncio.Task[None] | None = None

    async def read(self, wanted: Sequence[tuple[str, Sequence[str]]]) -> Sequence[Values]:
        """Return the values of the wanted fields, for each pair of a hash's key and field names.

        Each hash is read atomically, by a request that is sent after this call.

        Raises:
            Unavailable: Redis can't be reached.
        """
        left = sum(1 for _, fields in wanted if fields)
        if not left:
            return [()] * len(wanted)
        answer = _Answer(len(wanted), left)
        self._asked += [
            _Asked(key, fields, answer, number) for number, (key, fields) in enumerate(wanted) if fields
        ]
        if self._asking is None or self._asking.done():
            self._asking = asyncio.create_task(self._ask())
        return await answer.future

    async def _ask(self) -> None:
        while self._asked:
            asked = self._asked
            self._asked = []
            groups = _groups(asked)
            try:
                values = await self._request(groups)
            except BaseException as error:
                # Every waiting caller gets the error.
                for request in asked:
                    if not request.answer.future.done():
                        request.answer.future.set_exception(error)
                if not isinstance(error, Exception):
                    raise
                continue
            for group, group_values in zip(groups, values, strict=True):
                position = 0
                for request in group:
                    request.answer.put(
                        request.number, group_values[position : position + len(request.fields)]
                    )
                    position += len(request.fields)

    async def _request(self, groups: Sequence[Sequence[_Asked]]) -> list[list[bytes | None]]:
        with unavailable_on_error():
            async with self._redis.pipeline(transaction=False) as pipeline:
                for group in groups:
                    pipeline.hmget(
                        group[0].key, [field_bytes(name) for request in group for name in request.fields]
                    )
                return cast("list[list[bytes | None]]", await pipeline.execute())


def _groups(asked: Sequence[_Asked]) -> list[list[_Asked]]:
    """Group the requests, one group for each HMGET."""
    groups: list[list[_Asked]] = []
    latest: dict[str, tuple[list[_Asked], int]] = {}
    for request in asked:
        group, size = latest.get(request.key, ([], MAX_FIELDS))
        if size + len(request.fields) > MAX_FIELDS:
            group = []
            size = 0
            groups.append(group)
        group.append(request)
        latest[request.key] = group, size + len(request.fields)
    return groups
