"""Writes proposals and results, and waits for the answers."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass, field

from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import Answer
from codeconvoy.schemas.errors import TooLarge
from codeconvoy.schemas.job_facts import (
    CacheExpired,
    CheckRunning,
    FactPayload,
    JobFact,
    ModelCalled,
    NoteShared,
    RefMoved,
    RetestEnded,
    TaskDelayed,
    TasksWaiting,
    TurnBegun,
    WorkPaused,
)
from codeconvoy.schemas.parts.attachments import NO_WORKSPACE, Upload
from codeconvoy.schemas.parts.paid_turns import TurnCause
from codeconvoy.schemas.parts.pull_records import Retest
from codeconvoy.schemas.proposals import ProposalPayload, ProposalRecord, Proposed, StoredResult, Void
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Producer
from codeconvoy.workers.runtime.bus.records import FactRecords
from codeconvoy.workers.runtime.bus.tracing import OFF, Tracing
from codeconvoy.workers.runtime.projection.change_feed import ChangeWaiters
from codeconvoy.workers.runtime.projection.draft_parts import split_draft
from codeconvoy.workers.runtime.projection.protocol import Workspaces
from codeconvoy.workers.runtime.projection.workspace_layout import round_field
from codeconvoy.workers.waiting.backoff import poll

_PAUSES = (0.1, 1.0)


@dataclass(frozen=True, slots=True)
class ProposalWriter:
    """Writes to the log of proposals in the name of one process."""

    workspaces: Workspaces
    producer: Producer
    encode: Callable[[ProposalRecord | StoredResult | JobFact], bytes]
    topic: str
    """The log of proposals."""
    results: str
    """The log of results."""
    jobs: str
    """The log of jobs."""
    source: str
    """The process: its role and instance."""
    now: Callable[[], int]
    """Returns the current time, in milliseconds since the epoch."""
    tracing: Tracing = OFF
    waiters: ChangeWaiters = field(default_factory=ChangeWaiters)
    """Notified when an answer may be there."""

    def record(self, task: Task, payload: ProposalPayload) -> ProposalRecord:
        return self.of_round(task.workspace, task.job_id, task.task_id, task.round, payload)

    def further(self, task: Task, task_id: str, payload: ProposalPayload) -> ProposalRecord:
        """Return an extra record for the workspace and job of `task`, as round 1 of another `task_id`."""
        return self.of_round(task.workspace, task.job_id, task_id, 1, payload)

    def ownerless(self, workspace: str, task_id: str, payload: ProposalPayload) -> ProposalRecord:
        """Return a record for the log of proposals without a job id, so that no job's end affects it."""
        return self.of_round(workspace, "", task_id, 1, payload)

    def of_round(
        self, workspace: str, job_id: str, task_id: str, round_: int, payload: ProposalPayload
    ) -> ProposalRecord:
        return ProposalRecord(
            workspace=workspace,
            job_id=job_id,
            task_id=task_id,
            round=round_,
            source=self.source,
            timestamp=self.now(),
            payload=payload,
        )

    def outgoing(self, record: ProposalRecord) -> Outgoing:
        return Outgoing(self.topic, record.workspace, self.encode(record))

    async def list_base(self, record: ProposalRecord) -> None:
        """Before a proposal, write `BaseListed` records for its paths that the workspace has not listed yet.

        The fold refuses edits of a path whose entry in the base commit it lacks: see `base_tree`.
        """
        proposed = record.payload
        if not isinstance(proposed, Proposed) or not (proposed.edits or proposed.carried):
            return
        paths = [edit.path for edit in proposed.edits] + [file.path for file in proposed.carried]
        for listed in await self.workspaces.unlisted(record.workspace, paths):
            await self._write(self.outgoing(self.ownerless(record.workspace, "", listed)))

    async def append(self, record: ProposalRecord) -> None:
        """Write a record. When this returns it is on the log."""
        await self.list_base(record)
        await self._write(self.outgoing(record))

    async def append_all(self, records: Sequence[ProposalRecord]) -> None:
        """Write records in their order. If this fails, some of them may be on the log."""
        for record in records:
            await self.list_base(record)
        await self.producer.write(self.tracing.stamped([self.outgoing(record) for record in records]))

    async def store(self, record: ProposalRecord) -> None:
        stored = StoredResult(proposal=record)
        await self._write(Outgoing(self.results, record.task_id, self.encode(stored)))

    async def store_draft(self, draft: StoredResult) -> None:
        """Write a draft to the log of results, in several records if it is too large for one."""
        try:
            await self.store_parts([draft])
        except TooLarge:
            await self.store_parts(split_draft(draft))

    async def store_attachment(self, file: Upload) -> None:
        header = self.of_round(NO_WORKSPACE, "", file.key, 1, Void(reason="an attachment"))
        await self.store_parts(
            split_draft(StoredResult(proposal=header, is_draft=True, attached=file.content))
        )

    async def store_parts(self, parts: Iterable[StoredResult]) -> None:
        for part in parts:
            await self._write(Outgoing(self.results, part.proposal.task_id, self.encode(part)))

    async def report_delay(self, task: Task, reason: str) -> None:
        merge = task.merge_number
        delayed = TaskDelayed(
            task_id=task.task_id, round=task.round, merge=merge, agent_id=self.source, reason=reason
        )
        fact_id = ids.derived("delay", task.task_id, task.round, merge, ids.sha256(reason.encode()))
        await self._report(task, fact_id, delayed)

    async def report_prepare(self, task: Task, reason: str, *, is_gate: bool = False) -> None:
        """Write a `TaskDelayed` record to the log of the task's job, to report that `prepare` is running.

        Each run gets a record id of its own, so the job counts all of them.
        """
        run = TaskDelayed(
            task_id=task.task_id,
            round=task.round,
            agent_id=self.source,
            reason=reason,
            is_preparing=True,
            started_at=self.now(),
            is_gate=is_gate,
        )
        fact_id = ids.derived(
            "prepare", task.task_id, task.round, run.started_at, ids.sha256(reason.encode())
        )
        await self._report(task, fact_id, run)

    async def report_turn(self, task: Task, cause: TurnCause | None) -> None:
        """Write to the log of a task's job that its agent begins a turn."""
        turn_id = ids.derived("turn", task.task_id, task.round, self.source, self.now())
        begun = TurnBegun(task_id=task.task_id, round=task.round, turn_id=turn_id, cause=cause)
        await self._report(task, turn_id, begun)

    async def report_expired_cache(self, task: Task, nano_usd: int, is_of_earlier_turn: bool) -> None:
        """Write to the job's log how much more a model call has cost because the prompt cache expired."""
        expiry_id = ids.derived("expired cache", task.task_id, self.source, self.now())
        expired = CacheExpired(
            task_id=task.task_id,
            expiry_id=expiry_id,
            nano_usd=nano_usd,
            is_of_earlier_turn=is_of_earlier_turn,
        )
        await self._report(task, expiry_id, expired)

    async def report_model(self, task: Task, model: str, effort: str) -> None:
        """Write to the log of a task's job which model its agent really calls."""
        called = ModelCalled(task_id=task.task_id, chosen=task.choice, model=model, effort=effort)
        await self._report(task, ids.derived("model", task.task_id, self.source, self.now()), called)

    async def report_note(self, task: Task, text: str) -> None:
        """Write an agent's note for the other steps to the log of its task's job."""
        fact_id = ids.derived("note", task.task_id, ids.sha256(text.encode()))
        await self._report(task, fact_id, NoteShared(task_id=task.task_id, text=text))

    async def report_pause(self, task: Task, pause: WorkPaused) -> None:
        """Write a `WorkPaused` record to the log of the task's job, which suspends the job's deadlines."""
        await self._report(task, ids.derived("pause", task.task_id, self.source, self.now()), pause)

    async def report_checking(self, task: Task) -> None:
        await self._report(task, ids.derived("check", task.task_id, self.source, self.now()), CheckRunning())

    async def report_commit(self, task: Task, commit: str) -> None:
        """Write to the log of a task's job that its ref has a new commit."""
        await self._report(task, ids.derived("ref moved", task.task_id, commit), RefMoved(commit=commit))

    async def report_retest(self, task: Task, ended: Retest) -> None:
        await self._report(task, ids.derived("retested", task.task_id, task.round), RetestEnded(retest=ended))

    async def report_waiting(self, waits: Sequence[tuple[Task, int]]) -> None:
        """Write to the log of each task's job that its tasks wait for a slot, with `waited_ms`."""
        facts = []
        for task, waited_ms in waits:
            fact_id = ids.derived("waiting", task.job_id, self.source, self.now())
            facts.append(self._fact(task, fact_id, TasksWaiting(role=task.role, waited_ms=waited_ms)))
        await self.producer.write(facts)

    async def _report(self, task: Task, fact_id: str, payload: FactPayload) -> None:
        if task.job_id:  # the check of an undo or a rescued draft belongs to no job
            await self._write(self._fact(task, fact_id, payload))

    def _fact(self, task: Task, fact_id: str, payload: FactPayload) -> Outgoing:
        facts = FactRecords(self.encode, self.jobs, self.source)
        return facts.outgoing(task.job_id, fact_id, payload, self.now())

    async def _write(self, output: Outgoing) -> None:
        await self.producer.write(self.tracing.stamped([output]))

    async def answer(self, record: ProposalRecord, seconds: float) -> Answer | None:
        """Write a record to the log of proposals, and wait for its round's outcome, such as "landed".

        Return None if there is none within `seconds`, as while the proposal is being merged.
        """
        await self.append(record)

        async def look() -> Answer | None:
            known = await self.workspaces.round(record.workspace, record.task_id)
            if known.number >= record.round:
                return known.answer
            return None

        return await self.wait_for_round(record.workspace, record.task_id, look, seconds)

    async def wait_for_round[T](
        self, workspace: str, task_id: str, look: Callable[[], Awaitable[T | None]], seconds: float
    ) -> T | None:
        """Call `look` until it returns a value, at once if the task's round changes; None after `seconds`."""
        with self.waiters.waiting_for([round_field(workspace, task_id)]) as changed:
            return await wait_for(look, seconds, changed)


async def wait_for[T](
    look: Callable[[], Awaitable[T | None]], seconds: float, changed: asyncio.Event | None = None
) -> T | None:
    """Poll `look`, at once if `changed` is set. Return None if it finds nothing in time."""
    return await poll(look, _PAUSES, seconds, changed)
