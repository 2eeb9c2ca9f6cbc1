"""Elects one git worker, by a lease in Redis, to poll the fleet's open pull requests.

Only git workers have the forge's token.
"""

import asyncio
import logging
from collections.abc import Callable, Sequence
from contextlib import suppress

from redis.asyncio.lock import Lock
from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.poll_marks import host_of, lease_key, mark_polled
from codeconvoy.orchestrator.upkeep.pull_requests.polls import HostPolls, PolledFleet
from codeconvoy.schemas.errors import ConvoyError
from codeconvoy.schemas.pull_request.record import PullRecord

ITERATION_SECONDS = 1.0
IDLE_SECONDS = 2.0
LEASE_SECONDS = 15.0
"""Another worker takes over this long after the polling one has died."""
_OUTAGES = (ConvoyError, RedisError, OSError)

logger = logging.getLogger(__name__)


class PullPoller:
    """A git worker's loop that polls all open pull requests while this worker holds the lease in Redis."""

    def __init__(
        self, fleet: Fleet, work: PolledFleet, count: Callable[[Sequence[PullRecord]], None]
    ) -> None:
        """`count` gets the records that this worker polls: none while another one has the lease."""
        self._count = count
        self._fleet = fleet
        self._work = work
        self._hosts: dict[str, HostPolls] = {}

    async def run(self) -> None:
        """Try to take the lease whenever there are open pull requests, and poll them, until cancelled."""
        key = lease_key(self._fleet)
        while True:
            try:
                if await self._work.open_records():
                    await self._lead(self._fleet.redis.lock(key, timeout=LEASE_SECONDS, thread_local=False))
            except* _OUTAGES as errors:  # the worker's engine reports these
                logger.debug("polling pull requests later: %s", errors.exceptions[0])
            await asyncio.sleep(IDLE_SECONDS)

    async def _lead(self, lease: Lock) -> None:
        """Poll while this worker holds the lease. Its loss cancels the visits that are under way."""
        if not await lease.acquire(blocking=False):
            return
        polling: dict[str, asyncio.Task[None]] = {}
        try:
            async with asyncio.TaskGroup() as tasks:
                while records := await self._renew(lease):
                    self._count(records)
                    for host in set(map(host_of, records)):
                        if host not in polling or polling[host].done():
                            polling[host] = tasks.create_task(self._poll(host, records))
                    await asyncio.sleep(ITERATION_SECONDS)
        finally:
            self._count(())
            with suppress(*_OUTAGES):
                async with asyncio.timeout(ITERATION_SECONDS):
                    await lease.release()

    async def _renew(self, lease: Lock) -> Sequence[PullRecord]:
        async with asyncio.timeout(LEASE_SECONDS - ITERATION_SECONDS):
            records = await self._work.open_records()
            await lease.reacquire()
        return records

    async def _poll(self, host: str, records: Sequence[PullRecord]) -> None:
        if host not in self._hosts:
            self._hosts[host] = HostPolls(self._work, self._fleet.now, self._fleet.redact)
        try:
            await self._hosts[host].poll([record for record in records if host_of(record) == host])
            await mark_polled(self._fleet, host, self._hosts[host].oldest_visit)
        except _OUTAGES as error:
            logger.warning("polling the pull requests on %s later: %s", host, error)
        except Exception:  # no answer of a forge may stop the worker, whose other tasks don't need it
            logger.exception("polling a pull request on %s failed", host)
