"""Writes the costs of model calls to the `jobs` topic, and reads their totals from the projection."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import override

from codeconvoy.schemas import ids
from codeconvoy.schemas.budget import Ledger
from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.job.state_parts.campaign_progress import DEFAULT_AGENTS
from codeconvoy.schemas.job_facts import CallBegun, CallEnded
from codeconvoy.schemas.topics import Topics, partition_of
from codeconvoy.workers.job_projection.protocol import Jobs
from codeconvoy.workers.llm.safeguards.budget import BudgetLog
from codeconvoy.workers.runtime.bus.protocol import Bus, Producer
from codeconvoy.workers.runtime.bus.records import FactRecords
from codeconvoy.workers.runtime.projection.stored_fields import LogEnds


@dataclass(eq=False, repr=False)
class JobBudgetLog(BudgetLog):
    """The implementation of `budget.BudgetLog` on the `jobs` topic, for one process."""

    bus: Bus
    codec: Codec
    topics: Topics
    jobs: Jobs
    now: Callable[[], int]
    source: str
    _producer: Producer | None = None
    """It is not opened before it is needed: few processes call a model."""

    @cached_property
    def _ends(self) -> LogEnds:
        return LogEnds(self.bus.reader(), self.topics.jobs, self.topics.partitions)

    @override
    async def write(self, job_id: str, fact: CallBegun | CallEnded) -> None:
        if self._producer is None:
            self._producer = self.bus.producer(self.source)
        repetition = (str(fact.estimate.ms),) if isinstance(fact, CallBegun) and fact.estimate else ()
        fact_id = ids.derived("fact", job_id, type(fact).__name__, fact.call_id, *repetition)
        facts = FactRecords(self.codec.encode, self.topics.jobs, self.source)
        await self._producer.write([facts.outgoing(job_id, fact_id, fact, self.now())])

    @override
    async def ledger(self, job_id: str) -> Ledger:
        end = await self._ends.end(partition_of(job_id, self.topics.partitions))
        return await self.jobs.ledger(job_id, end - 1)

    @override
    async def account_ledger(self, first_job: str) -> Ledger:
        return await self.jobs.account(first_job, await self._ends.of_all())

    @override
    async def group_ledger(self, owner: str, name: str) -> Ledger:
        group = await self.jobs.group(owner, name, await self._ends.of_all())
        if group is None:
            raise Unavailable("budget", f"the projection lacks group {name}", "See `convoy doctor`")
        return group.ledger

    @override
    async def group_usd(self, owner: str, name: str) -> float:
        if group := await self.jobs.group(owner, name):
            return group.spec.usd
        return 0.0

    @override
    async def unpaid_rounds(self, job_id: str) -> Mapping[str, int]:
        return await self.jobs.unpaid_rounds(job_id)

    @override
    async def working_agents(self, job_id: str, group: tuple[str, str] | None) -> int:
        agents = await self.jobs.working_agents(job_id)
        targets = 0
        if group is not None and (found := await self.jobs.group(*group)):
            # The targets of a group have the same goals, and each working one has at least one agent.
            targets = len([member for member in found.members if member.is_working])
            agents = max(agents, 1) * targets
        if agents <= max(DEFAULT_AGENTS, targets):
            return agents
        # Beyond what the user has asked for, tasks may only wait for a worker, and then need no share.
        spec = await self.jobs.spec(job_id)
        return agents if spec is not None and agents <= spec.parallel else 0
