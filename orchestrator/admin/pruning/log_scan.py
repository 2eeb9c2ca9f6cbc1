"""Reads all topics of a fleet for `convoy prune`, and notes each record's job or workspace."""

from collections import defaultdict
from contextlib import suppress

import msgspec

from codeconvoy.orchestrator.admin.pruning.holds import listing_subject
from codeconvoy.orchestrator.admin.pruning.plan import (
    PartitionUse,
    PruneHold,
    PruneSubject,
    RecordUse,
    SubjectKind,
    SubjectUse,
)
from codeconvoy.orchestrator.fleet.ceilings import CLOCK_SKEW_MS
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.log_reader import LogReader
from codeconvoy.schemas import ids
from codeconvoy.schemas.dead_letters import RETRIED_TO
from codeconvoy.schemas.errors import Undecodable
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_facts import CallBegun, CallEnded, JobFact
from codeconvoy.schemas.parts.attachments import NO_WORKSPACE
from codeconvoy.schemas.proposals import ProposalRecord, Proposed, StoredResult, WorkspaceOpened
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.text import decoding
from codeconvoy.schemas.topics import is_group_key, partition_of, split_file_key
from codeconvoy.schemas.workspace.base_tree import MAX_LISTING_AGE_MS
from codeconvoy.workers.llm.safeguards.budget_scopes import DAY_MS, day_of
from codeconvoy.workers.runtime.bus.dead_letter import SKIP
from codeconvoy.workers.runtime.bus.forgotten import FORGET, Ends, MarkedKeys, is_before
from codeconvoy.workers.runtime.bus.protocol import Record, TopicPartition
from codeconvoy.workers.runtime.bus.record_limits import key_bytes

COPY_SOURCE = "prune"
"""The source of the copy of a group's record, which replaces the facts before a cut."""


class _NamesJob(msgspec.Struct):
    """The job id in the JSON of a submitted command, of an answer to a submission, or of an update."""

    job_id: str = ""


def is_mark(record: Record) -> bool:
    """Return whether a record on `dead-letters` notes a forget, a skip or a retry, and is no dead letter.

    Such marks must survive when the start of the partition is deleted.
    """
    return not {FORGET, SKIP, RETRIED_TO}.isdisjoint(record.headers)


class LogScan:
    """Reads a fleet's topics, and notes for each record the jobs and workspaces that may still need it."""

    def __init__(self, fleet: Fleet, log: LogReader, before: int) -> None:
        self._fleet = fleet
        self._topics = fleet.topics
        self._log = log
        self._before = before
        self._now = fleet.now()
        self._hidden = MarkedKeys()
        self.subjects = defaultdict[PruneSubject, SubjectUse](SubjectUse)
        self.partitions = defaultdict[TopicPartition, PartitionUse](PartitionUse)
        self.workspaces = defaultdict[str, set[PruneSubject]](set)
        """The opened workspaces of each repository."""
        self.attachments: set[PruneSubject] = set()
        self.results = defaultdict[PruneSubject, set[PruneSubject]](set)
        """The keys on `results` of each workspace. No job names those of the gate's runs."""
        self.changed_jobs: set[str] = set()
        """The jobs of which the last `read_up_to` has found facts."""
        self.group_offsets: dict[str, int] = {}
        """The offset of the first fact about each group, by its key."""

    async def read_up_to(self, ends: Ends) -> None:
        self._hidden = (await self._log.marks()).hidden
        self.changed_jobs = set()
        for topic, offsets in ends.items():
            for number, end in offsets.items():
                at = TopicPartition(topic, number)
                partition = self.partitions[at]
                if partition.end < end:
                    async for record in self._log.records(at, partition.end, end):
                        if (use := await self._use_of(record)) is not None:
                            partition.offsets.setdefault(use, []).append(record.offset)
                    partition.end = end

    async def _use_of(self, record: Record) -> RecordUse | None:
        """Return None for a record that is no reason for a cut, and is appended again if one deletes it."""
        topics = self._topics
        if record.topic == topics.dead_letters and is_mark(record):
            return None
        if record.topic == topics.jobs and is_group_key(record.key):
            return await self._of_group_fact(record)
        if record.topic == topics.jobs:
            return await self._of_fact(record)
        if record.topic == topics.proposals:
            return await self._of_proposal(record)
        if self._hidden.covers(record):
            return RecordUse()
        if record.topic == topics.events:
            return self._about(record, PruneSubject(SubjectKind.WORKSPACE, split_file_key(record.key)[0]))
        if record.topic == topics.results:
            return self._of_result(record)
        if record.topic in (topics.submissions, topics.submission_answers, topics.submission_updates):
            return self._of_job(record, _job_in_json(record))
        return self._of_task_or_letter(record)

    async def _of_group_fact(self, record: Record) -> RecordUse | None:
        self.group_offsets.setdefault(record.key, record.offset)
        fact = await self._log.value(record, JobFact)
        return None if fact and fact.source == COPY_SOURCE else RecordUse()

    async def _of_fact(self, record: Record) -> RecordUse:
        if (fact := await self._log.value(record, JobFact)) is None:
            return self._about(record)
        # Daily ceilings are folded from the log, also for forgotten jobs.
        midnight = day_of(self._now - CLOCK_SKEW_MS) * DAY_MS
        is_of_today = max(record.timestamp, fact.timestamp) >= midnight - CLOCK_SKEW_MS
        hold = (
            PruneHold.TODAYS_SPENDING
            if is_of_today and isinstance(fact.payload, CallBegun | CallEnded)
            else None
        )
        if self._hidden.covers(record):
            return RecordUse(hold=hold)
        self.changed_jobs.add(record.key)
        return RecordUse((self._note(SubjectKind.JOB, record.key),), hold)

    async def _of_proposal(self, record: Record) -> RecordUse:
        if (proposal := await self._log.value(record, ProposalRecord)) is None:
            return self._about(record)
        # A job may pass through another job's workspace, and the audit checks the answers that it got there.
        of_job = self._of_job(record, proposal.job_id).subjects
        if self._hidden.covers(record):
            return RecordUse(of_job)
        payload = proposal.payload
        is_work = isinstance(payload, WorkspaceOpened | Proposed)
        workspace = self._note(SubjectKind.WORKSPACE, record.key, record.timestamp if is_work else 0)
        if isinstance(payload, WorkspaceOpened):
            self._note_opening(record, payload, workspace)
        return RecordUse((workspace, *of_job))

    def _note_opening(self, record: Record, opened: WorkspaceOpened, workspace: PruneSubject) -> None:
        self.workspaces[opened.repository].add(workspace)
        if listing := opened.extends:
            at = TopicPartition(record.topic, partition_of(listing.workspace, self._topics.partitions))
            self.partitions[at].borrowed.setdefault(workspace, min(listing.offsets))
        elif opened.shares_tree and self._now - record.timestamp < MAX_LISTING_AGE_MS + DAY_MS:
            self.partitions[record.at].borrowed.setdefault(listing_subject(opened.repository), record.offset)

    def _of_result(self, record: Record) -> RecordUse:
        subject = self._note(SubjectKind.RESULT, record.key, record.timestamp)
        with suppress(Undecodable):
            header = self._fleet.codec.decode(record.value, StoredResult).proposal
            if header.workspace == NO_WORKSPACE and not header.job_id:
                self.attachments.add(subject)
            elif not is_before(record, self._hidden.ends_of(self._topics.proposals, header.workspace)):
                self.results[PruneSubject(SubjectKind.WORKSPACE, header.workspace)].add(subject)
        return self._about(record, subject)

    def _of_task_or_letter(self, record: Record) -> RecordUse:
        try:
            task = self._fleet.codec.decode(record.value, Task)
        except Undecodable:
            return self._about(record)
        if kind_of(task.work).is_shared or not task.job_id:
            if is_before(record, self._hidden.ends_of(self._topics.proposals, task.workspace)):
                return RecordUse()
            return self._about(record, PruneSubject(SubjectKind.WORKSPACE, task.workspace))
        return self._of_job(record, task.job_id)

    def _of_job(self, record: Record, job_id: str) -> RecordUse:
        if not job_id:
            return self._about(record)
        if is_before(record, self._hidden.ends_of(self._topics.jobs, job_id)):
            return RecordUse()
        return self._about(record, PruneSubject(SubjectKind.JOB, job_id))

    def _about(self, record: Record, *subjects: PruneSubject) -> RecordUse:
        return RecordUse(subjects, is_recent=record.timestamp >= self._before)

    def _note(self, kind: SubjectKind, name: str, active_at: int = 0) -> PruneSubject:
        subject = PruneSubject(kind, name)
        use = self.subjects[subject]
        use.active_at = max(use.active_at, active_at)
        return subject


def _job_in_json(record: Record) -> str:
    with suppress(ValueError, RecursionError, msgspec.DecodeError):  # anybody writes submissions
        if job_id := decoding.from_json(record.value, type=_NamesJob).job_id:
            return job_id
    return ids.job_id(key_bytes(record.key), record.partition, record.offset)
