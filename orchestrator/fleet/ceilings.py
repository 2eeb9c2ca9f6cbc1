"""The ceilings that apply to a fleet, and what it has spent today.

The orchestrator publishes its ceilings in Redis, so all workers apply the same ones, and a change needs no
restart of theirs. A day's costs are folded from that day's part of `jobs`, not from the projection: they
include ended jobs, and reading them takes no longer as history grows.
"""

import asyncio
import math
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property
from typing import override

import msgspec
from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.log_reader import LogReader, reader_of
from codeconvoy.schemas import budget
from codeconvoy.schemas.budget import Ceilings, Ledger
from codeconvoy.schemas.errors import BusError, CeilingReached, Unavailable, Undecodable
from codeconvoy.schemas.job_facts import CallBegun, CallEnded, JobFact
from codeconvoy.schemas.text import decoding
from codeconvoy.workers.llm.safeguards.budget import CeilingSource
from codeconvoy.workers.llm.safeguards.budget_scopes import DAY_MS, day_name, day_of
from codeconvoy.workers.runtime.bus.protocol import TopicPartition

PUBLISH_SECONDS = 5.0
REFRESH_SECONDS = 2.0
CLOCK_SKEW_MS = 600_000
"""A day is read from this long before midnight, since a broker may stamp records by its own clock."""


@dataclass(slots=True)
class DayCosts:
    """The model calls of one day, as far as the log has been read."""

    day: int
    offsets: dict[TopicPartition, int]
    """The next offset to read in each partition."""
    ledgers: dict[str, Ledger] = field(default_factory=dict)
    """The day's ledger of each scope, by the scope's name."""
    owners: set[str] = field(default_factory=set)
    _open: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """The scopes of each call that has not ended."""

    def ledger(self, name: str) -> Ledger:
        return self.ledgers.get(name, Ledger())

    def add(self, fact: JobFact) -> None:
        call = fact.payload
        if isinstance(call, CallBegun) and (call.day or day_of(fact.timestamp)) == self.day:
            self.owners.add(call.owner)
            self._open[call.call_id] = (day_name(self.day, call.owner), day_name(self.day))
            for name in self._open[call.call_id]:
                self.ledgers[name] = budget.began(
                    self.ledger(name), call.call_id, call.worst, fact.timestamp, estimate=call.estimate
                )
        elif isinstance(call, CallEnded):
            for name in self._open.pop(call.call_id, ()):
                self.ledgers[name] = budget.ended(self.ledgers[name], call.call_id, call.spent)


class FleetCeilings(CeilingSource):
    """Reads the operator's cost limits from Redis, and today's costs from the topic `jobs`."""

    def __init__(self, fleet: Fleet) -> None:
        self._fleet = fleet
        self._key = f"{{{fleet.redis_prefix}:ceilings}}"
        self._published: Ceilings | None = None
        """The ceilings that were last read from Redis. They apply while it is unavailable or empty."""
        self._read_at = -math.inf
        self._costs: DayCosts | None = None
        self._reading = asyncio.Lock()

    @cached_property
    def _log(self) -> LogReader:
        return reader_of(self._fleet)

    @override
    def now(self) -> int:
        return self._fleet.now()

    async def publish(self) -> bool:
        """Write this process's cost limits to Redis for all workers. Return whether they replace others."""
        own = msgspec.json.encode(self._fleet.settings.ceilings)
        return await self._fleet.redis.getset(self._key, own) not in (None, own)  # SET … GET needs Redis 6.2

    @override
    async def ceilings(self, *, are_needed: bool) -> Ceilings:
        """Return the cost limits that the orchestrator has published; for any that it has not set, our own.

        If it has published nothing yet, raise `CeilingReached` if they `are_needed`, or else return this
        process's.
        """
        clock = asyncio.get_running_loop().time
        if clock() - self._read_at >= REFRESH_SECONDS or (are_needed and self._published is None):
            with suppress(RedisError, OSError):
                if raw := await self._fleet.redis.get(self._key):
                    self._published = decoding.from_json(raw, type=Ceilings)
            self._read_at = clock()
        if self._published is None:
            if are_needed:
                reason = "waiting for the orchestrator to publish the fleet's ceilings in Redis"
                raise CeilingReached(reason, "Is `convoy orchestrator` running?", PUBLISH_SECONDS)
            return self._fleet.settings.ceilings
        chosen = {name: usd for name, usd in msgspec.structs.asdict(self._published).items() if usd}
        return msgspec.structs.replace(self._fleet.settings.ceilings, **chosen)

    @override
    async def ledger(self, day: int, name: str) -> Ledger:
        return (await self.costs(day)).ledger(name)

    async def costs(self, day: int) -> DayCosts:
        """Return a day's costs up to the end of the log. No record is read twice, even after a timeout.

        Raises:
            Unavailable: the log can't be read.
        """
        topic = self._fleet.topics.jobs
        try:
            async with self._reading:
                if self._costs is None or self._costs.day != day:
                    starts = await self._log.offsets_at(topic, day * DAY_MS - CLOCK_SKEW_MS)
                    self._costs = DayCosts(day, dict(starts))
                await self._read_up_to(self._costs, await self._log.ends(topic))
                return self._costs
        except (BusError, Undecodable) as error:
            remedy = f"Daily ceilings need the right to read {topic}: see `convoy acl` and `convoy doctor`"
            raise Unavailable("ceiling", f"today's costs can't be read: {error}", remedy) from error

    async def _read_up_to(self, costs: DayCosts, ends: Mapping[int, int]) -> None:
        for at, start in costs.offsets.items():
            end = ends[at.partition]
            if start < end:
                async for record in self._log.records(at, start, end):
                    if (fact := await self._log.value(record, JobFact)) is not None:
                        costs.add(fact)
                    costs.offsets[at] = record.offset + 1
            costs.offsets[at] = end
