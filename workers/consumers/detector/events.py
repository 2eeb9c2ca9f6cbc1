"""The events that follow from a record of `proposals`: a pure function of the record and its verdict."""

from collections.abc import Callable, Iterator, Set
from functools import partial

from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.events import (
    ConflictDetected,
    ConflictResolved,
    ContextStale,
    Event,
    EventType,
    FileChanged,
    Payload,
    ResolutionFailed,
    ReviewSubmitted,
    TestExecuted,
)
from codeconvoy.schemas.proposals import ProposalRecord, Proposed
from codeconvoy.schemas.results import Reviewed, Tested, Worked
from codeconvoy.schemas.workspace.landing import Changed, Verdict, moved_files, required_keys
from codeconvoy.schemas.workspace.state import Workspace

MAX_READS = 100
"""The most files that an event lists as read by its author."""
MAX_SUMMARY_CHARS = 1_000

type _Make = Callable[..., Event]


def events_of(record: ProposalRecord, verdict: Verdict, before: Workspace, offset: int) -> Iterator[Event]:
    """Yield the events, file by file, that a record of `proposals` causes on the topic `events`.

    `before` is the workspace's state before the record was folded. A repeated record causes no event.
    """
    answer = verdict.answer
    conflict = verdict.conflict
    if verdict.is_repeat:
        return
    # Of other files than the record names, the detector may have nothing in memory.
    known = required_keys(record).files
    change_number = answer.change if answer else before.changes
    make = partial(_event, record, change_number, before, known, offset)
    if answer is None:
        if conflict is not None:
            detected = ConflictDetected(
                strategy=conflict.merge.strategy, number=conflict.merge.number, tried=conflict.tried
            )
            for path in conflict.files:
                yield make(path, EventType.CONFLICT_DETECTED, detected)
    elif answer.kind is AnswerKind.LANDED:
        yield from _landed(record, verdict, answer, make)
    elif answer.kind is not AnswerKind.HELD:
        for path in _unresolved(record, verdict, answer, before):
            failed = ResolutionFailed(reason=answer.reason, tried=answer.tried)
            yield make(path, EventType.RESOLUTION_FAILED, failed)


def _landed(record: ProposalRecord, verdict: Verdict, answer: Answer, make: _Make) -> Iterator[Event]:
    """Yield the changes of files, the judgement of a review or test, and what was stale."""
    proposed = record.payload
    if not isinstance(proposed, Proposed):
        return
    conflict = verdict.conflict
    merged = {*(conflict.files if conflict else ()), *(proposed.stamp.merged if proposed.stamp else ())}
    for changed in verdict.changed:
        path, was, now = changed
        if proposed.merge is not None and path in merged:
            tried = conflict.tried if conflict else ()
            resolved = ConflictResolved(
                before=was,
                after=now,
                strategy=proposed.merge.strategy,
                tried=tried,
                rules=proposed.rules,
            )
            yield make(path, EventType.CONFLICT_RESOLVED, resolved)
        else:
            yield make(path, _type_of(changed, proposed), FileChanged(before=was, after=now))
    match proposed.result, proposed.reads:
        case Reviewed(approved=approved, lens=lens, comments=comments), (path, *_):
            review = ReviewSubmitted(approved=approved, lens=lens, comments=comments)
            yield make(path, EventType.REVIEW_SUBMITTED, review)
        case Tested(outcome=outcome, detail=detail), (path, *_):
            yield make(path, EventType.TEST_EXECUTED, TestExecuted(outcome=outcome, detail=detail))
    if verdict.changed:
        for path in answer.stale:
            yield make(path, EventType.CONTEXT_STALE, ContextStale(reader=answer.change))


def _type_of(changed: Changed, proposed: Proposed) -> EventType:
    match proposed.result:
        case _ if proposed.commit:
            return EventType.FILE_IMPORTED
        case Worked(reverts=job_id) if job_id:
            return EventType.CODE_REVERTED
        case _ if changed.after is None:
            return EventType.FILE_DELETED
        case Worked(is_test=True):
            return EventType.TEST_WRITTEN
    if changed.before is None:
        return EventType.CODE_GENERATED
    return EventType.CODE_MODIFIED


def _unresolved(
    record: ProposalRecord, verdict: Verdict, answer: Answer, before: Workspace
) -> tuple[str, ...]:
    if verdict.conflict is not None:
        return verdict.conflict.files
    proposed = record.payload
    is_stale = answer.kind is AnswerKind.SENT_BACK and answer.stale
    is_refused = answer.kind is not AnswerKind.SENT_BACK and not answer.tried
    if not isinstance(proposed, Proposed) or is_stale or is_refused:
        return ()
    return moved_files(before, proposed)


def _event(
    record: ProposalRecord,
    change: int,
    before: Workspace,
    known: Set[str],
    offset: int,
    path: str,
    event_type: EventType,
    payload: Payload,
) -> Event:
    """Return an event of a file. Its cause is the file's previous change."""
    proposed = record.payload if isinstance(record.payload, Proposed) else None
    latest = before.file(path).change if path in known else 0
    has_changed = isinstance(payload, FileChanged | ConflictResolved)
    event_id = (
        ids.change_id(record.workspace, path, change)
        if has_changed
        else ids.event_id(record.workspace, path, offset, event_type)
    )
    agent_id = proposed.agent_id if proposed else record.source
    role = proposed.role if proposed else ""
    snapshot = proposed.snapshot if proposed else 0
    causes = (ids.change_id(record.workspace, path, latest),) if latest else ()
    reads = proposed.reads[:MAX_READS] if proposed else ()
    summary = proposed.summary[:MAX_SUMMARY_CHARS] if proposed else ""
    usage = proposed.usage if proposed else None
    return Event(
        event_id=event_id,
        event_type=event_type,
        workspace=record.workspace,
        file_path=path,
        change=change,
        proposal=offset,
        job_id=record.job_id,
        task_id=record.task_id,
        round=record.round,
        agent_id=agent_id,
        role=role,
        timestamp=record.timestamp,
        snapshot=snapshot,
        causes=causes,
        reads=reads,
        summary=summary,
        usage=usage,
        payload=payload,
    )
