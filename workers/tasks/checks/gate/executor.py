"""Does the runner's tasks that concern a gate, and passes on all others."""

import asyncio
from contextlib import nullcontext
from dataclasses import dataclass, replace

from typing_extensions import override

from codeconvoy.schemas.proposals import ProposalPayload, Proposed
from codeconvoy.schemas.results import Checked
from codeconvoy.schemas.tasks import CheckWork, GateWork, Task
from codeconvoy.workers.runtime.projection.protocol import Workspaces, WorkspaceView
from codeconvoy.workers.tasks.checks.check_setup import CheckSetup
from codeconvoy.workers.tasks.checks.command_outputs import CommandOutputs
from codeconvoy.workers.tasks.checks.gate.gate import Gate
from codeconvoy.workers.tasks.task_handler import Executor


@dataclass(frozen=True, slots=True)
class GateTasks(Executor):
    """The runner's `Executor`, with a gate in front of it."""

    gate: Gate
    workspaces: Workspaces
    runner: Executor
    agent_id: str = ""
    outputs: CommandOutputs | None = None

    @override
    async def close(self) -> None:
        await self.runner.close()

    @override
    async def execute(self, task: Task) -> ProposalPayload | None:
        work = task.work
        if isinstance(work, GateWork):
            await self.gate.serve(task.workspace, work.proposal)
            return None
        if isinstance(work, CheckWork):
            await self.workspaces.catch_up(task.workspace)
            head = await self.workspaces.view(task.workspace)
            if head is not None and head.base.gate is not None:
                return await (self._preflight if work.is_preflight else self._check)(task, work, head)
        return await self.runner.execute(task)

    async def _preflight(self, task: Task, work: CheckWork, head: WorkspaceView) -> ProposalPayload | None:
        """Run a preflight. If it has run the gate's own check to its end, its snapshot is green or red."""
        clock = asyncio.get_running_loop().time
        begun = clock()
        made = await self.runner.execute(task)
        ran = CheckSetup.of_task(task, work.command, work.check_report)
        is_same = ran == replace(CheckSetup.of_gate(head.base), recheck="")
        if is_same and isinstance(made, Proposed) and isinstance(found := made.result, Checked):
            checked = replace(head, changes=made.snapshot)
            if found.passed:
                await self.gate.record_pass(checked, max(clock() - begun, found.seconds))
            elif found.is_red:
                await self.gate.record_failure(checked, found.detail)
        return made

    async def _check(self, task: Task, work: CheckWork, head: WorkspaceView) -> ProposalPayload | None:
        """Run a job's last check. If the gate has another `prepare`, the job's own must pass as well."""
        async with self.outputs.recording(task) if self.outputs else nullcontext() as log:
            checked = await self.gate.check_head(head, task, work, log)
        if checked.passed and work.prepare not in ("", CheckSetup.of_gate(head.base).prepare):
            own = await self.runner.execute(task)
            if not (isinstance(own, Proposed) and isinstance(own.result, Checked) and own.result.passed):
                return own
        return Proposed(
            snapshot=checked.snapshot,
            terms=task.terms,
            result=checked,
            agent_id=self.agent_id,
            role=task.role,
        )
