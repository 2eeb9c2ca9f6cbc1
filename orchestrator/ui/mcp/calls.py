"""Carries out the MCP server's tool calls, each within the time that an MCP client allows."""

import asyncio
import json
import os
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from functools import cached_property, partial
from typing import Any

from mcp.server.mcpserver.exceptions import ToolError

from codeconvoy.orchestrator.actions.project.pinned_defaults import PinnedDefaults
from codeconvoy.orchestrator.fleet.connection import find_redactor
from codeconvoy.orchestrator.ui.mcp.delegate import Delegate
from codeconvoy.orchestrator.ui.mcp.tool_results import ToolResults
from codeconvoy.schemas.errors import BadInput, ConvoyError

CALL_SECONDS = 48.0
"""The time limit of a tool call. Older versions of Codex end a call after a minute."""
WAIT_SECONDS = 25.0
"""The longest wait for a job in one call.

After 30 s, Codex leaves a call running, and its model has to ask for the result.
"""


class ToolCalls:
    def __init__(self, defaults: PinnedDefaults) -> None:
        self._defaults = defaults
        self._results = ToolResults(find_redactor(os.environ))
        self._changes: dict[tuple[str, ...], asyncio.Task[Any]] = {}
        """The changes that are under way, by their calls."""

    @cached_property
    def _client(self) -> Delegate:
        return Delegate(self._defaults)

    async def answer(self, work: Callable[[ToolCalls], Awaitable[object]], began: float) -> str:
        """Run `work` for one tool call, and return its result as JSON.

        The limit of `CALL_SECONDS` counts from `began`, the call's arrival by the event loop's clock.

        Raises:
            ToolError: `work` has failed, or takes too long.
        """
        try:
            async with asyncio.timeout_at(began + CALL_SECONDS):
                return json.dumps(await work(self), ensure_ascii=False)
        except TimeoutError:
            raise ToolError(
                f"The fleet has not answered within {CALL_SECONDS:.0f} s; it may be starting. "
                "Make the same call again, which pays for nothing twice"
            ) from None
        except ConvoyError as error:
            raise ToolError(self._results.error(error)) from error

    async def start(self, goals: Sequence[str], budget: float | None, **options: Any) -> object:
        """Launch a job for the tool `start`, and return its id without waiting for a fleet to start."""
        return self._results.launched(await self._client.launch(goals, budget, **options))

    async def wait(self, job: str) -> object:
        clock = asyncio.get_running_loop().time
        deadline = clock() + WAIT_SECONDS
        if notes := await self._client.wait_for_launch(job, WAIT_SECONDS):
            return self._results.starting(job, notes)
        report = await self._client.wait(job, deadline - clock())
        inbox = await self._client.result_of(report)
        return self._results.job(report, notes=self._client.take_notes(report.job_id), inbox=inbox)

    async def status(self, job: str, task: str, offset: int) -> object:
        if task and not job:
            raise BadInput("job", "it is missing", "Give the job of that task")
        if not job:
            reports = await self._client.jobs()
            inbox = None if offset else await self._client.current_result()
            return self._results.jobs(reports, self._client.launches_beside(reports), offset, inbox)
        if notes := await self._client.wait_for_launch(job, 0):
            return self._results.starting(job, notes)
        report = await self._client.status(job)
        if task:
            return self._results.task(report, task)
        return self._results.job(report, offset, inbox=await self._client.result_of(report))

    async def diff(self, job: str, offset: int) -> object:
        if not job:
            return self._results.diff(await self._client.result_diff(), offset)
        if notes := await self._client.wait_for_launch(job, 0):
            return self._results.starting(job, notes)
        return self._results.diff(await self._client.diff(job, with_binary=False), offset)

    async def why(self, job: str, path: str, line: int) -> object:
        return self._results.causes(await self._client.why(path, line, job))

    async def tell(self, wanted: str, text: str, **chosen: str | None) -> object:
        job_id, is_repeated = await self._change(
            lambda: self._client.tell_once(wanted, text, **chosen), "tell", wanted, text, str(chosen)
        )
        return self._results.continued(job_id, is_repeated=is_repeated)

    async def retry(self, wanted: str, rule: str = "", **chosen: str | None) -> object:
        rules = [rule] if rule else []
        retry = partial(self._client.retry, wanted, budget=None, rules=rules, **chosen)
        return self._results.continued(await self._change(retry, "retry", wanted, rule, str(chosen)))

    async def update(self, job: str) -> object:
        return self._results.continued(await self._change(lambda: self._client.update(job), "update", job))

    async def cancel(self, wanted: str, reason: str) -> object:
        return self._results.job(
            await self._change(lambda: self._client.cancel(wanted, reason), "cancel", wanted)
        )

    def _change(self, begin: Callable[[], Coroutine[Any, Any, Any]], *call: str) -> Awaitable[Any]:
        """Run a change to its end, also if its call times out. The same call meanwhile waits for it."""

        def forget(task: asyncio.Task[Any]) -> None:
            del self._changes[call]
            if not task.cancelled():
                task.exception()  # if nobody waits any more, the next try raises the same error

        if call not in self._changes:
            self._changes[call] = asyncio.create_task(begin())
            self._changes[call].add_done_callback(forget)
        return asyncio.shield(self._changes[call])
