"""Connects to a fleet for one call of the client. A local fleet that is not up is started without agents."""

import asyncio
import os
import threading
from collections.abc import AsyncIterator, Callable
from concurrent.futures import Future
from contextlib import AbstractContextManager, asynccontextmanager
from dataclasses import dataclass
from typing import TypeVar

from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.connection import check_partitions, connect
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.redis_client import redis_unavailable
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.hosting.local.pinned_jars import SHOWS_DOWNLOADS
from codeconvoy.orchestrator.hosting.local.reservations import FleetGrant, Say, reserve_stored
from codeconvoy.orchestrator.job_file.loading import roles_asked
from codeconvoy.schemas.job.state import SERVICE_ROLES, JobState

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class FleetVisit:
    """A connection to a fleet."""

    fleet: Fleet
    grant: FleetGrant | None
    """None on a standing fleet."""

    def is_idle(self, job: JobState) -> bool:
        """Return whether a job is open, but the fleet on demand had no workers for it, as after a reboot."""
        if self.grant is None or job.spec is None or job.ended:
            return False
        return not self.grant.running >= {*SERVICE_ROLES, *(() if job.ends_as else roles_asked(job.spec))}


@asynccontextmanager
async def visit_fleet(settings: Settings, say: Say, *, writes: bool = False) -> AsyncIterator[FleetVisit]:
    """Connect to the fleet of these settings.

    Raises:
        Unavailable: there is none, or it fails.
    """
    try:
        async with (
            in_thread(reserve_stored(settings, say, writes=writes, lingers=True)) as grant,
            connect(settings, os.environ) as fleet,
        ):
            await check_partitions(fleet.bus, fleet.topics)
            yield FleetVisit(fleet, grant)
    except RedisError as error:
        raise redis_unavailable(error) from error


def quietly(work: Callable[[], T]) -> T:
    """Call a function that may start a fleet, in a thread of its own, and print nothing of that."""
    SHOWS_DOWNLOADS.set(False)
    return work()


@asynccontextmanager
async def in_thread(context: AbstractContextManager[T]) -> AsyncIterator[T]:
    """Enter and leave a blocking context in a thread. A caller that is cancelled does not wait for either."""
    entered, is_done = Future[T](), threading.Event()
    entered.set_running_or_notify_cancel()  # so that it can't be cancelled

    def hold() -> None:
        try:
            with context as value:
                entered.set_result(value)
                is_done.wait()
        except Exception as error:
            if entered.done():
                raise
            entered.set_exception(error)

    threading.Thread(target=quietly, args=(hold,), daemon=True).start()
    try:
        yield await asyncio.wrap_future(entered)
    finally:
        is_done.set()
