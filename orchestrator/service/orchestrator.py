"""The orchestrator: reads the `jobs` topic, and drives every job from its submission to its end.

The pure fold in `schemas.job` decides what happens next. This module turns its commands into Kafka records:
tasks, proposals, further facts, and answers to submitters.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import override

import msgspec

from codeconvoy.orchestrator.job_file.loading import roles_called
from codeconvoy.orchestrator.service.spread import partition_for, read_ordinals
from codeconvoy.orchestrator.service.submissions import submitted_job, with_queue_time
from codeconvoy.orchestrator.service.updates import updates_between
from codeconvoy.orchestrator.views.titles import goal_title, short_goal
from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import Refusal
from codeconvoy.schemas.budget import Ceilings
from codeconvoy.schemas.default_budget import default_budget_notes
from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.errors import BadInput, Unencodable
from codeconvoy.schemas.job import fold as job_fold
from codeconvoy.schemas.job.scheduling.parallel import starts_agent
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job.step import AnswerSubmission, Command, Dispatch, Propose, Say, StartFollowUp
from codeconvoy.schemas.job.timing.waits import next_look, timed_facts
from codeconvoy.schemas.job_facts import (
    CommandSubmitted,
    FactPayload,
    Heartbeat,
    JobFact,
    JobSubmitted,
    Submission,
)
from codeconvoy.schemas.job_spec import MAX_PRIORITY, JobSpec
from codeconvoy.schemas.proposals import FilesClaimed, ProposalRecord, Void
from codeconvoy.schemas.submissions import answer_to
from codeconvoy.schemas.text.excerpts import MAX_REASON_CHARS
from codeconvoy.schemas.topics import Topics, is_group_key
from codeconvoy.workers.roles.pools import NO_POOLS, PoolMap
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Record
from codeconvoy.workers.runtime.bus.record_limits import key_text
from codeconvoy.workers.runtime.bus.records import FactRecords, decoded, outgoing_task
from codeconvoy.workers.runtime.bus.tracing import TRACEPARENT, Headers, carried, context_in, trace_of
from codeconvoy.workers.runtime.engine.fold_consumer import Wanted, not_loaded
from codeconvoy.workers.runtime.projection import job_layout
from codeconvoy.workers.runtime.projection.job_consumer import JobConsumer
from codeconvoy.workers.runtime.store.reads import ReadFields

NAME = "orchestrator"


class Orchestrator(JobConsumer[JobState]):
    name = NAME

    def __init__(
        self,
        codec: Codec,
        topics: Topics,
        *,
        ceilings: Ceilings | None = None,
        max_priority: int = MAX_PRIORITY,
        pools: PoolMap = NO_POOLS,
        free_roles: tuple[str, ...] = (),
    ) -> None:
        super().__init__(codec, topics)
        self._ceilings = ceilings or Ceilings()
        self._max_priority = max_priority
        self._pools = pools
        self._free_roles = free_roles

    @override
    def empty(self, key: str) -> JobState:
        return JobState(job_id=key)

    @override
    async def load(self, wanted: Mapping[str, Wanted[JobState]], read: ReadFields) -> Mapping[str, JobState]:
        return await job_layout.load_all(not_loaded(wanted), read)

    @override
    def dump(self, key: str, before: JobState | None, after: JobState) -> Mapping[str, bytes | None]:
        return {} if is_group_key(key) else job_layout.dump(before, after)

    @override
    def weigh(self, state: JobState) -> int:
        return job_layout.weight_of(state)

    @override
    def wait(self, state: JobState) -> int | None:
        return next_look(state)

    @override
    def due(self, key: str, state: JobState, now: int) -> Sequence[Outgoing]:
        return carried(self._facts(state, timed_facts(state, now), now), _own_context(state))

    @override
    def step(self, state: JobState, record: Record, now: int) -> tuple[JobState, Sequence[Outgoing]]:
        if is_group_key(record.key):
            return state, ()
        fact = decoded(self._codec, record, JobFact)
        begins = isinstance(fact.payload, JobSubmitted) and state.spec is None and not state.ended
        if begins:
            state = msgspec.structs.replace(state, turns=read_ordinals(record.headers))
        after, commands = job_fold.fold(state, fact)
        if begins and (submitted := context_in(record.headers)):
            after = msgspec.structs.replace(after, trace=submitted[TRACEPARENT].decode())
        outputs = self._carry_out(after, fact, commands, now) + self._updates(state, after)
        return after, carried(outputs, _cause(after, record))

    def _updates(self, before: JobState, after: JobState) -> list[Outgoing]:
        key = key_text(after.submissions.first.key) or after.job_id
        return [
            Outgoing(self._topics.submission_updates, key, msgspec.json.encode(update))
            for update in updates_between(before, after)
        ]

    def _carry_out(
        self, job: JobState, fact: JobFact, commands: Iterable[Command], now: int
    ) -> list[Outgoing]:
        outputs = []
        for command in commands:
            match command:
                case Dispatch():
                    outputs.append(self._dispatched(job, command, now))
                case Propose():
                    outputs.append(self._proposed(job, command, now))
                case Say(payload=payload):
                    outputs += self._facts(job, [payload], now)
                case AnswerSubmission(submission=submission, refusal=refusal):
                    is_command = isinstance(fact.payload, CommandSubmitted)
                    spec = None if is_command else job.spec
                    outputs.append(
                        self._answer(submission, refusal or job.job_id, spec, job.pool, job.is_queued)
                    )
                case StartFollowUp():
                    assert isinstance(fact.payload, JobSubmitted | CommandSubmitted), "only these start jobs"
                    outputs.append(self._follow_up(command, fact.payload.queued_at, now))
        return outputs

    def _answer(
        self,
        submission: Submission,
        outcome: str | Refusal,
        spec: JobSpec | None = None,
        pool: str = "",
        is_queued: bool = False,
    ) -> Outgoing:
        roles = roles_called(spec) if spec else ()
        warnings = (
            (*self._ceilings.warnings_for(spec.budget), *default_budget_notes(spec.budget)) if spec else ()
        )
        answer = answer_to(submission, outcome, roles, warnings, pool, is_queued)
        return Outgoing(self._topics.submission_answers, key_text(submission.key), answer)

    def _follow_up(self, command: StartFollowUp, queued_at: int, now: int) -> Outgoing:
        job_id = command.job_id or ids.job_id(command.spec.retry.follow_up.encode(), 0, 0)
        pool = self._pools.pool_of(command.spec.repository)
        submitted = submitted_job(job_id, command.spec, command.submission, now, pool, self._free_roles)
        fact = with_queue_time(submitted, queued_at)
        try:
            return Outgoing(self._topics.jobs, job_id, self._codec.encode(fact))
        except Unencodable as error:
            reason = f"its follow-up does not fit into a record: {error}"
            return self._answer(command.submission, Refusal(field="text", reason=reason, remedy="Shorten it"))

    def _dispatched(self, job: JobState, command: Dispatch, now: int) -> Outgoing:
        """Return the record that queues a task, or that gives it up if it is too large for a record."""
        terms = msgspec.structs.replace(command.task.terms, has_ceilings=self._ceilings.has_any)
        state = job.tasks.get(command.task.task_id)
        wanted = state.priority if state and starts_agent(command.task) else command.task.priority
        priority = min(wanted, self._max_priority)
        task = msgspec.structs.replace(command.task, terms=terms, priority=priority)
        partition = partition_for(job, task, self._topics.partitions)
        ordinal = state.turn if state and partition is not None else 0
        try:
            return outgoing_task(
                self._codec, self._topics, task, partition, pool=self._pool_of(job), ordinal=ordinal
            )
        except (Unencodable, BadInput) as error:
            void = Void(reason=f"the task can't be put on its queue: {error}"[:MAX_REASON_CHARS])
            return self._proposed(job, Propose(task.task_id, task.round, void), now)

    def _pool_of(self, job: JobState) -> str:
        """Return the pool of a job's next task. Its pull request may outlive the workers that it had."""
        if job.ended and job.spec is not None:
            return self._pools.pool_of(job.spec.repository)
        return job.pool

    def _proposed(self, job: JobState, command: Propose, now: int) -> Outgoing:
        assert job.spec is not None, "a job without a spec has no tasks"
        payload = command.payload
        if isinstance(payload, FilesClaimed):  # no fold parses a title
            state = job.tasks[command.task_id]
            payload = msgspec.structs.replace(payload, title=short_goal(state.name or goal_title(state.task)))
        record = ProposalRecord(
            workspace=job.spec.workspace,
            job_id=job.job_id,
            task_id=command.task_id,
            round=command.round,
            source=NAME,
            timestamp=now,
            payload=payload,
        )
        return Outgoing(self._topics.proposals, record.workspace, self._codec.encode(record))

    def _facts(self, job: JobState, payloads: Iterable[FactPayload], now: int) -> list[Outgoing]:
        """Return facts for a job's own log. Their ids are derived from the position in that log."""
        facts = FactRecords(self._codec.encode, self._topics.jobs, NAME)
        return [
            facts.outgoing(job.job_id, _fact_id(job, payload, number), payload, now)
            for number, payload in enumerate(payloads)
        ]


def _fact_id(job: JobState, payload: FactPayload, number: int) -> str:
    # Heartbeats are not counted as facts.
    position = job.pauses.seen_at if isinstance(payload, Heartbeat) else job.facts
    return ids.derived("fact", job.job_id, type(payload).__name__, position, number)


def _own_context(job: JobState) -> Headers:
    """Return the trace context of a job's submission; empty if it had none."""
    if job.trace:
        return {TRACEPARENT: job.trace.encode()}
    return {}


def _cause(job: JobState, record: Record) -> Headers:
    """Return the trace context of a record's outputs: the record's own, if it is in the job's trace.

    Another job's work, a person or a client of another kind may have moved this job, too: what it does then
    still belongs to its own trace.
    """
    if not job.trace:
        return context_in(record.headers)
    own = _own_context(job)
    context = context_in(record.headers)
    if trace_of(context) == trace_of(own):
        return context
    return own
