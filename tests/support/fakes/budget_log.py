"""A log of budgets in memory."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field

from codeconvoy.schemas import budget
from codeconvoy.schemas.budget import Ledger
from codeconvoy.schemas.job_facts import CallBegun, CallEnded
from tests.support.models.scripted_provider import clock


@dataclass
class Log:
    """A job's log in memory."""

    ledgers: dict[str, Ledger] = field(default_factory=dict)
    away: Callable[[], Exception | None] = lambda: None
    facts: list[CallBegun | CallEnded] = field(default_factory=list)
    agents: int = 0
    unpaid: dict[str, int] = field(default_factory=dict)

    async def write(self, job_id: str, fact: CallBegun | CallEnded) -> None:
        await asyncio.sleep(0.001)
        if (error := self.away()) is not None:
            raise error
        self.facts.append(fact)
        ledger = self.ledgers.get(job_id, Ledger())
        if isinstance(fact, CallBegun):
            now = int(1000 * clock())
            ledger = budget.began(ledger, fact.call_id, fact.worst, now, fact.task_id, fact.estimate)
        else:
            ledger = budget.ended(ledger, fact.call_id, fact.spent, fact.assumed)
        self.ledgers[job_id] = ledger

    async def ledger(self, job_id: str) -> Ledger:
        await asyncio.sleep(0.05)
        if (error := self.away()) is not None:
            raise error
        return self.ledgers.get(job_id, Ledger())

    async def unpaid_rounds(self, job_id):
        return self.unpaid

    async def working_agents(self, job_id, group):
        return self.agents
