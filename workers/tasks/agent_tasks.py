"""Has an agent do the tasks of its role: edits, reviews, tests and plans.

While the agent works, the files that it was shown may change. The job's `on_move` decides: the agent
goes on, and its proposal is merged or sent back with what has changed (`tell`), or it begins again on the new
files (`restart`).
"""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial

import msgspec
from typing_extensions import override

from codeconvoy.schemas.job_spec import OnMove
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.roles import Role
from codeconvoy.schemas.tasks import AddTestsWork, PlanWork, ReviewWork, Task
from codeconvoy.schemas.votes import HeldProposal
from codeconvoy.workers.agents.contract import Agent, Context
from codeconvoy.workers.bus.tracing import OFF, Tracing
from codeconvoy.workers.llm.wasted_calls import MovedCalls
from codeconvoy.workers.projection.change_feed import ChangeWaiters
from codeconvoy.workers.projection.protocol import Change, Workspaces
from codeconvoy.workers.projection.workspace_fields import file_field
from codeconvoy.workers.repo_map.mapper import Mapper
from codeconvoy.workers.tasks.agent_context import ContextReader
from codeconvoy.workers.tasks.agent_proposals import proposal_of, propose
from codeconvoy.workers.tasks.concurrent_work import read_earlier_start, record_rework
from codeconvoy.workers.tasks.held_context import held_context
from codeconvoy.workers.tasks.held_proposals import HeldProposals, with_tests
from codeconvoy.workers.tasks.run_while import retry_while_unavailable, run_while
from codeconvoy.workers.tasks.task_handler import STORE_SECONDS, Executor, is_awaited
from codeconvoy.workers.tasks.weakening import judge_answer

MAX_RESTARTS = 2
"""Of one task's agent, whatever changes: then it goes on, so that it ends."""


class AgentTasks(Executor):
    """The `Executor` of a role with an agent."""

    def __init__(
        self,
        role: Role,
        agent: Agent,
        contexts: ContextReader,
        calls: MovedCalls,
        agent_id: str,
        waiters: ChangeWaiters,
        mapper: Mapper | None = None,
        tracing: Tracing = OFF,
    ) -> None:
        """`mapper` makes the repository's map, if the role's agent is shown one."""
        self._role, self._agent, self._contexts = role, agent, contexts
        self._calls, self._agent_id, self._waiters = calls, agent_id, waiters
        self._mapper, self._tracing = mapper, tracing

    @override
    async def close(self) -> None:
        await self._agent.close()

    @override
    async def execute(self, task: Task) -> Proposed | None:
        task = msgspec.structs.replace(task, goal=task.amended_goal)
        if isinstance(task.work, ReviewWork):
            task = msgspec.structs.replace(
                task, work=msgspec.structs.replace(task.work, lens=self._role.lens)
            )
        if isinstance(task.work, ReviewWork | AddTestsWork) and task.work.held is not None:
            return await self._work_on_held(task, task.work.held)
        clock = asyncio.get_running_loop().time
        began = clock()
        for restarts in range(MAX_RESTARTS + 1):
            with self._calls.go(task) as spent:
                with self._tracing.span("convoy.context", {}):
                    context = await self._read(task)
                # This process may have been stopped for long, and others have done the task meanwhile.
                if not await is_awaited(self._contexts.files.workspaces, task):
                    return None
                shown = context.file, *context.others
                fields = [file_field(task.workspace, file.path) for file in shown]
                watch = _Watch(self._contexts.files.workspaces, self._calls, context, restarts < MAX_RESTARTS)
                # What changes between reading the files and listening is found by the first look.
                with self._waiters.waiting_for(fields) as changed:
                    changed.set()
                    running = self._agent.work(context)
                    answer = await run_while(watch.is_current, running, task.deadline_seconds, changed)
            if answer is not None:
                if context.former is not None and not context.former.has_landed:
                    self._calls.wasted(task.role, context.former.tokens)
                proposed = propose(context, answer, self._agent_id, clock() - began)
                return await self._with_rework(task, await self._judged(context, proposed))
            self._calls.wasted(task.role, spent.used)
        raise AssertionError("the last try is not begun again")

    async def _with_rework(self, task: Task, proposed: Proposed) -> Proposed:
        """Record what a repeated edit undoes of the changes that its context has shown as diffs."""
        start = await read_earlier_start(self._contexts.records, task) if proposed.edits else None
        return proposed if start is None else await record_rework(self._contexts.files, task, proposed, start)

    async def _judged(self, context: Context, proposed: Proposed) -> Proposed:
        if not proposed.edits:
            return proposed
        # If this failed, the agent's finished work would be paid for again.
        read = partial(self._contexts.files.workspaces.view, context.task.workspace)
        view = await retry_while_unavailable(read, STORE_SECONDS, "reading the workspace's check")
        return await judge_answer(context, proposed, view.base.check if view else "")

    async def _work_on_held(self, task: Task, held: HeldProposal) -> Proposed:
        """Review a held proposal, or add tests to it. It never changes, so no file is watched."""
        proposals = HeldProposals(self._contexts.files, self._contexts.records)
        proposed = await proposals.read(task.workspace, held)
        context = await held_context(proposals, task, held, proposed)
        answer = await self._agent.work(context)
        if isinstance(task.work, ReviewWork):
            return proposal_of(task, answer, self._agent_id, held.snapshot)
        return with_tests(proposed, held, propose(context, answer, self._agent_id, 0).edits, answer.usage)

    async def _read(self, task: Task) -> Context:
        context = await self._contexts.read(task)
        if self._mapper is None or isinstance(task.work, PlanWork):
            return context
        return replace(context, map=await self._mapper.of(task, [file.path for file in context.others]))


@dataclass(slots=True)
class _Watch:
    """Looks whether the files that a running agent was shown have changed."""

    workspaces: Workspaces
    calls: MovedCalls
    context: Context
    may_restart: bool
    is_over: bool = False
    """Nothing that is seen from now on makes a difference."""

    async def is_current(self) -> bool:
        """Whether the agent is to go on."""
        task = self.context.task
        if self.is_over or task.on_move is OnMove.IGNORE:
            return True
        changes = await self.workspaces.changes(task.workspace, self.context.snapshot)
        if not has_moved(self.context, changes):
            return True
        self.is_over = True
        restarts = self.may_restart and task.on_move is OnMove.RESTART
        self.calls.moved(task.role, str(OnMove.RESTART if restarts else OnMove.TELL))
        return not restarts


def has_moved(context: Context, changes: Sequence[Change]) -> bool:
    """Whether others have changed a file since the agent was shown it."""
    others = [change for change in changes if change.task_id != context.task.task_id]
    now = {path: after for change in others for path, _, after in change.files}
    shown = (context.file, *context.others)
    return any(file.path in now and now[file.path] != file.entry for file in shown)
