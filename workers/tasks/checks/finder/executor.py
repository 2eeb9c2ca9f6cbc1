"""Does a campaign's tasks that run its finder, and passes on all other tasks of the runner."""

import asyncio
from dataclasses import dataclass

from typing_extensions import override

from codeconvoy.schemas.errors import AgentError, UnreadableFinder
from codeconvoy.schemas.proposals import ProposalPayload, Proposed
from codeconvoy.schemas.results import UNKNOWN_SNAPSHOT
from codeconvoy.schemas.tasks import FindWork, Task
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.isolation.checkouts.snapshots import Snapshots
from codeconvoy.workers.tasks.checks.command_outputs import CommandOutputs
from codeconvoy.workers.tasks.checks.finder.runner import Finders
from codeconvoy.workers.tasks.checks.finder.sharing import answer_demand
from codeconvoy.workers.tasks.task_handler import Executor


@dataclass(frozen=True, slots=True)
class FinderTasks(Executor):
    """The runner's `Executor`, with the finder in front of it."""

    finders: Finders
    files: FileReader
    snapshots: Snapshots
    outputs: CommandOutputs
    runner: Executor
    agent_id: str = ""

    @override
    async def close(self) -> None:
        await self.runner.close()

    @override
    async def execute(self, task: Task) -> ProposalPayload | None:
        if not isinstance(work := task.work, FindWork):
            return await self.runner.execute(task)
        head = (await self.files.snapshot(task.workspace, (), task.after)).number
        is_last = work.published != UNKNOWN_SNAPSHOT
        tree = await self.snapshots.read(task.workspace, work.published if is_last else head)
        seconds = task.deadline_seconds * 2 / 3
        async with self.outputs.recording(task) as log:
            try:
                census = await self.finders.count(work.finder, tree, seconds, log, is_fresh=is_last)
            except UnreadableFinder as error:
                raise AgentError(f"the finder failed: {error}", retryable=True) from error
        found = await asyncio.to_thread(answer_demand, census, work.demand, tree.number)
        return Proposed(snapshot=head, terms=task.terms, result=found, agent_id=self.agent_id, role=task.role)
