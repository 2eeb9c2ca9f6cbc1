"""Has a coding agent do the tasks of its role, each in a sandbox and a checkout of its own."""

import asyncio
import logging
from collections import deque
from collections.abc import Mapping
from contextlib import AsyncExitStack
from dataclasses import replace
from functools import partial

import msgspec
from typing_extensions import override

from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.proposals import Proposed, StoredResult
from codeconvoy.schemas.tasks import EditWork, Task
from codeconvoy.workers.agents.coding.messages import rebased_message
from codeconvoy.workers.agents.coding.progress import Activity
from codeconvoy.workers.checkouts.checkouts import Checkouts
from codeconvoy.workers.checkouts.preparation import Preparations
from codeconvoy.workers.checkouts.prepared import Prepared
from codeconvoy.workers.checkouts.snapshots import SnapshotTree
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.llm.provider import CallFailed, Failure, Origin
from codeconvoy.workers.llm.proxy.model_proxy import ModelProxy
from codeconvoy.workers.projection.protocol import Records
from codeconvoy.workers.projection.task_records import latest_draft, task_ids
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.sandbox.forwarding import Forwarding
from codeconvoy.workers.sandbox.limits import FOR_CHECKOUTS
from codeconvoy.workers.sandbox.sandbox import Sandbox, open_sandbox
from codeconvoy.workers.sandbox.scratch import ScratchDirectory
from codeconvoy.workers.tasks.coding_agent_check import AgentCheck
from codeconvoy.workers.tasks.coding_agent_work import AgentWork, Tools
from codeconvoy.workers.tasks.command_outputs import CommandOutputs
from codeconvoy.workers.tasks.preflight import check_directory
from codeconvoy.workers.tasks.run_while import retry_while_unavailable, run_to_end
from codeconvoy.workers.tasks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.tasks.task_handler import STORE_SECONDS, Executor

CHECK_SHARE = 6
"""Of a task's time, one part for each run of the check."""
KEEP_SECONDS = 10.0
"""For what an agent has made to be stored, if its task was cancelled."""
MAX_UNPAID_JOBS = 100

logger = logging.getLogger(__name__)


class CodingAgentTasks(Executor):
    """The `Executor` of a role with a coding agent."""

    def __init__(
        self,
        tools: Tools,
        files: FileReader,
        proxy: ModelProxy,
        records: Records,
        preparations: Preparations,
    ) -> None:
        """Nothing is started yet.

        Args:
            tools: what the work on any task needs.
            files: reads workspaces.
            proxy: stands between the agents and their model.
            records: finds what earlier rounds have left.
            preparations: runs `prepare`, and holds the worker's settings for sandboxes.
        """
        self._tools, self._proxy, self._records = tools, proxy, records
        self._checkouts = Checkouts(files)
        self._preparations = preparations
        self._unpaid: deque[tuple[str, str]] = deque(maxlen=MAX_UNPAID_JOBS)
        """Jobs that found the account empty, with the reason. Their queued tasks start no agent."""

    @override
    async def close(self) -> None:
        await self._proxy.close()

    @override
    async def execute(self, task: Task) -> Proposed:
        if not isinstance(task.work, EditWork):
            raise AgentError(f"a coding agent can't do {type(task.work).__name__}")
        if reason := dict(self._unpaid).get(task.job_id):
            raise CallFailed(Failure.QUOTA, reason)
        ends = asyncio.get_running_loop().time() + task.deadline_seconds
        former = await self._former(task)
        try:
            await self._tools.activities.write(task.task_id, Activity())
            async with CommandOutputs(self._tools.writer, self._tools.redact).recording(task) as log:
                return await self._work(task, former, ends, log)
        except CallFailed as failed:
            if failed.failure is Failure.QUOTA:
                self._unpaid.append((task.job_id, failed.reason))
            raise
        finally:
            await self._tools.activities.clear(task.task_id)

    async def _former(self, task: Task) -> StoredResult | None:
        """Return the draft that the agent continues: of an earlier round or job, or of a stopped worker."""
        if self._tools.program.starts_over:
            return None
        if earlier := task_ids(task)[1:]:
            # A cancelled job ends before its agents have stopped and their drafts are stored.
            await self._tools.activities.wait_until_ended(earlier)
        draft = await latest_draft(self._records, task)
        if draft is None or draft.proposal.workspace == task.workspace:
            return draft
        newest = (await self._tools.workspaces.snapshot(task.workspace, (), task.after)).number
        rebased = await self._checkouts.rebase(draft, task.workspace, newest)
        news = rebased_message(rebased.conflicts, rebased.changed)
        return msgspec.structs.replace(rebased.draft, objection=f"{news}\n\n{draft.objection}".strip())

    async def _work(self, task: Task, former: StoredResult | None, ends: float, log: CommandLog) -> Proposed:
        """Continue a draft. A program that can't resolve its conflicts, such as a formatter, starts over."""
        async with AsyncExitStack() as stack:
            work = await self._begin(task, former, stack, log)
            try:
                return await run_and_keep(work, former, ends)
            except AgentError as error:
                if not (error.retryable and await work.should_start_over()):
                    raise
                logger.info("task %s starts over without its draft: %s", task.task_id, error.reason)
        async with AsyncExitStack() as stack:
            work = await self._begin(task, None, stack, log)
            work.keeps_failure = False
            return await run_and_keep(work, None, ends)

    async def _sandbox(self, task: Task, tree: SnapshotTree, prepared: Prepared | None) -> Sandbox:
        program = self._tools.program
        limits = replace(
            FOR_CHECKOUTS,
            wall_seconds=task.deadline_seconds,
            cpu_seconds=task.deadline_seconds,
            memory_bytes=program.memory_bytes,
            disk_bytes=program.memory_bytes,
            processes=program.processes,
            file_bytes=program.memory_bytes,
        )
        return await open_sandbox(
            prepared.add_room(limits) if prepared else limits,
            unsandboxed=self._preparations.unsandboxed,
            toolchains=self._preparations.toolchains_for(tree),
        )

    async def _prepare(self, task: Task, check: AgentCheck, tree: SnapshotTree) -> Prepared:
        """Run `prepare` for an agent. If a landed change has broken it, the agent gets the base's result."""
        try:
            return await check.commands.prepare(check.prepare, tree)
        except AgentError as error:
            if error.retryable or tree.number == 0:
                raise
        check.commands.log.note("[the agent starts with the result of the base commit instead]")
        return await check.commands.prepare(
            check.prepare, await self._checkouts.snapshots.read(task.workspace, 0)
        )

    async def _begin(
        self,
        task: Task,
        former: StoredResult | None,
        stack: AsyncExitStack,
        log: CommandLog,
    ) -> AgentWork:
        """Make the checkout, with what the agent has left, and the way to the model."""
        workspaces = self._tools.workspaces
        newest = (await workspaces.snapshot(task.workspace, (), task.after)).number
        begun = await self._tools.activities.begin(task, newest)
        tree = await self._checkouts.snapshots.read(task.workspace, begun.snapshot)
        check_directory(tree, task.directory)
        view = await workspaces.view(task.workspace)
        prepare = task.work.prepare if isinstance(task.work, EditWork) else ""
        check = AgentCheck(
            view.base.check if view else "",
            task.deadline_seconds / CHECK_SHARE,
            SnapshotCommands(self._preparations, directory=task.directory, log=log),
            prepare,
        )
        prepared = await self._prepare(task, check, tree) if prepare else None
        sandbox = await stack.enter_async_context(await self._sandbox(task, tree, prepared))
        conflicts: Mapping[str, str] = {}
        if former is None:
            checkout = await self._checkouts.open(task.workspace, sandbox.checkout, begun.snapshot)
        else:
            checkout, conflicts = await self._checkouts.reopen(sandbox.checkout, former, begun.snapshot)
        if prepared is not None:
            await checkout.add_generated(partial(prepared.install, sandbox))
        origin = Origin(task.workspace, task.job_id, task.task_id, task.round, task.terms.budget)
        scratch = await asyncio.to_thread(ScratchDirectory)
        stack.callback(scratch.remove)
        socket = scratch.path / "model"
        report = partial(self._tools.writer.report_delay, task)
        calls = await stack.enter_async_context(
            self._proxy.open(origin, socket, task.deadline_seconds, report)
        )
        forwarding = Forwarding(sandbox)
        stack.push_async_callback(forwarding.close)
        program = self._tools.program
        url = "" if program.login is not None else await forwarding.to_socket(socket)
        personal = await asyncio.to_thread(self._tools.user.install, program, sandbox.home)
        has_internet = program.has_internet
        variables = await forwarding.to_internet(self._preparations.refused) if has_internet else {}
        return AgentWork(
            tools=self._tools,
            task=task,
            begun=begun,
            sandbox=sandbox,
            checkout=checkout,
            conflicts=conflicts,
            check=check,
            calls=calls,
            url=url,
            variables={**variables, **personal},
            prepared=prepared,
        )


async def run_and_keep(work: AgentWork, former: StoredResult | None, ends: float) -> Proposed:
    """Do the work, and store what the agent has made. If that fails, the work's result or error still counts.

    Args:
        work: what the agent has to do.
        former: what it goes on from.
        ends: the task's deadline, on the loop's clock.
    """
    clock, was_cancelled = asyncio.get_running_loop().time, False
    try:
        return await work.run(former)
    except asyncio.CancelledError:
        was_cancelled = True
        raise
    finally:
        # The result itself must be back before the deadline: its handler stores it however long that takes.
        seconds = KEEP_SECONDS if was_cancelled else (ends - clock()) / 2
        await run_to_end(_keep(work, seconds), KEEP_SECONDS)


async def _keep(work: AgentWork, seconds: float) -> None:
    """Store what the agent has made, again and again while a service is unavailable."""
    task_id = work.task.task_id
    try:
        async with asyncio.timeout(seconds):
            await retry_while_unavailable(work.keep, STORE_SECONDS, f"storing the draft of task {task_id}")
    except TimeoutError:
        logger.warning("the draft of task %s could not be stored within %.0f s", task_id, seconds)
    except Exception:
        logger.exception("the draft of task %s could not be stored", task_id)
