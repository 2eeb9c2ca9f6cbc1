"""Folds `proposals` again, and compares the result with the fleet's actual state.

    events      every event of a file, with its content
    answers     the outcomes that were reported to each job
    projection  the fields in Redis, byte for byte
    contents    the bytes of every file
    undone      whether a change took back concurrent work without a notice
    commits     those on the workspace's branch, unless people have merged or discarded them
    gates       whether only checked snapshots were green and published
    jobs        whether they have ended with the right status, and no task has started before its needs
    approvals   whether each change under `accept` is what its reviewers approved

Nothing that another process has concluded is believed. In memory are one partition of the projection, the
list of changes, and about 200 bytes for each event.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Any

import msgspec

from codeconvoy.orchestrator.admin.audit.approvals import approval_faults, needs_approval
from codeconvoy.orchestrator.admin.audit.commits import audit_commits
from codeconvoy.orchestrator.admin.audit.gate import AuditedDetector
from codeconvoy.orchestrator.admin.audit.needs import Landings
from codeconvoy.orchestrator.admin.audit.overwritten_work import audit_undone
from codeconvoy.orchestrator.admin.audit.refold import Refold
from codeconvoy.orchestrator.admin.audit.report import Check, Report
from codeconvoy.orchestrator.fleet.log_reader import LogReader
from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.events import Entry, Event
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import (
    ClaimAnswered,
    CloseAnswered,
    JobFact,
    MergeBegun,
    Queued,
    RoundAnswered,
)
from codeconvoy.schemas.proposals import IN_GIT, ProposalRecord, Proposed
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.consumers.detector.answers import DETECTOR
from codeconvoy.workers.consumers.job_projector import JOBS, JobProjector
from codeconvoy.workers.consumers.projector import (
    RESULTS,
    WORKSPACES,
    ResultIndex,
    WorkspaceProjector,
)
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.job_projection.stored_jobs import StoredJobs
from codeconvoy.workers.runtime.bus.dead_letter import SKIP, all_letters, skipped_points
from codeconvoy.workers.runtime.bus.forgotten import FORGET, Ends, is_before
from codeconvoy.workers.runtime.bus.protocol import Bus, Outgoing, Reader, Record, TopicPartition
from codeconvoy.workers.runtime.engine.archive import differing_fields
from codeconvoy.workers.runtime.engine.fold_consumer import FoldConsumer
from codeconvoy.workers.runtime.projection import job_layout as job_states
from codeconvoy.workers.runtime.projection.fields import change_field, change_in
from codeconvoy.workers.runtime.projection.protocol import Change, SeenFile, Workspaces
from codeconvoy.workers.runtime.projection.record_reader import RecordReader
from codeconvoy.workers.runtime.projection.stored_fields import StoredFields
from codeconvoy.workers.runtime.projection.workspace_layout import head_field, head_in
from codeconvoy.workers.runtime.store.partition_state import OFFSET, MemoryStore, StateStore
from codeconvoy.workers.runtime.store.reads import batches

WAIT_SECONDS = 10.0
"""How long detector and projector may take to reach the end of the log."""
WAIT_STEP_SECONDS = 0.1
CONTENTS_AT_ONCE = 200


@dataclass(frozen=True, slots=True)
class Sources:
    """The logs and stores that an audit reads."""

    bus: Bus
    codec: Codec
    topics: Topics
    store: Callable[[str], StateStore]
    """The states of a fold engine, by its name."""
    workspaces: Workspaces
    cache: Path
    """The directory for mirrors of repositories."""
    wait_seconds: float = WAIT_SECONDS


async def audit(
    sources: Sources, progress: Callable[[int, int], None] = lambda passed, total: None
) -> Report:
    """Run all checks of `convoy audit`, and return a report of the differences from the `proposals` log.

    `progress` is called with the number of offsets that were read so far, and their total.

    Raises:
        Unavailable: a log or Redis can't be read, or a record is of an unknown schema.
    """
    async with sources.bus.reader() as reader:
        return await _Audit(sources, reader, progress).all()


@dataclass(slots=True)
class _Expected:
    """The events and answers that the other topics must hold, as computed by folding `proposals`."""

    events: dict[str, bytes] = field(default_factory=dict)
    """The digest of each expected event, by event id."""
    answers: dict[str, set[bytes]] = field(default_factory=dict)
    """The digests of each expected answer, by fact id. A repeated answer holds less than the first."""
    due: dict[str, str] = field(default_factory=dict)
    """The file or job of each event and answer that must be on a log by now, by the record's id."""
    forgotten: dict[str, dict[str, Ends]] = field(default_factory=dict)
    """The forgotten workspaces that have answered each job, which may have moved on to another one."""


class _Audit:
    def __init__(self, sources: Sources, reader: Reader, progress: Callable[[int, int], None]) -> None:
        self.sources = sources
        self.topics = sources.topics
        self.progress = progress
        skipped = partial(skipped_points, sources.bus, sources.topics.dead_letters)
        self.log = LogReader(reader, sources.codec, sources.topics, self._passed, skipped)
        self.report = Report()
        self.expected = _Expected()
        self.landings = Landings()
        self._done = 0
        self._total = 0
        self._changes_by_job: dict[str, list[tuple[str, Change]]] = {}
        """The changes of each job, with their workspaces: a job may move to another one."""
        self._records = RecordReader(reader, sources.codec, sources.topics)
        self._stored_jobs = StoredJobs(StoredFields(sources.store(JOBS)), sources.topics.partitions)

    def _passed(self, more: int) -> None:
        self._done += more
        self.progress(min(self._done, self._total), self._total)

    async def all(self) -> Report:
        topics = self.topics
        due = await self.log.ends(topics.proposals)
        await self._wait(due, DETECTOR, WORKSPACES)
        ends = {topic: await self.log.ends(topic) for topic in (topics.events, topics.jobs, topics.results)}
        # Whatever is on the other logs by now follows from these records.
        known = await self.log.ends(topics.proposals)
        await self._wait(ends[topics.results], RESULTS)
        self._total = 2 * sum(known.values()) + sum(sum(offsets.values()) for offsets in ends.values())
        self._total += sum(ends[topics.jobs].values())
        for number in range(topics.partitions):
            await self._proposals(number, due[number], known[number])
        # The votes on these changes may be newer than the ends that were read at first.
        await self._wait(await self.log.ends(topics.jobs), JOBS)
        for number in range(topics.partitions):
            await self._events(number, ends[topics.events][number])
            await self._answers(number, ends[topics.jobs][number])
            await self._projection(ResultIndex(self.sources.codec, topics), number)
            await self._jobs(number)
        for name, where in self.expected.due.items():
            what = f"{name} follows from `proposals`, and is not on its log"
            self.report.add(Check.LOST, where, what)
        letters = await all_letters(self.sources.bus, topics.dead_letters)
        self.report.dead_letters = sum(1 for letter in letters if {SKIP, FORGET}.isdisjoint(letter.headers))
        return self.report

    async def _wait(self, ends: Mapping[int, int], *names: str) -> None:
        """Wait a moment for fold engines to reach these offsets."""
        clock = asyncio.get_running_loop().time
        deadline = clock() + self.sources.wait_seconds
        for name in names:
            for number, end in ends.items():
                while (offset := (await self.sources.store(name).load(number, ())).offset) < end:
                    if clock() > deadline:
                        behind = f"it is at offset {offset} of {end}; see `convoy doctor`"
                        self.report.add(Check.PROJECTION, f"{name}/{number}", behind)
                        break
                    await asyncio.sleep(WAIT_STEP_SECONDS)

    # Expected records -----------------------------------------------------------------------------

    async def _proposals(self, number: int, due: int, known: int) -> None:
        """Fold a partition as the detector does, then as the projector does."""
        detector = AuditedDetector(self.sources.codec, self.topics, self.report)
        refold = Refold(self.log, detector, number, MemoryStore(), partial(self._expect, due))
        await refold.up_to(known)
        await self._note_forgotten(number, known)
        fields = await self._projection(WorkspaceProjector(self.sources.codec, self.topics), number)
        for name in names_in(fields):
            changes = changes_in(self.report, fields, name)
            self.report.workspaces += 1
            self.report.changes += len(changes)
            self.landings.add_changes(changes)
            for change in changes:
                self._changes_by_job.setdefault(change.job_id, []).append((name, change))
            check_line(self.report, name, changes)
            await self._contents(name, changes)
            files = FileReader(self.sources.workspaces, self.sources.cache)
            await audit_undone(self.report, files, name, changes, partial(self._proposed, name))
            await audit_commits(
                self.report, self.sources.workspaces, self._stored_jobs, name, changes, self.sources.cache
            )

    async def _note_forgotten(self, number: int, end: int) -> None:
        marks = await self.log.marks()
        if not marks.count:
            return
        async for record in self.log.reread(TopicPartition(self.topics.proposals, number), 0, end):
            if marks.hidden.covers(record) and (proposal := await self.log.value(record, ProposalRecord)):
                ends = marks.hidden.ends_of(record.topic, record.key)
                self.expected.forgotten.setdefault(proposal.job_id, {})[record.key] = ends

    def _expect(self, due: int, record: Record, outputs: Sequence[Outgoing]) -> None:
        """Remember a record's outputs. They must be on their logs if the record is before offset `due`."""
        expected = self.expected
        decode = self.sources.codec.decode
        for output in outputs:
            if output.topic == self.topics.events:
                event = decode(output.value, Event)
                expected.events[event.event_id] = digest(event)
                name = event.event_id
                where = f"{event.workspace}:{event.file_path}"
            elif output.topic == self.topics.jobs:
                fact = decode(output.value, JobFact)
                expected.answers.setdefault(fact.fact_id, set()).add(digest(answer_in(fact)))
                name = fact.fact_id
                where = f"job {fact.job_id}"
            else:
                continue
            if record.offset < due:
                expected.due[name] = where

    # Actual records ---------------------------------------------------------------------------------

    async def _events(self, number: int, end: int) -> None:
        seen: set[str] = set()
        hidden = (await self.log.marks()).hidden
        async for record in self.log.records(TopicPartition(self.topics.events, number), 0, end):
            event = await self.log.value(record, Event)
            if event is None or hidden.covers(record):
                continue
            name = event.event_id
            if name in seen:
                self.report.repeated += 1
                continue
            seen.add(name)
            self.report.events[event.event_type] += 1
            self.expected.due.pop(name, None)
            if self.expected.events.get(name) != digest(event):
                what = f"{event.event_type} {name} does not follow from `proposals`"
                self.report.add(Check.DOUBLED, record.key, what)

    async def _answers(self, number: int, end: int) -> None:
        hidden = (await self.log.marks()).hidden
        async for record in self.log.records(TopicPartition(self.topics.jobs, number), 0, end):
            fact = await self.log.value(record, JobFact)
            if fact is None or hidden.covers(record) or (answer := answer_in(fact)) is None:
                continue
            self.landings.add_fact(fact)
            if self.expected.due.pop(fact.fact_id, None) is not None:
                self.report.answers += 1
            if fact.fact_id not in self.expected.answers and any(
                is_before(record, ends) for ends in self.expected.forgotten.get(fact.job_id, {}).values()
            ):
                continue
            if digest(answer) not in self.expected.answers.get(fact.fact_id, ()):
                kind = type(fact.payload).__name__
                what = f"{kind} {fact.fact_id} does not follow from `proposals`"
                self.report.add(Check.DOUBLED, f"job {fact.job_id}", what)

    async def _projection(self, consumer: FoldConsumer[Any], number: int) -> Mapping[str, bytes]:
        """Fold a partition to where the projection is, and compare; returns the expected fields."""
        there = await self.sources.store(consumer.name).fields(number)
        ours = MemoryStore()
        await Refold(self.log, consumer, number, ours).up_to(int(there.get(OFFSET, b"0")))
        expected = await ours.fields(number)
        names = {name for name in {*there, *expected} if name[0] not in "@!~"}
        self.report.fields += len(names)
        for name in differing_fields(consumer, there, expected):
            verb = "differs" if name in expected else "is left over"
            if name not in there:
                verb = "is missing"
            self.report.add(Check.PROJECTION, f"{consumer.name}/{number}", f"the field {name!a} {verb}")
        return expected

    async def _contents(self, workspace: str, changes: Sequence[Change]) -> None:
        paths = sorted({file.path for change in changes for file in change.files})
        self.report.files += len(paths)
        for some in batches(paths, CONTENTS_AT_ONCE):
            listed = await self.sources.workspaces.entries(workspace, some)
            on_log = [file for file in listed.files.values() if file.entry and file.offset != IN_GIT]
            for file in await self.sources.workspaces.contents(workspace, on_log):
                if not is_whole(file):
                    where = f"{workspace}:{file.path}"
                    self.report.add(Check.LOST, where, f"the content of change {file.change} can't be read")

    async def _jobs(self, number: int) -> None:
        fields = await self._projection(JobProjector(self.sources.codec, self.topics), number)

        async def read(names: Sequence[str]) -> Sequence[bytes | None]:
            return [fields.get(name) for name in names]

        prefix = job_states.job_field("")
        job_ids = [name.removeprefix(prefix) for name in fields if name.startswith(prefix)]
        for job in (await job_states.load_all(job_ids, read)).values():
            self.report.jobs[job.status] += 1
            self.report.tasks += len(job.tasks)
            for violation in self.landings.violations(job):
                self.report.add(Check.ORDER, job.job_id, violation)
            await self._approvals(job)
            if job.ended and job.open_tasks:
                self.report.add(
                    Check.JOB, job.job_id, f"it is {job.status}, with {job.open_tasks} open tasks"
                )
            if job.ended and job.tasks and not job.is_closed:
                self.report.add(Check.JOB, job.job_id, f"{job.status}, and was never closed")

    async def _approvals(self, job: JobState) -> None:
        for workspace, change in self._changes_by_job.pop(job.job_id, ()):
            if needs_approval(job, change) and (landed := await self._proposed(workspace, change.offset)):
                approval = landed.approval
                approved = await self._proposed(workspace, approval.held.proposal) if approval else None
                for fault in approval_faults(job, change, landed, approved):
                    self.report.add(Check.UNAPPROVED, workspace, f"change {change.number}: {fault}")

    async def _proposed(self, workspace: str, offset: int) -> Proposed | None:
        record = await self._records.proposal(workspace, offset)
        if record is not None and isinstance(record.payload, Proposed):
            return record.payload
        return None


# Comparing ------------------------------------------------------------------------------------------


def digest(value: object) -> bytes:
    """Return a hash that is the same for equal records."""
    return sha256(msgspec.msgpack.encode(value)).digest()[:16]


def answer_in(fact: JobFact) -> object | None:
    """Return the part of a job's fact that the detector derived from `proposals`; None if there is none.

    The audit compares these parts, such as the kind of a round's answer and the number of its change.
    """
    match fact.payload:
        case RoundAnswered(answer=answer) | CloseAnswered(answer=answer):
            return answer.kind, answer.change
        case ClaimAnswered() as answered:
            return answered
        case MergeBegun(merge=merge):
            return merge
        case Queued(proposal=proposal):
            return proposal
        case _:
            return None


def names_in(fields: Mapping[str, bytes]) -> Sequence[str]:
    prefix = head_field("")
    return sorted(name.removeprefix(prefix) for name in fields if name.startswith(prefix))


def changes_in(report: Report, fields: Mapping[str, bytes], workspace: str) -> Sequence[Change]:
    """Return a workspace's changes from the projection's `fields`, and report any gap in their numbers."""
    changes = []
    for number in range(1, head_in(fields[head_field(workspace)]).changes + 1):
        raw = fields.get(change_field(workspace, number))
        if raw is None:
            report.add(Check.ORDER, workspace, f"there is no change {number}")
        else:
            changes.append(change_in(raw))
    return changes


def check_line(report: Report, workspace: str, changes: Sequence[Change]) -> None:
    """Report each change that starts from another version of a file than the previous change has left."""
    held: dict[str, Entry | None] = {}
    for change in changes:
        for path, before, after in change.files:
            if held.get(path, before) != before:
                what = f"change {change.number} is not based on the previous change"
                report.add(Check.LOST, f"{workspace}:{path}", what)
            held[path] = after


def is_whole(file: SeenFile) -> bool:
    return file.content is not None and file.entry is not None and blob_id(file.content) == file.entry.blob
