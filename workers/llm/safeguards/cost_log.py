"""Writes the cost of each call to the log of a job that has neither a budget nor a ceiling.

With a budget, a call is on the log before it is made. Without one, nothing is held and no call waits for
Redis or the log, so it is written afterwards. Either way, the job's ledger has what Prometheus counts.
"""

import asyncio
import logging
import uuid
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import override

from codeconvoy.schemas.budget import Amounts, Assumed
from codeconvoy.schemas.errors import BusError, Unavailable
from codeconvoy.schemas.job_facts import CallBegun, CallEnded
from codeconvoy.workers.llm.provider import Call, Meter, Origin, Provider, ProviderWrapper, Reply
from codeconvoy.workers.llm.safeguards.budget import BudgetLog
from codeconvoy.workers.waiting.cancellation import run_to_end

WRITE_SECONDS = 10.0

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class CallCost(Meter):
    """Adds up the cost of the HTTP requests of a model call that has no budget. It refuses no request."""

    spent: Amounts = field(default_factory=Amounts)
    assumed: tuple[Assumed, ...] = ()
    model: str = ""
    """See `CallEnded.model`."""

    @override
    async def begin(self, estimate: Callable[[float], Amounts]) -> None:
        pass

    @override
    def count(self, spent: Amounts, assumption: str = "", failure: str = "") -> None:
        self.spent += spent
        if assumption and spent.nano_usd:
            self.assumed += (Assumed(nano_usd=spent.nano_usd, reason=assumption),)

    async def write(self, log: BudgetLog, origin: Origin) -> None:
        """Write the call's cost to the `jobs` topic, unless it was free. A failure only logs a warning."""
        if not (self.spent.nano_usd and origin.job_id):
            return
        call_id = uuid.uuid4().hex
        begun = CallBegun(
            call_id=call_id, task_id=origin.task_id, round=origin.round, worst=self.spent, owner=origin.owner
        )
        ended = CallEnded(call_id=call_id, spent=self.spent, assumed=self.assumed, model=self.model)
        try:
            async with asyncio.timeout(WRITE_SECONDS):
                await log.write(origin.job_id, begun)
                await log.write(origin.job_id, ended)
        except (Unavailable, BusError, TimeoutError) as error:
            logger.warning("the cost of a call of task %s can't be written: %r", origin.task_id, error)


class CostLoggingProvider(ProviderWrapper):
    """A provider that writes the cost of each call without a budget to the `jobs` topic, however it ends."""

    def __init__(self, provider: Provider, log: BudgetLog) -> None:
        super().__init__(provider)
        self._log = log

    @override
    async def call(self, request: Call) -> Reply:
        if request.origin is None or request.origin.has_cap:
            return await self._provider.call(request)
        cost = CallCost()
        try:
            return await self._provider.call(replace(request, meter=cost))
        finally:
            await run_to_end(cost.write(self._log, request.origin), WRITE_SECONDS)
