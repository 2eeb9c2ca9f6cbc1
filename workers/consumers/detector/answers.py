"""Derives from a record of the topic `proposals` the fact that the detector writes to the topic `jobs`.

The fact reports that a round has ended, a proposal is queued for the gate, or a merge has begun. The module
also builds the task for such a merge.
"""

from collections.abc import Iterator

import msgspec

from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.job.state import merge_role
from codeconvoy.schemas.job_facts import (
    ClaimAnswered,
    CloseAnswered,
    FactPayload,
    JobFact,
    MergeBegun,
    Queued,
    RoundAnswered,
)
from codeconvoy.schemas.parts.gate_records import CheckFailed
from codeconvoy.schemas.proposals import NOT_QUEUED, Close, ProposalRecord, Proposed, Void, WorkspaceOpened
from codeconvoy.schemas.results import Asked, Worked
from codeconvoy.schemas.tasks import MergeWork, Task
from codeconvoy.schemas.workspace.landing import Verdict

DETECTOR = "detector"
MAX_FILES = 1_000
"""The most files that a fact or a merge task names. The change itself has all of them."""
MAX_STALE = 500
"""The most stale files in the shortened answer to a close. They fit into a record with the longest paths."""
MAX_SUMMARY_CHARS = 1_000
TOO_LARGE = "its result is too large for the job's log. Name fewer files or tasks at a time"


def fact_of(record: ProposalRecord, verdict: Verdict, offset: int) -> JobFact | None:
    """Return the fact that reports to a job what the workspace's fold has decided about one of its records.

    Return None if there is nothing to report, or the record belongs to no job. A repeated record gets its
    fact again, under the same id.
    """
    payload = record.payload
    answer = verdict.answer
    conflict = verdict.conflict
    job_id = record.job_id
    task_id = record.task_id
    round_ = record.round
    if not job_id or isinstance(payload, WorkspaceOpened):
        return None
    if isinstance(payload, Close):
        if answer is None:
            return None
        fact_id = ids.answer_id(job_id, "close", "", payload.number)
        return _fact(record, fact_id, CloseAnswered(number=payload.number, answer=answer))
    if answer is not None:
        fact_id = ids.answer_id(job_id, "round", task_id, round_)
        return _fact(record, fact_id, _round_answered(record, verdict, offset))
    worked = payload.result if isinstance(payload, Proposed) and isinstance(payload.result, Worked) else None
    if (waiting := verdict.queued) is not None:
        merges = waiting.conflict.merge.number if waiting.conflict else 0
        queued = Queued(
            task_id=task_id,
            round=round_,
            proposal=waiting.queued,
            merges=merges,
            failed_turns=worked.failed_turns if worked else 0,
            delivered=worked.delivered if worked else None,
            agent_ended_at=worked.agent_ended_at if worked else 0,
        )
        return _fact(record, ids.answer_id(job_id, "queue", task_id, round_, waiting.queued), queued)
    if conflict is None:
        return None
    fact_id = ids.answer_id(job_id, "merge", task_id, round_, conflict.merge.number)
    begun = MergeBegun(
        task_id=task_id,
        round=round_,
        proposal=conflict.proposal,
        after=conflict.after,
        merge=conflict.merge,
        files=conflict.files[:MAX_FILES],
        tried=conflict.tried,
        is_deferred=conflict.is_deferred,
        failed_turns=worked.failed_turns if worked else 0,
        delivered=worked.delivered if worked else 0,
        agent_ended_at=worked.agent_ended_at if worked else 0,
    )
    return _fact(record, fact_id, begun)


def answer_claims(record: ProposalRecord, verdict: Verdict, change: int, offset: int) -> Iterator[JobFact]:
    """Yield a `ClaimAnswered` fact for each claim on files that the fold has decided with this record.

    `change` is the number of the workspace's latest change.
    """
    for claim in verdict.claims:
        answered = ClaimAnswered(
            task_id=claim.task_id,
            round=claim.round,
            workspace=record.workspace,
            change=change,
            is_granted=claim.is_granted,
            stacked_on=claim.stacked_on,
        )
        fact_id = ids.answer_id(claim.job_id, "claim", claim.task_id, claim.round, offset)
        yield msgspec.structs.replace(_fact(record, fact_id, answered), job_id=claim.job_id)


def shortened(fact: JobFact) -> JobFact:
    """Return a fact without its bulky parts, such as the task's result, so that it fits into a record."""
    match fact.payload:
        case RoundAnswered(task_id=task_id, round=round_, answer=answer, result=result, proposal=proposal):
            reason = answer.reason or (TOO_LARGE if result is not None else "")
            short: FactPayload = RoundAnswered(
                task_id=task_id, round=round_, answer=_short(answer, reason), proposal=proposal
            )
        case MergeBegun(files=files) as begun:
            short = msgspec.structs.replace(begun, files=files[:1], tried=())
        case CloseAnswered(number=number, answer=answer):
            # What has changed besides is found by the next try to close the job.
            short = CloseAnswered(
                number=number, answer=msgspec.structs.replace(answer, stale=answer.stale[:MAX_STALE])
            )
        case _:
            return fact
    return msgspec.structs.replace(fact, payload=short)


def _short(answer: Answer, reason: str) -> Answer:
    return msgspec.structs.replace(answer, reason=reason, stale=(), tried=())


def _fact(record: ProposalRecord, fact_id: str, payload: FactPayload) -> JobFact:
    return JobFact(
        fact_id=fact_id, job_id=record.job_id, timestamp=record.timestamp, source=DETECTOR, payload=payload
    )


def _round_answered(record: ProposalRecord, verdict: Verdict, offset: int) -> RoundAnswered:
    """Return the answer of a round, with the result of its task if this record has brought it."""
    answer = verdict.answer
    conflict = verdict.conflict
    proposed = record.payload
    assert answer is not None, "checked by the caller"
    answered = RoundAnswered(task_id=record.task_id, round=record.round, answer=answer)
    has_landed = answer.kind is AnswerKind.LANDED
    if conflict is not None and not has_landed:
        answered = msgspec.structs.replace(answered, proposal=conflict.proposal)
    if isinstance(proposed, CheckFailed) and answer.check_output:
        answered = msgspec.structs.replace(answered, proposal=proposed.proposal)
    if has_landed and isinstance(proposed, Proposed) and isinstance(proposed.result, Asked):
        # If the first answer was lost, a repetition without the question would make the task count as done.
        answered = msgspec.structs.replace(answered, result=proposed.result)
    if isinstance(proposed, Void) and not verdict.is_repeat:
        return msgspec.structs.replace(answered, usage=proposed.usage, failed_turns=proposed.failed_turns)
    if verdict.is_repeat or not isinstance(proposed, Proposed):
        return answered
    own = offset if proposed.dequeues == NOT_QUEUED else proposed.dequeues
    unlanded = conflict.proposal if conflict else own
    proposal = offset if has_landed else unlanded
    merged_by = proposed.merge.strategy if proposed.merge and has_landed else None
    landed_rules = proposed.rules if has_landed else ()
    return msgspec.structs.replace(
        answered,
        result=proposed.result,
        proposal=proposal,
        changed=tuple(changed.path for changed in verdict.changed[:MAX_FILES]),
        merged_by=merged_by,
        rules=landed_rules,
        agent_id=proposed.agent_id,
        summary=proposed.summary[:MAX_SUMMARY_CHARS],
        usage=proposed.usage,
        seconds=proposed.seconds,
    )


def merge_task_of(record: ProposalRecord, verdict: Verdict) -> Task | None:
    conflict = verdict.conflict
    if conflict is None or conflict.is_deferred or verdict.answer is not None:
        return None
    terms = conflict.terms
    return Task(
        task_id=record.task_id,
        job_id=record.job_id,
        workspace=record.workspace,
        role=merge_role(terms, conflict.merge.strategy),
        path=conflict.files[0],
        round=record.round,
        goal=terms.goal,
        after=conflict.after,
        terms=terms,
        owner=terms.owner,
        deadline_seconds=terms.deadline_seconds,
        work=MergeWork(
            proposal=conflict.proposal,
            merge=conflict.merge,
            files=conflict.files[:MAX_FILES],
            tried=conflict.tried,
        ),
    )
