"""Dispatches the tasks of the service role `runner`: to a workspace's gate, or to a sandbox of their own."""

from contextlib import nullcontext
from dataclasses import dataclass, replace
from functools import partial
from typing import override

import msgspec

from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.parts.named_checks import check_commands
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.results import Checked
from codeconvoy.schemas.tasks import (
    CheckWork,
    FindWork,
    FollowWork,
    GateWork,
    JoinWork,
    RetestWork,
    RunWork,
    Task,
    TrialWork,
)
from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.preflight.preflight import after_earlier_pass
from codeconvoy.workers.checks.runs.cores import OWNER
from codeconvoy.workers.consumers.gate.gate import Gate
from codeconvoy.workers.consumers.gate.joining import join_parts
from codeconvoy.workers.consumers.git_worker.early_commits import EarlyCommits
from codeconvoy.workers.consumers.runner.heartbeat import reporting_checks
from codeconvoy.workers.consumers.runner.pieces.taking import PieceTaker
from codeconvoy.workers.consumers.runner.retests import Retests
from codeconvoy.workers.consumers.runner.sandbox_tasks import SandboxTasks
from codeconvoy.workers.runtime.projection.protocol import Workspaces, WorkspaceView
from codeconvoy.workers.tasks.task_handler import Executor


@dataclass(frozen=True, slots=True)
class RunnerTasks(Executor):
    gate: Gate
    workspaces: Workspaces
    sandboxed: SandboxTasks
    commits: EarlyCommits | None = None
    retests: Retests | None = None
    taker: PieceTaker | None = None

    @override
    async def close(self) -> None:
        if self.taker is not None:
            await self.taker.close()
        await self.gate.close()
        await self.sandboxed.close()

    @override
    async def execute(self, task: Task) -> Proposed | None:
        OWNER.set(task.owner)
        is_check = isinstance(task.work, GateWork | FollowWork | CheckWork | TrialWork)
        async with reporting_checks(self.gate.checks.writer, task) if is_check else nullcontext():
            match work := task.work:
                case GateWork():
                    await self.gate.serve(task.workspace, work.proposal)
                    return None
                case JoinWork():
                    return await join_parts(self.gate.files, self.gate.records, task, work)
                case FollowWork() if self.commits is not None:
                    await self.gate.serve_before_commit(task.workspace)
                    await self.commits.take_in(task, work.commit, partial(self.gate.land_commit, task))
                    return None
                case RetestWork() if self.retests is not None:
                    await self.retests.run(task, work)
                    return None
                case RunWork():
                    return await self.sandboxed.test(task, work)
                case TrialWork():
                    return await self.sandboxed.trial(task, work)
                case FindWork():
                    return await self.sandboxed.find(task, work)
                case CheckWork():
                    await self.workspaces.catch_up(task.workspace)
                    head = await self.workspaces.view(task.workspace)
                    return await (self._preflight if work.is_preflight else self._last_check)(
                        task, work, head
                    )
                case _:
                    raise AgentError(f"role runner can't do {type(work).__name__}")

    async def _preflight(self, task: Task, work: CheckWork, head: WorkspaceView | None) -> Proposed:
        """Run a preflight. If it has run the gate's own check to its end, its snapshot is green or red."""
        proposed = await self.sandboxed.preflight(task, work)
        if head is None or head.base.gate is None:
            return proposed
        setup = CheckSetup.of_task(task, work.command, work.check_report)
        is_same = setup == replace(CheckSetup.of_gate(head.base), recheck="")
        if is_same and isinstance(checked := proposed.result, Checked) and (checked.passed or checked.is_red):
            await self.gate.record_preflight(replace(head, changes=proposed.snapshot), checked)
            if head.gate.green is not None or (
                head.base.has_passed and len(check_commands(work.command)) == 1
            ):
                return msgspec.structs.replace(proposed, result=after_earlier_pass(checked))
        return proposed

    async def _last_check(self, task: Task, work: CheckWork, head: WorkspaceView | None) -> Proposed:
        """Run a job's last check. If the result has another `prepare`, the job's own must pass as well."""
        if head is not None and head.base.gate is not None:
            async with self.sandboxed.recording(task) as log:
                control = self.sandboxed.control(task, work, head, log)
                checked = await self.gate.check_head(head, task, work, log, control)
            proposed = self.sandboxed.propose(task, checked.snapshot, checked)
            is_prepared_alike = work.prepare == head.base.gate.prepare
        else:
            proposed = await self.sandboxed.check(task, work, head)
            is_prepared_alike = work.shared is None
        if _has_passed(proposed) and work.prepare and not is_prepared_alike:
            own = await self.sandboxed.check(
                task, msgspec.structs.replace(work, shared=None, other_checks=())
            )
            if not _has_passed(own):
                return own
        return proposed


def _has_passed(proposed: Proposed) -> bool:
    return isinstance(proposed.result, Checked) and proposed.result.passed
