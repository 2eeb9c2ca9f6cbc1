"""Decides how a job goes on, from the facts on its log.

`fold(job, fact) -> (job, commands)` is pure and total: a fact that comes late or twice is ignored. The
orchestrator carries out the commands; readers of the log fold the same facts and drop them.

A round of a task ends only by its answer from `proposals`. If its deadline passes:

1. The task is dispatched once more, for a result that is stored already.
2. Its round is voided, again and again until that is answered.
3. The next round begins, or the task fails.

So no task lands twice, or after its job has ended. A deadline that passes is a fact itself, so that every
reader of the log decides the same.
"""

import msgspec

from codeconvoy.schemas import budget
from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.excerpts import last_lines
from codeconvoy.schemas.job.acceptance import advance_acceptance, on_held
from codeconvoy.schemas.job.cost import round_cost
from codeconvoy.schemas.job.deadlines import current, on_deadline, on_delayed, on_dispatched, on_merge_begun
from codeconvoy.schemas.job.earlier_votes import after_round
from codeconvoy.schemas.job.ends import end_by_budget, end_if_over, give_up, on_close_answered
from codeconvoy.schemas.job.gate import check_feedback, conflict_advice, on_queued, publish_landed
from codeconvoy.schemas.job.needs import follow_needs
from codeconvoy.schemas.job.parallel import limit_agents
from codeconvoy.schemas.job.pauses import note_running, on_paused
from codeconvoy.schemas.job.plan import field_of, on_imported, on_planned, on_preflight, on_submitted
from codeconvoy.schemas.job.preflight import is_preflight
from codeconvoy.schemas.job.prepare_runs import on_preparing
from codeconvoy.schemas.job.replies import on_submission, refuse, reply
from codeconvoy.schemas.job.restore import on_restored
from codeconvoy.schemas.job.stages import advance
from codeconvoy.schemas.job.state import JobState, TaskEvent, TaskState, TaskStatus
from codeconvoy.schemas.job.step import Command, Step, more, strategies_for
from codeconvoy.schemas.job.talk import deliver_messages, give_up_questions, on_asked
from codeconvoy.schemas.job.task_commands import on_command
from codeconvoy.schemas.job.weakening import after_failed_check, questioned, weakening_feedback
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_facts import (
    CallBegun,
    CallEnded,
    CancelRequested,
    CloseAnswered,
    CommandSubmitted,
    DeadlinePassed,
    FactPayload,
    FleetPaused,
    Heartbeat,
    JobFact,
    JobFinished,
    JobRestored,
    JobStatus,
    JobSubmitted,
    MergeBegun,
    Queued,
    RoundAnswered,
    TaskDelayed,
    TaskDispatched,
    TaskRestored,
    WorkPaused,
)
from codeconvoy.schemas.results import (
    Asked,
    Checked,
    Imported,
    Planned,
    Published,
    Result,
    Reviewed,
    Tested,
    Worked,
)
from codeconvoy.schemas.tasks import EarlierProposal, TestWork
from codeconvoy.schemas.votes import PERSON


def fold(job: JobState, fact: JobFact) -> tuple[JobState, tuple[Command, ...]]:
    """The job after one more fact, and what is to be done about it."""
    step, payload = Step(job), fact.payload
    if isinstance(payload, CommandSubmitted) and (job.spec is None or job.ended):
        on_command(step, payload)  # it is answered, but must not create or change a job
        return job, tuple(step.commands)
    if isinstance(payload, Heartbeat):  # it is not counted: readers would take it for progress
        note_running(step, payload.at)
        return step.job, ()
    # Facts that come after the end count, but the time of the end stays.
    updated_at = job.updated_at if job.ended else max(job.updated_at, fact.timestamp)
    if isinstance(payload, CallBegun | CallEnded):
        if job.spec is not None:
            _on_call(step, payload, fact.timestamp)
    elif isinstance(payload, JobSubmitted):
        on_submission(step, payload)
        if job.spec is None and not job.ended:
            on_submitted(step, payload, fact.timestamp)
    elif isinstance(payload, JobRestored | TaskRestored):
        on_restored(step, payload)
    elif job.ended:
        pass
    elif isinstance(payload, JobFinished):
        if payload.status.ended:
            submitted_at = job.submitted_at or fact.timestamp
            step.change(status=payload.status, reason=payload.reason, submitted_at=submitted_at)
    elif job.spec is not None:
        _on_fact(step, payload, fact.timestamp)
        deliver_messages(step)
        follow_needs(step, job)
        give_up_questions(step)
        limit_agents(step)
        publish_landed(step)
        end_if_over(step)
    reply(step)
    return step.finish(facts=job.facts + 1, updated_at=updated_at)


def _on_fact(step: Step, payload: FactPayload, timestamp: int) -> None:
    match payload:
        case TaskDispatched():
            note_running(step, timestamp)
            on_dispatched(step, payload)
        case MergeBegun():
            on_merge_begun(step, payload, timestamp)
        case Queued() if (state := current(step, payload.task_id, payload.round)) is not None:
            on_queued(step, state, payload)
        case RoundAnswered():
            _on_answered(step, payload)
        case DeadlinePassed():
            note_running(step, timestamp)
            on_deadline(step, payload, timestamp)
        case FleetPaused() | WorkPaused():
            on_paused(step, payload, timestamp)
        case CommandSubmitted():
            on_command(step, payload)
        case TaskDelayed(is_preparing=True):
            on_preparing(step, payload)
        case TaskDelayed():
            on_delayed(step, payload)
        case CloseAnswered():
            on_close_answered(step, payload)
        case CancelRequested(requested_by=who, reason=why):
            step.change(is_cancel_requested=True)
            give_up(step, JobStatus.CANCELLED, f"cancelled by {who}" + (f": {why}" if why else ""))


def _on_call(step: Step, fact: CallBegun | CallEnded, timestamp: int) -> None:
    """Count what a model call costs, also if that is known only after the job's end."""
    ledger = step.job.ledger
    if isinstance(fact, CallBegun):
        step.change(ledger=budget.began(ledger, fact.call_id, fact.worst, timestamp))
    else:
        step.change(ledger=budget.ended(ledger, fact.call_id, fact.spent, fact.assumed))


# Answers ------------------------------------------------------------------------------------------


def _on_answered(step: Step, fact: RoundAnswered) -> None:
    """End a round."""
    state, answer = current(step, fact.task_id, fact.round), fact.answer
    if state is None:
        return
    job, has_landed = step.job, answer.kind is AnswerKind.LANDED
    _count_proposal(step, state, fact)
    state = _count_cost(step, state, fact)
    step.change(change=max(job.change, answer.change))
    if state.waits_for_person and job.status is JobStatus.RUNNING:
        step.change(deadline=step.no_deadline_yet)  # there is time again for what is still to be done
    if has_landed or state.status is not TaskStatus.VOIDED:  # else no worker has answered
        step.change(answered=more(job.answered, state.task.role))
    for tried in answer.tried or (state.merge.tried if state.merge else ()):
        _count_strategy(step, tried.strategy, is_resolved=False)
    if fact.proposal >= 0 and (fact.changed or not has_landed):
        former = EarlierProposal(proposal=fact.proposal, has_landed=has_landed)
        state = msgspec.structs.replace(state, former=former)
    if isinstance(fact.result, Worked | Asked) and fact.result.delivered > state.delivered:
        state = msgspec.structs.replace(state, delivered=fact.result.delivered)
    state = after_round(state, fact)
    if has_landed and isinstance(fact.result, Asked) and kind_of(state.task.work).takes_messages:
        on_asked(step, state, fact.result)
    elif has_landed:
        _on_landed(step, state, fact)
    elif answer.check_output or answer.weakened:
        (_on_weakened if answer.weakened else _on_check_failed)(step, state, answer)
    elif answer.kind is AnswerKind.HELD:
        for strategy in filter(None, (state.strategy, state.merge.merge.strategy if state.merge else None)):
            _count_strategy(step, strategy, is_resolved=True)
        on_held(step, state, answer)
    else:
        _on_not_landed(step, state, answer)
    advance_acceptance(step, state.author)


def _count_proposal(step: Step, state: TaskState, fact: RoundAnswered) -> None:
    """Count what became of a round, if it was to edit files."""
    outcome = str(fact.answer.kind)
    if fact.merged_by is not None:
        outcome = "merged"
    elif fact.answer.kind is AnswerKind.LANDED and not fact.changed:
        outcome = "unchanged"
    tally = step.tally
    is_edit = bool(fact.changed) or kind_of(state.task.work).result is Worked
    step.tally = msgspec.structs.replace(
        tally,
        proposals=more(tally.proposals, outcome) if is_edit else tally.proposals,
        stale_reads=tally.stale_reads + len(fact.answer.stale),
        rules=tuple(sorted({*tally.rules, *fact.rules})),
    )


def _count_cost(step: Step, state: TaskState, fact: RoundAnswered) -> TaskState:
    """Add up what rounds have cost. Only a job with a budget has a ledger, but each pull request needs it."""
    if step.spec.pull_request is None or fact.usage is None:
        return state
    author_usd = step.tasks[state.author].usd if state.author else 0.0
    if (usd := round_cost(state, fact.usage, author_usd)) is None:
        return state
    step.change(usd=step.job.usd + usd)
    return msgspec.structs.replace(state, usd=fact.usage.cost_usd)


def _count_strategy(step: Step, strategy: Strategy, *, is_resolved: bool) -> None:
    tally = step.tally
    if is_resolved:
        step.tally = msgspec.structs.replace(tally, resolved=more(tally.resolved, strategy))
    else:
        step.tally = msgspec.structs.replace(tally, unresolved=more(tally.unresolved, strategy))


def _on_landed(step: Step, state: TaskState, fact: RoundAnswered) -> None:
    """A task has come to a result."""
    work, result, changed = state.task.work, fact.result, fact.changed
    if result is None and kind_of(work).result is Worked:
        # The first answer was lost: its own file, at least, is to be judged.
        result, changed = Worked(), tuple(filter(None, [state.task.subject]))
    if changed:
        is_first_test = isinstance(work, TestWork) and not state.changed
        step.count(changes=1, tests_written=is_first_test)
        state = msgspec.structs.replace(state, changed=tuple(dict.fromkeys(state.changed + changed)))
    if isinstance(result, Worked) and result.overlaps:
        overlaps = tuple(dict.fromkeys(state.overlaps + result.overlaps))
        state = msgspec.structs.replace(state, overlaps=overlaps)
    if weakened := fact.answer.weakened:
        state = msgspec.structs.replace(state, weakened=tuple(dict.fromkeys(state.weakened + weakened)))
    if state.task.terms.is_gated and (changed or state.queued is not None):
        step.change(is_publish_due=True)
        step.count(conflicts=fact.merged_by is not None and state.merge is None)  # the gate has merged it
    for strategy in (state.strategy, fact.merged_by):
        if strategy is not None:
            _count_strategy(step, strategy, is_resolved=True)
    if result is None and fact.answer.reason:
        _fail(step, state, fact.answer.reason)
    elif result is None:
        _try_again(step, state, "its result was lost")
    elif not isinstance(result, kind_of(work).result):
        asked, got = type(work).__name__, type(result).__name__
        _fail(step, state, f"role {state.task.role} was asked for {asked} and answered {got}")
    else:
        done = step.move(
            state,
            TaskEvent.LANDED,
            result=result,
            change=fact.answer.change,
            merge=None,
            strategy=None,
            reason="",
            troubles=(),
        )
        assert done is not None, "an open task can end"
        _go_on(step, done, result)


def _go_on(step: Step, state: TaskState, result: Result) -> None:
    """Do what follows from a result."""
    match result:
        case Imported():
            step.change(since=step.job.since or state.change)
            on_imported(step, result)
        case Planned():
            on_planned(step, result)
        case Checked() if is_preflight(state.task.work):
            on_preflight(step, result)
        case Checked(executed=False, detail=detail):
            step.ends(JobStatus.FAILED, f"the check was not run: {detail}")
        case Checked(passed=False, exit_code=exit_code, reason=cause) if cause:
            step.ends(JobStatus.FAILED, f"the check failed with exit status {exit_code}: {cause}")
        case Checked(passed=False, exit_code=exit_code, detail=detail):
            # Jobs without a preflight include those on old logs, whose reasons must stay as they were.
            excerpt = last_lines(detail, 500) if step.job.has_preflight else detail[-500:]
            output = f": {excerpt}" if detail.strip() else ", without output"
            step.ends(JobStatus.FAILED, f"the check failed with exit status {exit_code}{output}")
        case Published():
            step.change(published=result)
        case Reviewed(approved=approved):
            step.count(approvals=approved, rejections=not approved)
        case Tested(outcome=outcome):
            step.count(tests_run=outcome != "not_executed")
        case _:
            pass
    advance(step, state.unit)


def _on_check_failed(step: Step, state: TaskState, answer: Answer) -> None:
    """Have the author mend a proposal that breaks the check. That costs a round."""
    step.count(failed_checks=1)
    feedback = check_feedback(answer, is_final=not step.can_retry(state))
    if step.can_retry(state):
        step.send_again(after_failed_check(state), feedback)
    elif state.strategy is Strategy.HUMAN and step.job.ends_as is None:
        step.ask_person(state, feedback)
    else:
        _fail(step, state, feedback)


def _on_weakened(step: Step, state: TaskState, answer: Answer) -> None:
    """Have the author restore the tests that it has weakened, or give its reason."""
    if step.can_retry(state := questioned(state)):
        step.send_again(state, weakening_feedback(answer))
    else:
        _fail(step, state, answer.reason)


def _on_not_landed(step: Step, state: TaskState, answer: Answer) -> None:
    """A round came to nothing: the next one begins, a person is asked, or the task fails."""
    if answer.refusal is not None and step.job.imported is None:
        field = field_of(step.spec, answer.refusal.field)
        refuse(step, msgspec.structs.replace(answer.refusal, field=field))
    if (refusal := answer.refusal) is not None and refusal.field == "push":
        # The answer's own reason is cut, and the remote's last lines often name the rule.
        answer = msgspec.structs.replace(answer, reason=f"{refusal.reason}. {refusal.remedy}")
    if answer.is_over_budget:
        end_by_budget(step, answer.reason)
    is_conflict = answer.kind is AnswerKind.SENT_BACK and not answer.stale
    if is_conflict and state.merge is None:
        step.count(conflicts=1)
    if is_conflict and state.strategy is not None:
        _count_strategy(step, state.strategy, is_resolved=False)
    if answer.kind is AnswerKind.VOID and state.status is not TaskStatus.VOIDED:
        state = step.trouble(state, answer.reason)
    if step.job.ends_as is not None or not kind_of(state.task.work).is_authored:
        _try_again(step, state, answer.reason, answer)
    elif state.waits_for_person:
        _on_person_answered(step, state, answer)
    elif state.strategy is Strategy.LAST_WRITER_WINS:
        _fail(step, state, answer.reason)
    elif answer.kind is AnswerKind.SENT_BACK:
        _on_sent_back(step, state, answer)
    else:
        _try_again(step, state, answer.reason, answer)


def _on_sent_back(step: Step, state: TaskState, answer: Answer) -> None:
    """Have a proposal done again on the files as they are now or, without a round left, by a person."""
    of_file = strategies_for(step.spec.overrides, state.task.subject) or step.spec.strategies
    listed = of_file if answer.stale else answer.strategies
    tried = "".join(f"\n{one.strategy}: {one.reason}" for one in answer.tried)
    if answer.stale and step.can_retry(state):
        step.send_again(state, answer.reason)
    elif listed[:1] == (Strategy.REWORK,) and step.can_retry(state):
        # Others have landed while it was done again: that is no failure of its author.
        overtaken = state.overtaken + (state.strategy is Strategy.REWORK)
        state = msgspec.structs.replace(state, after_rework=listed[1:], overtaken=overtaken)
        step.send_again(state, answer.reason + tried, Strategy.REWORK)
    elif Strategy.HUMAN in listed:
        step.ask_person(state, answer.reason + tried + conflict_advice(state, answer))
    else:
        _fail(step, state, answer.reason + tried + conflict_advice(state, answer))


def _on_person_answered(step: Step, state: TaskState, answer: Answer) -> None:
    """Ask the person again whose proposal did not fit. If nobody came in time, the default decides."""
    is_late = state.status is TaskStatus.VOIDED
    if answer.kind is not AnswerKind.VOID:
        step.ask_person(state, answer.reason)
    elif is_late and step.spec.human.default is Strategy.LAST_WRITER_WINS and state.former is not None:
        step.send_again(state, answer.reason, Strategy.LAST_WRITER_WINS)
    else:
        _fail(step, state, answer.reason)


def _try_again(step: Step, state: TaskState, reason: str, answer: Answer | None = None) -> None:
    """Begin the next round of a task, if that may help and there is one left."""
    if answer is not None and answer.kind is AnswerKind.SENT_BACK and kind_of(state.task.work).is_judgement:
        step.count(stale=1)
        state = msgspec.structs.replace(state, overtaken=state.overtaken + 1)
    if (answer is None or _may_help(state, answer)) and step.can_retry(state):
        step.send_again(state, reason)
        return
    if state.strategy is Strategy.REWORK:
        _count_strategy(step, Strategy.REWORK, is_resolved=False)
        if step.job.ends_as is None and Strategy.HUMAN in state.after_rework:
            step.ask_person(state, reason)
            return
    rounds = state.troubles[-1].rounds if state.troubles and state.troubles[-1].reason == reason else 1
    _fail(step, state, f"in {rounds} rounds: {reason}" if rounds > 1 else reason)


def _may_help(state: TaskState, answer: Answer) -> bool:
    """Whether another round may come to more."""
    if state.task.role == PERSON:
        return False
    if state.author:  # another try costs less than the author's work, which would be wasted
        return True
    match answer.kind:
        case AnswerKind.VOID:
            return answer.is_retryable
        case AnswerKind.REFUSED:  # an author can correct it, unless it lost to other changes
            return kind_of(state.task.work).is_authored and not answer.tried
        case _:
            return True


def _fail(step: Step, state: TaskState, reason: str) -> None:
    """A task comes to nothing."""
    has_given_up = step.job.ends_as is not None and state.status is TaskStatus.VOIDED
    step.move(state, TaskEvent.CANCELLED if has_given_up else TaskEvent.FAILED, reason=reason)
    if kind_of(state.task.work).is_essential:
        step.ends(JobStatus.FAILED, reason)
    advance(step, state.unit)
