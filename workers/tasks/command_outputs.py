"""Stores the whole output of the `prepare`, checks and tests that a round has run, for `convoy output`.

The output is stored on the topic `results` like a draft, in parts and for as long, but under an id of its
own. A new draft replaces the one before it, and the gate records several runs for one round. So each run's
output is stored together with that of the earlier runs.
"""

import asyncio
import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from weakref import WeakValueDictionary

from msgspec.structs import replace

from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import Refused, Unavailable
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.proposals import CommandRun, StoredResult, Void
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.credentials.redact import Redact
from codeconvoy.workers.runtime.projection.protocol import Records
from codeconvoy.workers.sandbox.command_log import MAX_LOG_BYTES, CommandLog
from codeconvoy.workers.tasks.proposal_writer import ProposalWriter

STORE_SECONDS = 60.0
REPORT_SECONDS = 10.0
CANCELLED_SECONDS = 3.0
"""The time to store the output of a cancelled task: its worker may be shutting down."""

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class CommandOutputs:
    """Writes the command logs of a worker's tasks, without secrets."""

    writer: ProposalWriter
    redact: Redact
    records: Records | None = None
    """The source of a round's earlier runs, also those of other workers. If None, they are replaced."""
    _locks: WeakValueDictionary[str, asyncio.Lock] = field(default_factory=WeakValueDictionary)

    def counting_installs(self, task: Task) -> CommandLog:
        """Return a `CommandLog` that reports each run of `prepare` to the task's job.

        The log's output is not stored. Use `recording` for that.
        """
        return CommandLog(on_prepare=partial(self._report_prepare, task))

    @asynccontextmanager
    async def recording(self, task: Task) -> AsyncIterator[CommandLog]:
        clock = asyncio.get_running_loop().time
        ends = clock() + task.time_limit
        log = self.counting_installs(task)
        seconds = STORE_SECONDS
        try:
            yield log
        except asyncio.CancelledError:
            seconds = CANCELLED_SECONDS
            raise
        finally:
            # The round's result must be back before its deadline.
            seconds = min(seconds, max((ends - clock()) / 2, CANCELLED_SECONDS))
            try:
                async with asyncio.timeout(seconds):
                    await self._store(task, log, read_seconds=seconds / 2)
            except (Refused, Unavailable, TimeoutError) as error:  # the round's result still counts
                logger.warning("the output of task %s was not stored: %r", task.task_id, error)

    async def report_delay(self, task: Task, reason: str) -> None:
        try:
            async with asyncio.timeout(REPORT_SECONDS):
                await self.writer.report_delay(task, reason)
        except (Refused, Unavailable, TimeoutError) as error:  # the reason is in the output, too
            logger.warning("a delay was not reported to job %s: %r", task.job_id, error)

    async def _report_prepare(self, task: Task, reason: str) -> None:
        try:
            async with asyncio.timeout(REPORT_SECONDS):
                await self.writer.report_prepare(
                    task, self.redact(reason), is_gate=kind_of(task.work).is_shared
                )
        except (Refused, Unavailable, TimeoutError) as error:  # the reason is in the output, too
            logger.warning("a run of prepare was not reported to job %s: %r", task.job_id, error)

    async def _store(self, task: Task, log: CommandLog, *, read_seconds: float) -> None:
        text, runs = await asyncio.to_thread(log.cleaned, self.redact)
        if text:
            output_id = _output_id(task.task_id, task.round, is_gate=kind_of(task.work).is_shared)
            header = self.writer.further(task, output_id, Void(reason="the output of commands"))
            stored = StoredResult(proposal=header, is_draft=True, output=text, runs=runs)
            async with self._locks.setdefault(output_id, asyncio.Lock()):
                if (earlier := await self._read_earlier(output_id, read_seconds)) is not None:
                    stored = _joined(earlier, stored)
                await self.writer.store_draft(stored)

    async def _read_earlier(self, output_id: str, seconds: float) -> StoredResult | None:
        if self.records is None:
            return None
        try:
            async with asyncio.timeout(seconds):
                return await self.records.draft(output_id)
        except (Unavailable, TimeoutError) as error:  # the latest run matters most
            logger.warning("the earlier runs of output %s are left out: %r", output_id, error)
            return None


def _joined(earlier: StoredResult, later: StoredResult) -> StoredResult:
    """Return two outputs of a round as one. A run without files marks the start of the later one."""
    if len(earlier.output) + len(later.output) >= MAX_LOG_BYTES:
        earlier = replace(earlier, output="[earlier runs left out]\n", runs=())
    before = f"{earlier.output}\n"
    runs = (CommandRun(files="", result="", ending=""), *later.runs)
    moved = (replace(run, start=len(before) + run.start) for run in runs)
    return replace(later, output=before + later.output, runs=(*earlier.runs, *moved))


async def read_output(records: Records, task_id: str, round_: int) -> str:
    """Return the output of a round; empty if it has run no command, has not ended, or has expired."""
    logs = [await read_log(records, task_id, round_, is_gate=is_gate) for is_gate in (False, True)]
    return "".join(stored.output for stored in logs if stored is not None)


async def read_log(records: Records, task_id: str, round_: int, *, is_gate: bool) -> StoredResult | None:
    """Return the output that a round's worker, or the gate, has stored."""
    return await records.draft(_output_id(task_id, round_, is_gate=is_gate))


def _output_id(task_id: str, round_: int, *, is_gate: bool) -> str:
    return ids.derived("gate output" if is_gate else "output", task_id, round_)
