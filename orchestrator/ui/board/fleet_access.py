"""Connects the board to its fleet while a page is open, and caches what it has read."""

import asyncio
import os
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Hashable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, replace
from typing import Any

from cachetools import LRUCache

from codeconvoy.orchestrator.fleet.addresses import Connection, find_connection
from codeconvoy.orchestrator.fleet.connection import check_partitions, connect
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.redis_client import reporting_redis_errors
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.ui.board.timelines import Timelines
from codeconvoy.schemas.errors import ConvoyError, Unavailable
from codeconvoy.schemas.job.state import JobState
from codeconvoy.workers.consumers.job_projector import JOBS
from codeconvoy.workers.consumers.projector import RESULTS, WORKSPACES
from codeconvoy.workers.job_projection.job_search import jobs_around
from codeconvoy.workers.runtime.bus.scope import ScopedBus
from codeconvoy.workers.runtime.store.partition_state import load_live_marks

IDLE_SECONDS = 30.0
"""After this time without a visitor, the connections are closed."""
PROBE_SECONDS = 2.0
SILENT_SECONDS = 6.0
"""After this time without an answer, the broker is reported as unavailable."""
MAX_CACHED = 200


@dataclass(frozen=True, slots=True)
class ProjectionOffsets:
    """How far the projector has copied each partition of three Kafka topics into Redis.

    Each partition has its owner and its offset. If two of these values are equal, Redis has not changed
    between them, so cached pages are still right. Offsets alone would not do: a state that was lost, rebuilt
    or forgotten comes back at the same offset.
    """

    jobs: tuple[tuple[str, int], ...]
    workspaces: tuple[tuple[str, int], ...]
    results: tuple[tuple[str, int], ...]


class FleetSession:
    """The board's connection to a fleet's Kafka and Redis, with a cache of what pages have read.

    It also probes the broker every `PROBE_SECONDS`. Nothing is lost with the cache: all of it can be read
    again.
    """

    def __init__(self, fleet: Fleet) -> None:
        self.fleet = fleet
        self.timelines = Timelines(fleet)
        self._stores = [fleet.store(name) for name in (JOBS, WORKSPACES, RESULTS)]
        self._cache = LRUCache[Hashable, tuple[Hashable, Any]](MAX_CACHED)
        self._readings: set[asyncio.Task[Any]] = set()
        self._broker_error: ConvoyError | None = None
        self._asked_at: float | None = None
        self._probing = asyncio.create_task(self._probe_broker())

    async def offsets(self) -> ProjectionOffsets:
        """Read from Redis how far the projector has got in each partition.

        Raises:
            Unavailable: Redis can't be reached, or a projection is incomplete.
        """
        by_projection = []
        for store in self._stores:
            loaded = (await load_live_marks(store, self.fleet.topics.partitions)).values()
            if any(partition.fields[0] is None for partition in loaded):
                remedy = "If this lasts, check that a projector runs: `convoy doctor`"
                raise self.broker_error or Unavailable("Redis", "it is still being filled from Kafka", remedy)
            by_projection.append(tuple((partition.owner, partition.offset) for partition in loaded))
        return ProjectionOffsets(*by_projection)

    @property
    def broker_error(self) -> ConvoyError | None:
        if self._asked_at is not None and time.monotonic() - self._asked_at > SILENT_SECONDS:
            return self._broker_error or Unavailable("Kafka", "it does not answer", "Check that it runs")
        return self._broker_error

    def check_broker(self) -> None:
        """Raise the error of the last probe of Kafka, if that probe has failed.

        So a page fails at once instead of waiting for a timeout. A probe that is only slow raises nothing.
        """
        if self._broker_error is not None:
            raise self._broker_error.with_traceback(None)

    async def jobs(self, offsets: ProjectionOffsets) -> Sequence[JobState]:
        return await self.cached("jobs", offsets.jobs, lambda: jobs_around(self.fleet.jobs()))

    async def cached[T](self, name: Hashable, version: Hashable, read: Callable[[], Awaitable[T]]) -> T:
        """Return the value cached under `name`, or call `read` if its `version` has changed."""
        known = self._cache.get(name)
        value: T = known[1] if known is not None and known[0] == version else await read()
        self._cache[name] = version, value
        return value

    async def cached_slowly[T](
        self, name: Hashable, version: Hashable, read: Callable[[Fleet], Awaitable[T]], seconds: float
    ) -> T | None:
        """Like `cached`, but run `read` in the background, and wait at most `seconds` for it.

        Return None if it has not finished by then. It keeps running, so that a later call gets its value.
        """

        async def run() -> T:
            async with scoped(self.fleet) as fleet:
                return await read(fleet)

        async def start() -> asyncio.Task[T]:
            self.check_broker()
            self._readings.add(task := asyncio.create_task(run()))
            task.add_done_callback(self._readings.discard)
            task.add_done_callback(lambda done: done.cancelled() or done.exception())  # if nobody asks again
            return task

        task = await self.cached(name, version, start)
        if not (await asyncio.wait([task], timeout=seconds))[0]:
            return None
        if task.exception() is not None:
            self._cache.pop(name, None)
        return task.result()

    async def close(self) -> None:
        for task in self._readings:
            task.cancel()
        self._probing.cancel()
        self.timelines.cancel()

    async def _probe_broker(self) -> None:
        while True:
            self._asked_at = time.monotonic()
            try:
                await check_partitions(self.fleet.bus, self.fleet.topics)
                self._broker_error = None
            except ConvoyError as error:
                self._broker_error = error
            self._asked_at = None
            await asyncio.sleep(PROBE_SECONDS)


class FleetAccess:
    """Connects the board to its fleet on demand, and disconnects after `IDLE_SECONDS` without use."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._open: tuple[Connection, FleetSession] | None = None
        self._stack = AsyncExitStack()
        self._lock = asyncio.Lock()
        self._visitors = 0
        self._used_at = 0.0
        self._closing: asyncio.Task[None] | None = None

    @asynccontextmanager
    async def session(self) -> AsyncIterator[FleetSession]:
        """Yield the board's shared `FleetSession`, connecting first if necessary.

        The fleet's addresses are looked up each time, since a local fleet has other ports after a restart.

        Raises:
            ConvoyError: there is no fleet, or Redis has failed.
        """
        self._visitors += 1
        try:
            with reporting_redis_errors():
                yield await self._connect()
        finally:
            self._visitors -= 1
            self._used_at = time.monotonic()
            if self._closing is None or self._closing.done():
                self._closing = asyncio.create_task(self._close_when_idle())

    async def close(self) -> None:
        self._open = None
        await self._stack.pop_all().aclose()

    async def _connect(self) -> FleetSession:
        async with self._lock:
            connection = find_connection(self._settings)
            if self._open is None or self._open[0] != connection:
                await self.close()
                session = FleetSession(
                    await self._stack.enter_async_context(connect(self._settings, os.environ))
                )
                self._stack.push_async_callback(session.close)
                self._open = connection, session
            return self._open[1]

    async def _close_when_idle(self) -> None:
        while self._open is not None:
            await asyncio.sleep(IDLE_SECONDS / 2)
            if not self._visitors and time.monotonic() - self._used_at > IDLE_SECONDS:
                await self.close()


@asynccontextmanager
async def scoped(fleet: Fleet) -> AsyncIterator[Fleet]:
    """Yield a copy of `fleet` that closes the Kafka clients opened through it when the block ends.

    Operations don't close the clients that they open, and a board runs for a long time.
    """
    bus = ScopedBus(fleet.bus)
    try:
        yield replace(fleet, bus=bus)
    finally:
        await asyncio.shield(bus.close())
