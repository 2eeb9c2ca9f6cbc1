"""Runs a coding agent: a program that works in a checkout of its own."""

import time
from collections import deque
from collections.abc import Awaitable, Callable
from functools import partial
from typing import override

from msgspec.structs import replace

from codeconvoy.schemas.errors import AgentError, NotStarted
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import AddTestsWork, EditWork, PlanWork, ReviewWork, Task, TestWork
from codeconvoy.workers.coding.programs.self_test import does_program_start
from codeconvoy.workers.coding.rounds.agent_setup import AgentRuns, Tools
from codeconvoy.workers.coding.rounds.editing import edit
from codeconvoy.workers.coding.rounds.planning import write_plan
from codeconvoy.workers.coding.rounds.project_setup import set_up
from codeconvoy.workers.coding.rounds.reviewing import add_tests, review
from codeconvoy.workers.coding.turns.activities import Activity
from codeconvoy.workers.coding.turns.agent_run import START_STEP
from codeconvoy.workers.llm.provider import CallFailed, Failure, Origin
from codeconvoy.workers.machine.relocation import suspect_worker
from codeconvoy.workers.tasks.agent_work.executor import TaskAgent
from codeconvoy.workers.tasks.command_outputs import CommandOutputs
from codeconvoy.workers.tasks.held_proposals import HeldChange

MAX_UNPAID_JOBS = 100

type _Round = Callable[[AgentRuns], Awaitable[Proposed]]


class CodingAgent(TaskAgent):
    def __init__(self, tools: Tools) -> None:
        self._tools = tools
        self._unpaid: deque[tuple[str, str]] = deque(maxlen=MAX_UNPAID_JOBS)
        """Jobs that found the account empty, with the reason. Their queued tasks start no agent."""

    @override
    async def close(self) -> None:
        await self._tools.proxy.close()

    @override
    async def edit(self, task: Task, work: EditWork) -> Proposed:
        return await self._run(task, partial(edit, work))

    @override
    async def review(self, task: Task, work: ReviewWork, held: HeldChange | None) -> Proposed:
        return await self._run(task, partial(review, work, held))

    @override
    async def add_tests(self, task: Task, work: AddTestsWork, held: HeldChange) -> Proposed:
        return await self._run(task, partial(add_tests, work, held))

    @override
    async def write_test_file(self, task: Task, work: TestWork) -> Proposed:
        raise AgentError(f"a coding agent can't do {type(work).__name__}")

    @override
    async def plan(self, task: Task, work: PlanWork) -> Proposed:
        return await self._run(task, partial(set_up if work.setup else write_plan, work))

    async def _run(self, task: Task, do: _Round) -> Proposed:
        """Do one round, if its model can be paid for. Report its activity, and store its commands' output."""
        if reason := dict(self._unpaid).get(task.job_id):
            raise CallFailed(Failure.QUOTA, reason)
        await self._tools.proxy.check_start(Origin.of(task), task.choice.model)
        if task.switched_round and task.round == task.switched_round + 1:
            # The agent that was cut off may still be storing its draft.
            await self._tools.activities.wait_until_ended([task.task_id])
        try:
            await self._tools.activities.write(task.task_id, Activity())
            async with CommandOutputs(self._tools.writer, self._tools.redact).recording(task) as log:
                began = time.monotonic()
                proposed = await _with_warnings(do, AgentRuns(self._tools, task, log))
                return replace(proposed, seconds=time.monotonic() - began)
        except NotStarted as error:
            self_test = partial(does_program_start, self._tools.program, self._tools.preparations.policy)
            suspect_worker(START_STEP, str(error), self_test)
            raise
        except CallFailed as failed:
            if failed.failure is Failure.QUOTA:
                self._unpaid.append((task.job_id, failed.reason))
            raise
        finally:
            await self._tools.activities.clear(task.task_id)


async def _with_warnings(do: _Round, runs: AgentRuns) -> Proposed:
    """Do a task, and add the requests that its sandbox has refused to its output, and its result or error."""
    try:
        proposed = await do(runs)
    except AgentError as error:
        if not isinstance(error, CallFailed):
            error.reason += "".join(f"\nWarning: {warning}" for warning in dict.fromkeys(runs.warnings))
        raise
    finally:
        for warning in dict.fromkeys(runs.warnings):
            runs.commands.log.note(f"codeconvoy: {warning}")
    if isinstance(proposed.result, Worked):
        warnings = tuple(dict.fromkeys(map(runs.tools.redact, runs.warnings)))
        refused = tuple(dict.fromkeys(map(runs.tools.redact, runs.refused_requests)))
        return replace(proposed, result=replace(proposed.result, warnings=warnings, refused_requests=refused))
    return proposed
