"""Announces changed fields of the projection over Redis pub/sub, so that waiting tasks wake at once.

The projector publishes the names of the fields after the new state is in Redis. Each worker process has one
subscription. A message may be lost, late or doubled, so it only makes its receiver read the projection again.
"""

import asyncio
import logging
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import Any

import msgspec
from redis.asyncio import Redis
from redis.exceptions import RedisError

from codeconvoy.schemas.text import decoding
from codeconvoy.workers.waiting.backoff import pause_after

MAX_FIELDS = 256
"""The most fields in one message."""
RETRY_SECONDS = (0.1, 5.0)
"""The first and the longest pause before resubscribing to a lost channel, in seconds."""

logger = logging.getLogger(__name__)


class ChangeWaiters:
    """The tasks of this process that wait until something in the projection has changed."""

    def __init__(self) -> None:
        self._waiting: dict[str, dict[asyncio.Event, None]] = {}

    @contextmanager
    def waiting_for(self, fields: Iterable[str]) -> Iterator[asyncio.Event]:
        """Yield an event that is set whenever one of these fields may have changed."""
        event = asyncio.Event()
        fields = dict.fromkeys(fields)
        for name in fields:
            self._waiting.setdefault(name, {})[event] = None
        try:
            yield event
        finally:
            for name in fields:
                del self._waiting[name][event]
                if not self._waiting[name]:
                    del self._waiting[name]

    def notify(self, fields: Iterable[str]) -> None:
        for name in fields:
            for event in self._waiting.get(name, ()):
                event.set()

    def notify_all(self) -> None:
        """Set all events: anything may have changed while nobody listened."""
        for events in self._waiting.values():
            for event in events:
                event.set()


class ChangeFeed:
    """The Redis pub/sub channel on which the projector announces the names of changed fields.

    Each version of the projection's layout has its own channel.
    """

    def __init__(self, redis: Redis, prefix: str, layout: int) -> None:
        self._redis = redis
        self._name = _channel(prefix, layout)

    async def publish(self, fields: Sequence[str]) -> None:
        """Publish the names of changed fields on the Redis channel, in one request.

        Errors are ignored: a task that misses the message finds the change when it next polls.
        """
        if not fields:
            return
        with suppress(RedisError, OSError):
            async with self._redis.pipeline(transaction=False) as pipeline:
                for first in range(0, len(fields), MAX_FIELDS):
                    pipeline.publish(self._name, msgspec.msgpack.encode(fields[first : first + MAX_FIELDS]))
                await pipeline.execute()

    async def listen(self, waiters: ChangeWaiters) -> None:
        """Subscribe to the Redis channel, and wake the tasks that wait for changed fields, until cancelled.

        After each reconnection, all waiting tasks are woken, since messages may have been missed.
        """
        failures = 0
        while True:
            try:
                async with self._redis.pubsub() as channel:
                    await channel.subscribe(self._name)
                    while True:
                        message = await channel.get_message(timeout=None)
                        if message is not None:
                            _pass_on(message, waiters)
                            failures = 0
            except (RedisError, OSError) as error:
                failures += 1
                pause = pause_after(failures, RETRY_SECONDS)
                logger.warning("lost the change feed, reconnecting in %.1f s: %s", pause, error)
                await asyncio.sleep(pause)


async def count_listeners(redis: Redis, prefix: str, layouts: Iterable[int]) -> int:
    """Count the worker processes that subscribe to the change feeds of these versions of the projection."""
    counts = await redis.pubsub_numsub(*(_channel(prefix, layout) for layout in layouts))
    return sum(count for _, count in counts)


def _channel(prefix: str, layout: int) -> str:
    return f"{prefix}:changed.{layout}"


def _pass_on(message: Mapping[str, Any], waiters: ChangeWaiters) -> None:
    """Notify the waiters that a pub/sub message concerns. The first message confirms the subscription."""
    if message["type"] != "message":
        waiters.notify_all()
        return
    try:
        waiters.notify(_FIELDS.decode(message["data"]))
    except msgspec.MsgspecError:  # of another version: it may be about anything
        waiters.notify_all()


_FIELDS: msgspec.msgpack.Decoder[list[str]] = msgspec.msgpack.Decoder(decoding.analysed(list[str]))
