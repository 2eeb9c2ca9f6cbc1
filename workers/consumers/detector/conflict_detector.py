"""Reads `proposals`, writes `events`, `jobs` and merge tasks: the conflict detector.

The fold of the workspace decides what becomes of a record. This writes what follows: an event for each file,
the answer that the job waits for, and the merge of a proposal that edits files which have changed since.
It never waits for a merge, a model or a person: those answer on `proposals`.
"""

import logging
from collections.abc import Iterator, Mapping, Sequence
from typing import override

from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.errors import BadInput, TooLarge, Unencodable
from codeconvoy.schemas.events import Event
from codeconvoy.schemas.job_facts import JobFact
from codeconvoy.schemas.proposals import ProposalRecord, Proposed
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.topics import Topics, file_key
from codeconvoy.schemas.workspace.claims import find_blocker
from codeconvoy.schemas.workspace.landing import fold
from codeconvoy.schemas.workspace.state import Workspace
from codeconvoy.workers.consumers.detector.answers import (
    DETECTOR,
    answer_claims,
    fact_of,
    merge_task_of,
    shortened,
)
from codeconvoy.workers.consumers.detector.describe import describe_record
from codeconvoy.workers.consumers.detector.events import events_of
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Record
from codeconvoy.workers.runtime.bus.records import ReadAhead, outgoing_task
from codeconvoy.workers.runtime.engine.fold_consumer import Wanted
from codeconvoy.workers.runtime.projection import workspace_layout as workspace_fields
from codeconvoy.workers.runtime.store.reads import ReadFields

logger = logging.getLogger(__name__)


class Detector(workspace_fields.WorkspaceFold[Workspace]):
    name = DETECTOR

    def __init__(self, codec: Codec, topics: Topics) -> None:
        self._codec = codec
        self._topics = topics
        self._proposals = ReadAhead(codec, ProposalRecord)
        self.topic = topics.proposals
        self.partitions = topics.partitions

    @override
    def empty(self, key: str) -> Workspace:
        return Workspace(name=key)

    @override
    async def load(
        self, wanted: Mapping[str, Wanted[Workspace]], read: ReadFields
    ) -> Mapping[str, Workspace]:
        return await workspace_fields.load_for(self._proposals, wanted, read)

    @override
    def dump(self, key: str, before: Workspace | None, after: Workspace) -> Mapping[str, bytes | None]:
        return workspace_fields.dump(before, after)

    @override
    def weigh(self, state: Workspace) -> int:
        return workspace_fields.weight_of(state)

    @override
    def wait(self, state: Workspace) -> int | None:
        """Return None: the orchestrator watches all deadlines."""
        return None

    @override
    def due(self, key: str, state: Workspace, now: int) -> Sequence[Outgoing]:
        return ()

    @override
    def step(self, state: Workspace, record: Record, now: int) -> tuple[Workspace, Sequence[Outgoing]]:
        proposal = self._proposals.take(record)
        after, verdict = fold(state, proposal, record.offset)
        outputs = list(self._events(events_of(proposal, verdict, state, record.offset)))
        if (fact := fact_of(proposal, verdict, record.offset)) is not None:
            outputs += self._fact(fact)
        for fact in answer_claims(proposal, verdict, after.changes, record.offset):
            outputs += self._fact(fact)
        if (task := merge_task_of(proposal, verdict)) is not None:
            outputs += self._task(task)
        return after, outputs

    @override
    def explain(self, state: Workspace, record: Record) -> Iterator[str]:
        proposal = self._proposals.take(record)
        payload = proposal.payload
        after, verdict = fold(state, proposal, record.offset)
        author = f" task={proposal.task_id} round={proposal.round}" if proposal.task_id else ""
        outcome = ""
        if verdict.is_repeat:
            outcome = "; ignored, since the record is late or repeated"
        elif answer := verdict.answer:
            outcome = (
                f"; landed as change {answer.change}" if verdict.changed else f"; outcome: {answer.kind}"
            )
            if answer.reason and isinstance(payload, Proposed) and not (answer.tried or payload.weakened):
                outcome += f" ({answer.reason})"  # the fold's own words, which quote no worker
        elif verdict.queued:
            outcome = "; queued for the gate"
        elif conflict := verdict.conflict:
            outcome = f"; the strategy {conflict.merge.strategy} will try to merge {list(conflict.files)}"
            if isinstance(payload, Proposed):  # for other records, the state may lack these files
                latest = sorted({state.file(path).change for path in conflict.files})
                if rivals := [change for change in latest if change > payload.snapshot]:
                    outcome += f" with the changes {rivals}"
        elif blocker := find_blocker(after.claims, proposal.task_id):
            outcome = f"; waits for the claim of task {blocker[0].task_id}"
        if sentence := describe_record(payload):
            yield f"workspace={state.name}{author}: {sentence}{outcome}"
        for claim in verdict.claims:
            if claim.is_granted and claim not in state.claims:
                holder = f"workspace={state.name} task={claim.task_id} round={claim.round}"
                yield f"{holder}: now holds the claim on {list(claim.paths)}"

    # A record may hold names so long that its outputs don't fit into a record. Every replica drops those
    # alike. An answer is shortened instead, because it would be requested again.

    def _events(self, events: Iterator[Event]) -> Iterator[Outgoing]:
        for event in events:
            key = file_key(event.workspace, event.file_path)
            try:
                yield Outgoing(self._topics.events, key, self._codec.encode(event))
            except Unencodable as error:
                logger.error("dropped event %s for %.200a: %s", event.event_type, key, error)

    def _fact(self, fact: JobFact) -> list[Outgoing]:
        try:
            value = self._codec.encode(fact)
        except TooLarge as error:
            logger.error("shortened %s for job %s: %s", type(fact.payload).__name__, fact.job_id, error)
            value = self._codec.encode(shortened(fact))
        return [Outgoing(self._topics.jobs, fact.job_id, value)]

    def _task(self, task: Task) -> list[Outgoing]:
        try:
            return [outgoing_task(self._codec, self._topics, task)]
        except (Unencodable, BadInput) as error:
            logger.error("dropped merge task %s: %s", task.task_id, error)
            return []
