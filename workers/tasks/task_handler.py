"""Handles the tasks of one role: all that the kinds of work have in common.

    1. If the round is over already, nothing is done.
    2. If there is a stored result, it is proposed again.
    3. Otherwise the role's executor does the work, until the task's deadline or the end of the round.
    4. A result that cost tokens or minutes of computing is stored on `results`, so it is paid for once.
    5. The record for `proposals` goes to the pool engine, which writes it and then commits the task's offset.

A task that can't be done is answered as well: by `Void`, or `Unmerged` for a merge. The gate's tasks
skip all of this: they store nothing, and never end the round of the author for whom they were sent.
"""

import asyncio
import errno
import logging
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Protocol, override

import msgspec
from cachetools import FIFOCache

from codeconvoy.schemas.answers import Refusal
from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.errors import (
    AgentError,
    BadInput,
    CheckStillFails,
    Exhausted,
    FilesNotMerged,
    GateQueueFull,
    MergeNotConfirmed,
    OverBudget,
    Paused,
    Refused,
    Relocated,
    TooLarge,
    Unavailable,
    Undecodable,
    Unencodable,
)
from codeconvoy.schemas.events import Usage
from codeconvoy.schemas.job.state_parts.delay_causes import cause_of
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.parts.reasons import FailedTests
from codeconvoy.schemas.proposals import (
    NOT_QUEUED,
    MergeTry,
    ProposalPayload,
    ProposalRecord,
    Proposed,
    StoredResult,
    Unmerged,
    Void,
)
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.agents.size_limits import excess_of, patch_hint
from codeconvoy.workers.credentials.redact import PATTERN_REDACTOR, Redact
from codeconvoy.workers.failure_owner import FailureOwner, owners_of
from codeconvoy.workers.machine.relocation import (
    WHOLE_TASK,
    current_relocation,
    note_success,
    suspect_worker,
    with_workers,
)
from codeconvoy.workers.runtime.bus.forgotten import is_before
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Reader, Record
from codeconvoy.workers.runtime.bus.tracing import OFF, Tracing
from codeconvoy.workers.runtime.engine.handler import OUTAGE_ERRORS, Handler
from codeconvoy.workers.runtime.projection.protocol import Records, WorkspaceFiles
from codeconvoy.workers.tasks.cache_watch import watching_cache
from codeconvoy.workers.tasks.pauses import Pauses
from codeconvoy.workers.tasks.proposal_writer import ProposalWriter, wait_for
from codeconvoy.workers.tasks.queue_reports import QueueReports
from codeconvoy.workers.tasks.redact_results import MAX_CHARS, clean_text, redact_payload
from codeconvoy.workers.tasks.ref_watch import RefWatch
from codeconvoy.workers.tasks.run_while import retry_while_unavailable, run_while
from codeconvoy.workers.waiting.cancellation import run_to_end

VISIBLE_SECONDS = 10.0
"""How long a task waits until the one before it on the same file is decided."""
MAX_REMEMBERED = 1_000
"""The number of files whose last task is remembered."""
MAX_UNMERGED_PATHS = 50
MAX_DELAYS = 10_000
"""The number of rounds whose delays are remembered."""
DELAYED_TRIES = 3
"""A delay is reported to the job once this many tries have found a service unavailable. The job gives up a
delayed task at its deadline, and an outage of a few seconds is no reason for that."""
WRITE_SECONDS = 4.0
"""How long a cancelled task waits for its result to be written. A worker gives its tasks longer to end."""
STORE_SECONDS = (0.5, 2.0)
"""The first and the longest pause between tries to store a result. They are short, so that a task which is
cancelled after an outage, because its partition has moved, still gets one more try."""
MAX_QUEUED = 32
"""A job's agents begin no new task while it has this many proposals in the gate's queue. In a longer queue,
more proposals conflict and are done again."""
HOLD_SECONDS = 5.0
"""A task that is held back keeps its slot at least this long, so that two jobs don't swap it constantly."""
_EXHAUSTED = (errno.ENOSPC, errno.EDQUOT, errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.EAGAIN)
"""Errors of resources that a machine may lack for a while: disk, files, memory, processes."""

logger = logging.getLogger(__name__)


class Executor(Protocol):
    """Does the work of a role's tasks."""

    async def execute(self, task: Task) -> ProposalPayload | None:
        """Do a task; return None if it needs no outcome any more. Cancelling this stops all that it started.

        Raises:
            AgentError, BadInput: the task can't be done; its round ends with the reason.
            Unavailable: a service can't be reached. See `owners_of` for what becomes of the task.
        """
        ...

    async def close(self) -> None: ...


@dataclass(eq=False, repr=False)
class TaskHandler(Handler):
    """The pool engine's `Handler` for the tasks of one role."""

    executor: Executor
    codec: Codec
    workspaces: WorkspaceFiles
    records: Records
    writer: ProposalWriter
    redact: Redact = PATTERN_REDACTOR
    tracing: Tracing = OFF
    reader: Reader | None = None
    """It is closed with the handler."""
    folders: Sequence[Path] = ()
    """No agent starts while the disk of one of them is full."""
    is_broker_down: Callable[[], bool] = lambda: False
    cache: Path | None = None

    def __post_init__(self) -> None:
        self._pauses = Pauses(self.writer, self.redact, self.folders, self.is_broker_down)
        self._queue_reports = QueueReports(self.codec, self.writer)
        self._ref_watch = RefWatch(self.writer)
        self._last = FIFOCache[str, Record](MAX_REMEMBERED)
        """The last task that was answered under each record key."""
        self._delays = FIFOCache[tuple[str, int, int, str], int](MAX_DELAYS)
        """How often a round, or a try to merge, was put off for a cause, until that was reported."""

    @override
    async def close(self) -> None:
        await self.executor.close()
        await self.writer.producer.close()
        if self.reader is not None:
            await self.reader.close()

    @override
    def gave_up(self, record: Record, reason: str) -> Sequence[Outgoing]:
        try:
            task = self.codec.decode(record.value, Task)
        except Undecodable:
            return ()
        if kind_of(task.work).failure is None:
            return ()
        return (self.writer.outgoing(self._record(task, failure(task, reason))),)

    @override
    async def report_waiting(self, records: Sequence[Record]) -> None:
        await self._queue_reports.report(records)

    @override
    async def handle(self, record: Record) -> Sequence[Outgoing]:
        task = self.codec.decode(record.value, Task)
        self.tracing.describe(task)
        try:
            with self._queue_reports.running(record, task), watching_cache(self.cache) as check_cache:
                current_relocation().check_cache = check_cache
                return await self._handle_or_relocate(record, task)
        except GateQueueFull, Relocated:  # neither is a delay, which would cost the round at its deadline
            raise
        except Paused as pause:
            await self._pauses.report(task, pause)
            raise
        except OUTAGE_ERRORS as away:
            await self._report_delay(task, self.redact(str(away)))
            raise

    async def _handle_or_relocate(self, record: Record, task: Task) -> Sequence[Outgoing]:
        """Handle a task. Before an error delays it or makes it a dead letter, another worker may try."""
        try:
            if await self._is_forgotten(record, task):
                return ()
            if kind_of(task.work).is_shared:
                await self.executor.execute(task)
                note_success(WHOLE_TASK)
                return ()
            return await self._handle(record, task)
        except Exception as error:
            if _settle_owner(task, error) is FailureOwner.SERVICE and not isinstance(error, Unavailable):
                raise Unavailable(task.role, str(error), "It is retried") from error
            raise

    async def _is_forgotten(self, record: Record, task: Task) -> bool:
        return is_before(record, await self.workspaces.forgotten_at(task.workspace))

    async def _handle(self, record: Record, task: Task) -> Sequence[Outgoing]:
        if not await is_awaited(self.workspaces, task):
            return ()
        stored = await self._load_stored(task)
        if stored is None and not task.is_last_call:
            self._pauses.check_start(task)
            await self._wait_for_previous(record.key)
            if await self._wait_for_room(record, task) and await self._wait_for_ref(record, task):
                with self._ref_watch.watching(task):
                    stored = await self._execute(task)
        if stored is None:
            return ()
        await self.workspaces.cache_contents(stored)
        kind = kind_of(task.work)
        if kind.continues_round:
            # The next merge of this file is made on top of this one, or it would be overtaken.
            await self.writer.append(stored)
            await self._wait_until_decided(task, task.deadline_seconds)
            return ()
        await self.writer.list_base(stored)
        if not kind.follows_close:  # a closed job's rounds are forgotten, so nobody can wait for one
            self._last[record.key] = record
        return (self.writer.outgoing(stored),)

    async def _wait_for_room(self, record: Record, task: Task) -> bool:
        """Hold back a new task while its job fills the gate's queue. Return whether it is still awaited.

        The job can't do this: it dispatches its tasks long before an agent is free for them.

        Raises:
            GateQueueFull: another job waits for the slot.
        """
        if not (task.terms.is_gated and task.round == 1 and kind_of(task.work).is_authored):
            return True
        clock = asyncio.get_running_loop().time
        gives_way_at = clock() + HOLD_SECONDS

        async def look() -> bool | None:
            if not await is_awaited(self.workspaces, task):
                return False
            view = await self.workspaces.view(task.workspace)
            queue = view.gate.queue if view else ()
            own_entries = [entry for entry in queue if entry.job_id == task.job_id]
            if len(own_entries) < MAX_QUEUED:
                return True
            if clock() >= gives_way_at and self._queue_reports.is_slot_wanted:
                raise GateQueueFull
            return None

        with self._queue_reports.holding_back(record):
            has_room = await wait_for(look, task.deadline_seconds / 2)
            has_timed_out = has_room is None  # the task then starts despite the queue
            return has_timed_out or bool(has_room)

    async def _wait_for_ref(self, record: Record, task: Task) -> bool:
        """Hold back a task while a commit of the user is taken in. Return whether it is still awaited."""
        if not task.watches_ref:
            return True
        with self._queue_reports.holding_back(record):
            await self._ref_watch.catch_up(task)
        return await is_awaited(self.workspaces, task)

    async def _report_delay(self, task: Task, reason: str) -> None:
        """Report to the task's job why it has to wait, once for each cause. Its user sees no worker's log."""
        delay = task.task_id, task.round, task.merge_number, cause_of(reason)
        tries = self._delays.get(delay, 0)
        if not task.job_id or tries >= DELAYED_TRIES:
            return
        if tries + 1 == DELAYED_TRIES:
            try:
                await self.writer.report_delay(task, reason[:MAX_CHARS])
            except OUTAGE_ERRORS:  # the job's log is unavailable too: the next try reports it
                return
        self._delays[delay] = tries + 1

    # Tasks of one file ------------------------------------------------------------------------------

    async def _wait_for_previous(self, key: str) -> None:
        """Wait until the task before this one in its lane is decided, so that its change is seen."""
        record = self._last.pop(key, None)
        if record is None:
            return
        before = self.codec.decode(record.value, Task)
        if not await self._is_forgotten(record, before):
            await self._wait_until_decided(before, VISIBLE_SECONDS)

    async def _wait_until_decided(self, task: Task, seconds: float) -> None:
        """Wait until a task's proposal was answered or queued, or is being merged by another try."""

        async def look() -> bool | None:
            if task.terms.is_gated:
                known = await self.workspaces.round(task.workspace, task.task_id)
                if known.queued != NOT_QUEUED:
                    return True
            if await is_awaited(self.workspaces, task):
                return None
            return True

        await self.writer.wait_for_round(task.workspace, task.task_id, look, seconds)

    # Results ----------------------------------------------------------------------------------------

    async def _load_stored(self, task: Task) -> ProposalRecord | None:
        """Return the result of an earlier delivery."""
        kind = kind_of(task.work)
        if not kind.is_stored:
            return None
        for record in await self.records.results(task.workspace, task.task_id, task.round):
            if merge_of(record.payload) == task.merge or kind.extends_held:
                return record
        return None

    async def _execute(self, task: Task) -> ProposalRecord | None:
        """Do the work, and store its result.

        Raises:
            Unavailable: it can't be done now.
        """
        clock = asyncio.get_running_loop().time
        ends = clock() + task.time_limit
        try:
            payload = await run_while(
                lambda: is_awaited(self.workspaces, task),
                self.executor.execute(task),
                task.time_limit,
                is_paused=partial(self._pauses.is_paused, task),
            )
        except AgentError as error:
            _settle_owner(task, error)
            if kind_of(task.work).continues_round and error.retryable and clock() < ends:
                # A strategy is given up for what is in the conflict, not for an outage of its merger.
                raise Unavailable(task.role, error.reason, "It is retried") from error
            payload = self._failure_by(task, error)
        except BadInput as invalid:
            _settle_owner(task, invalid)
            payload = failure(task, str(invalid), refusal=Refusal.of(invalid))
        except Unavailable as unavailable:
            if _settle_owner(task, unavailable) is FailureOwner.SERVICE:
                raise
            payload = failure(task, str(unavailable), is_retryable=True)
        except OSError as error:
            self._pauses.check_failure(task, error)
            if error.errno not in _EXHAUSTED:
                raise
            raise Exhausted(error.strerror or type(error).__name__) from error
        if payload is None:
            return None
        return await self._finish(task, payload)

    async def _finish(self, task: Task, payload: ProposalPayload) -> ProposalRecord:
        """Return the record of a task's outcome, and store it if the work was costly."""
        payload = await self._within_limits(task, payload)
        if isinstance(payload, Void | Unmerged):
            current_relocation().check_cache()
            self._pauses.check_failure(task)
            self.tracing.fail(type(payload).__name__)
            payload = msgspec.structs.replace(payload, reason=with_workers(payload.reason))
        else:
            note_success(WHOLE_TASK)
        record = self._record(task, payload)
        try:
            self.writer.outgoing(record)
        except Unencodable as error:
            # A proposal that is too large will be so again. Other failures may be a model's slip.
            is_retryable = not isinstance(error, TooLarge)
            record = self._record(task, failure(task, str(error), is_retryable))
        if kind_of(task.work).is_stored:
            await run_to_end(self._store(record), WRITE_SECONDS)
        return record

    async def _within_limits(self, task: Task, payload: ProposalPayload) -> ProposalPayload:
        """Return the payload. Edits over a limit are kept as a draft, and sent back to their agent."""
        if not (kind_of(task.work).is_authored and isinstance(payload, Proposed)):
            return payload
        excess = excess_of(payload)
        if not excess:
            return payload
        draft = StoredResult(proposal=self._record(task, payload), is_draft=True)
        storing = f"storing the draft of task {task.task_id}"
        await retry_while_unavailable(partial(self.writer.store_draft, draft), STORE_SECONDS, storing)
        reason = f"its edits are too large: {excess}. Leave out generated files. {patch_hint(task.task_id)}"
        return failure(task, reason, is_retryable=True)

    def _failure_by(self, task: Task, error: AgentError) -> ProposalPayload:
        is_over_budget = isinstance(error, OverBudget)
        payload = failure(task, error.reason, error.retryable, is_over_budget, usage=error.usage)
        if isinstance(payload, Void):
            payload = msgspec.structs.replace(payload, failed_turns=error.failed_turns)
        clean = partial(clean_text, redact=self.redact)
        if isinstance(error, FilesNotMerged) and isinstance(payload, Unmerged):
            paths = tuple(map(clean, error.paths[:MAX_UNMERGED_PATHS]))
            return msgspec.structs.replace(
                payload, paths=paths, to_confirm=isinstance(error, MergeNotConfirmed)
            )
        if isinstance(error, OverBudget) and isinstance(payload, Void):
            return msgspec.structs.replace(payload, ceiling=error.ceiling, group_usd=error.group_usd)
        if isinstance(error, CheckStillFails) and isinstance(payload, Void):
            tests = FailedTests.of(error.failed_tests, clean)
            return msgspec.structs.replace(payload, check_cause=clean(error.cause), failed_tests=tests)
        return payload

    def _record(self, task: Task, payload: ProposalPayload) -> ProposalRecord:
        return self.writer.record(task, redact_payload(payload, self.redact))

    async def _store(self, record: ProposalRecord) -> None:
        """Store a result, however long the broker is unavailable: redoing the task would cost more."""
        storing = f"storing the result of task {record.task_id}"
        try:
            await retry_while_unavailable(partial(self.writer.store, record), STORE_SECONDS, storing)
        except Refused as refused:  # work that can't be stored may still land
            logger.warning("the result of task %s is not stored: %s", record.task_id, refused)


def _settle_owner(task: Task, error: Exception) -> FailureOwner:
    """Return whether a failure is the work's or a service's.

    Raises:
        Relocated, CacheEmptied: it may be this worker's.
    """
    owners = owners_of(error, kind_of(task.work))
    if owners.first is FailureOwner.WORKER:
        suspect_worker(WHOLE_TASK, str(error))
    elif owners.first is FailureOwner.WORK:
        current_relocation().check_cache()
    return owners.last


async def is_awaited(workspaces: WorkspaceFiles, task: Task) -> bool:
    """Return whether a task still needs to be done: its round, or its attempt at a merge, has no outcome yet.

    It does not if its job has ended, except for the kinds of work that follow a job's end.
    """
    known = await workspaces.round(task.workspace, task.task_id)
    if known.number > task.round or (known.number == task.round and known.answer is not None):
        return False
    if task.merge is not None and known.conflict is not None:
        return known.conflict.merge.number <= task.merge.number
    return kind_of(task.work).follows_close or not await workspaces.has_ended(task.workspace, task.job_id)


def merge_of(payload: ProposalPayload) -> MergeTry | None:
    if isinstance(payload, Proposed | Unmerged):
        return payload.merge
    return None


def failure(
    task: Task,
    reason: str,
    is_retryable: bool = False,
    is_over_budget: bool = False,
    refusal: Refusal | None = None,
    usage: Usage | None = None,
) -> ProposalPayload:
    if kind_of(task.work).failure is Unmerged:
        assert task.merge is not None, "only a merge has a try that can fail"
        return Unmerged(merge=task.merge, reason=reason)
    return Void(
        reason=reason, is_retryable=is_retryable, is_over_budget=is_over_budget, refusal=refusal, usage=usage
    )
