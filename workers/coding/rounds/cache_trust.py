"""Reads and writes `CacheMisled` records: a job's check has failed with caches, but passed without."""

from contextlib import suppress
from dataclasses import dataclass
from typing import override

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.parts.gate_records import CacheMisled
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.coding.rounds.agent_check import CacheTrust
from codeconvoy.workers.tasks.proposal_writer import ProposalWriter


@dataclass(frozen=True, slots=True)
class LoggedCacheTrust(CacheTrust):
    """A `CacheTrust` that is stored on the workspace's log, so all of a job's workers and its gate share it.

    During an outage, caches count as trusted. That costs an agent at most one needless turn.
    """

    writer: ProposalWriter
    task: Task

    @override
    async def is_trusted(self) -> bool:
        try:
            view = await self.writer.workspaces.view(self.task.workspace)
        except Unavailable:
            return True
        return view is None or view.gate.trusts_caches(self.task.job_id)

    @override
    async def distrust(self) -> None:
        record = self.writer.ownerless(self.task.workspace, "", CacheMisled(job_id=self.task.job_id))
        with suppress(Unavailable):
            await self.writer.append(record)
