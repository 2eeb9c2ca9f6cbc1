"""Enforces the operator's cost ceilings from the orchestrator's side, and exports their use as metrics.

The ceilings are published for the workers, and jobs whose daily ceiling is used up are paused. A worker
reports a pause only for a task that it has tried. Without this module, a task behind that one, or one that
finds no free slot, would run into its deadline.
"""

import asyncio
import heapq
import logging
from collections.abc import Iterator, Mapping
from functools import cached_property, partial

from prometheus_client import CollectorRegistry, Metric
from prometheus_client.core import GaugeMetricFamily
from prometheus_client.registry import Collector
from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.announcing import presence_of
from codeconvoy.orchestrator.fleet.ceilings import PUBLISH_SECONDS, DayCosts, FleetCeilings
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.service.job_metrics import JobMetrics
from codeconvoy.orchestrator.service.orchestrator import NAME
from codeconvoy.schemas import ids
from codeconvoy.schemas.budget import Ceilings
from codeconvoy.schemas.errors import BusError, Unavailable
from codeconvoy.schemas.job_facts import WorkPaused
from codeconvoy.workers.llm.prices import is_free, own_price
from codeconvoy.workers.llm.safeguards.budget_scopes import ceiling_reached, day_name, day_of, day_scopes
from codeconvoy.workers.llm.safeguards.budget_state import room
from codeconvoy.workers.llm.safeguards.chain import budget_states, forget_budget_states
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Producer
from codeconvoy.workers.tasks.pauses import announcement_of

RENEW_MS = 20_000
"""A pause that no worker has renewed is renewed this long before its end."""
MAX_OWNERS = 20
"""Only the owners who have spent the most get a series."""

logger = logging.getLogger(__name__)


def used_ratios(costs: DayCosts, ceilings: Ceilings) -> dict[tuple[str, str], float]:
    """Return the used share of each daily ceiling, by scope and owner."""

    def spent(owner: str | None) -> float:
        return costs.ledger(day_name(costs.day, owner)).total.usd

    ratios = {}
    if ceilings.fleet_day_usd:
        ratios["fleet", ""] = spent(None) / ceilings.fleet_day_usd
    if ceilings.owner_day_usd:
        for owner in heapq.nlargest(MAX_OWNERS, costs.owners, key=spent):
            ratios["owner", owner] = spent(owner) / ceilings.owner_day_usd
    return ratios


class CeilingMetrics(Collector):
    """The Prometheus gauge of how much of each daily cost ceiling is spent, equal in all orchestrators."""

    def __init__(self, registry: CollectorRegistry) -> None:
        self.ratios: Mapping[tuple[str, str], float] = {}
        """The used share of each ceiling.

        The mapping is replaced whole, since the scraping thread reads it.
        """
        registry.register(self)

    def collect(self) -> Iterator[Metric]:
        text = f"Share of today's ceiling that the fleet, and each of the top {MAX_OWNERS} owners, has spent"
        used = GaugeMetricFamily("convoy_ceiling_used_ratio", text, labels=["scope", "owner"])
        for labels, ratio in self.ratios.items():
            used.add_metric(labels, ratio)
        yield used


class CeilingWatch:
    """The orchestrator's loop that publishes its cost ceilings, and pauses jobs that reach one."""

    def __init__(
        self, fleet: Fleet, source: FleetCeilings, jobs: JobMetrics, metrics: CeilingMetrics
    ) -> None:
        self._fleet = fleet
        self._source = source
        self._jobs = jobs
        self._metrics = metrics
        self._ceilings = fleet.settings.ceilings
        self._states = budget_states(fleet.redis, fleet.redis_prefix)
        self._has_published = False

    @cached_property
    def _producer(self) -> Producer:
        return self._fleet.bus.producer(NAME)

    @cached_property
    def _paid_roles(self) -> set[str]:
        return {
            name
            for name, role in self._fleet.roles.items()
            if presence_of(role).servers and not is_free(own_price(role))
        }

    async def run(self) -> None:
        """Publish the ceilings, pause jobs and update the gauge at intervals, until cancelled."""
        while True:
            try:
                await self.update()
            except (Unavailable, BusError, RedisError, OSError) as error:
                if self._ceilings.has_any:
                    logger.warning("checking the ceilings again in %.0f s: %s", PUBLISH_SECONDS, error)
            await asyncio.sleep(PUBLISH_SECONDS)

    async def update(self) -> None:
        has_changed = await self._source.publish()
        if has_changed and not self._has_published:
            # A stored state lacks the calls that were made while its ceiling was not set.
            await forget_budget_states(self._fleet.redis, self._fleet.redis_prefix)
        self._has_published = True
        if self._ceilings.has_daily:
            now = self._fleet.now()
            await self._pause_jobs(now)
            self._metrics.ratios = used_ratios(await self._source.costs(day_of(now)), self._ceilings)

    async def _pause_jobs(self, now: int) -> None:
        outputs = []
        for owner, job_ids in self._jobs.waiting_jobs(self._paid_roles, now + RENEW_MS).items():
            if (pause := await self._find_pause(owner, now)) is not None:
                outputs += [self._outgoing(job_id, pause, now) for job_id in job_ids]
        if outputs:
            await self._producer.write(outputs)

    async def _find_pause(self, owner: str, now: int) -> WorkPaused | None:
        for scope in day_scopes(self._ceilings, owner, day_of(now)):
            left, refused = await self._states.change(scope.name, partial(room, budget=scope.budget))
            if left < refused:
                return announcement_of(ceiling_reached(scope, now), self._fleet.redact)
        return None

    def _outgoing(self, job_id: str, pause: WorkPaused, now: int) -> Outgoing:
        fact_id = ids.derived("pause", job_id, NAME, now)
        return self._fleet.facts(NAME).outgoing(job_id, fact_id, pause, now)
