"""Has a coding agent do the tasks of its role. To add a kind of work, add a row to `ASSIGNMENTS`."""

import time
from collections import deque
from collections.abc import Awaitable, Callable, Mapping

from msgspec.structs import replace
from typing_extensions import override

from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import AddTestsWork, EditWork, PlanWork, ReviewWork, Task, Work
from codeconvoy.workers.agents.coding.progress import Activity
from codeconvoy.workers.llm.provider import CallFailed, Failure
from codeconvoy.workers.tasks.coding.editing import edit
from codeconvoy.workers.tasks.coding.planning import plan
from codeconvoy.workers.tasks.coding.reviewing import add_tests, review
from codeconvoy.workers.tasks.coding.runs import AgentRuns, Tools
from codeconvoy.workers.tasks.command_outputs import CommandOutputs
from codeconvoy.workers.tasks.task_handler import Executor

ASSIGNMENTS: Mapping[type[Work], Callable[[AgentRuns], Awaitable[Proposed]]] = {
    EditWork: edit,
    PlanWork: plan,
    ReviewWork: review,
    AddTestsWork: add_tests,
}
MAX_UNPAID_JOBS = 100


class CodingAgentTasks(Executor):
    """The `Executor` of a role with a coding agent."""

    def __init__(self, tools: Tools) -> None:
        self._tools = tools
        self._unpaid: deque[tuple[str, str]] = deque(maxlen=MAX_UNPAID_JOBS)
        """Jobs that found the account empty, with the reason. Their queued tasks start no agent."""

    @override
    async def close(self) -> None:
        await self._tools.proxy.close()

    @override
    async def execute(self, task: Task) -> Proposed:
        if type(task.work) not in ASSIGNMENTS:
            raise AgentError(f"a coding agent can't do {type(task.work).__name__}")
        if reason := dict(self._unpaid).get(task.job_id):
            raise CallFailed(Failure.QUOTA, reason)
        await self._tools.proxy.check_usage_limits()
        try:
            await self._tools.activities.write(task.task_id, Activity())
            async with CommandOutputs(self._tools.writer, self._tools.redact).recording(task) as log:
                began = time.monotonic()
                proposed = await _execute_with_warnings(AgentRuns(self._tools, task, log))
                return replace(proposed, seconds=time.monotonic() - began)
        except CallFailed as failed:
            if failed.failure is Failure.QUOTA:
                self._unpaid.append((task.job_id, failed.reason))
            raise
        finally:
            await self._tools.activities.clear(task.task_id)


async def _execute_with_warnings(runs: AgentRuns) -> Proposed:
    """Do a task, and add the requests that its sandbox has refused to its output, and its result or error."""
    try:
        proposed = await ASSIGNMENTS[type(runs.task.work)](runs)
    except AgentError as error:
        if not isinstance(error, CallFailed):
            error.reason += "".join(f"\nWarning: {warning}" for warning in runs.warnings)
        raise
    finally:
        for warning in runs.warnings:
            runs.commands.log.note(f"codeconvoy: {warning}")
    if isinstance(proposed.result, Worked):
        warnings = tuple(dict.fromkeys(map(runs.tools.redact, runs.warnings)))
        return replace(proposed, result=replace(proposed.result, warnings=warnings))
    return proposed
