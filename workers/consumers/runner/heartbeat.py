"""Reports to a job every minute that a runner is still running its check. `long_checks` has the rules."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.runtime.engine.handler import OUTAGE_ERRORS
from codeconvoy.workers.tasks.proposal_writer import ProposalWriter

REPORT_SECONDS = 60


@asynccontextmanager
async def reporting_checks(writer: ProposalWriter, task: Task) -> AsyncIterator[None]:
    async def report() -> None:
        while True:
            await asyncio.sleep(REPORT_SECONDS)
            with suppress(*OUTAGE_ERRORS):  # the next report makes up for this one
                await writer.report_checking(task)

    reporting = asyncio.create_task(report())
    try:
        yield
    finally:
        reporting.cancel()
        await asyncio.wait([reporting])
