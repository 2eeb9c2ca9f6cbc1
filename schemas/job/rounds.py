"""Handles the outcome of a round: the task is done, gets another round, waits for a person, or fails."""

import msgspec

from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.branch.carrying import hand_to_author, needs_author
from codeconvoy.schemas.job.branch.gate import check_feedback, conflict_advice
from codeconvoy.schemas.job.branch.red_ref import control_of, on_red_ref
from codeconvoy.schemas.job.branch.weakening import (
    after_failed_check,
    asked_about_delay,
    questioned,
    shown_revealed,
    weakening_feedback,
)
from codeconvoy.schemas.job.campaign.task_goal import why_unchanged
from codeconvoy.schemas.job.campaign.tasks import has_given_up, on_found
from codeconvoy.schemas.job.change_times import with_agent_end
from codeconvoy.schemas.job.cost import has_ledger, round_cost
from codeconvoy.schemas.job.escalation import can_escalate, escalate
from codeconvoy.schemas.job.life_cycle.beginning import field_of, on_imported, on_planned, on_preflight
from codeconvoy.schemas.job.life_cycle.ending import end_by_budget, end_by_failed_check, give_up
from codeconvoy.schemas.job.life_cycle.following import merge_check_id, on_merge_checked
from codeconvoy.schemas.job.life_cycle.preflight import is_preflight
from codeconvoy.schemas.job.life_cycle.submission_replies import refuse
from codeconvoy.schemas.job.planning.revisions import on_revised
from codeconvoy.schemas.job.reviews.before_landing import advance_held, on_held
from codeconvoy.schemas.job.reviews.earlier_votes import after_round
from codeconvoy.schemas.job.reviews.stages import advance
from codeconvoy.schemas.job.scheduling.claiming import note_collision
from codeconvoy.schemas.job.scheduling.parallel import is_paused, queue_paused
from codeconvoy.schemas.job.scheduling.together import end_set, on_member_answered, with_joint_base
from codeconvoy.schemas.job.state import TaskEvent, TaskState, TaskStatus
from codeconvoy.schemas.job.state_parts.features import ClaimState, TaskCost
from codeconvoy.schemas.job.steering.conversations import (
    is_outdated,
    note_missed_rules,
    on_asked,
    on_withdrawn,
    with_result,
)
from codeconvoy.schemas.job.steering.stopping import end_stopped, with_cost_stop
from codeconvoy.schemas.job.steering.switching import was_switched
from codeconvoy.schemas.job.steering.waiting_plans import hold_plan, must_wait
from codeconvoy.schemas.job.step import Step, more, strategies_for
from codeconvoy.schemas.job.timing.deadlines import current
from codeconvoy.schemas.job.turn_counts import note_next_cause
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_facts import JobStatus, RoundAnswered
from codeconvoy.schemas.parts.reasons import (
    Conflicts,
    FailsAtGate,
    FailsInCheckout,
    InSeveralRounds,
    Reason,
    StaleReads,
)
from codeconvoy.schemas.parts.votes import PERSON
from codeconvoy.schemas.results import (
    Asked,
    Checked,
    Found,
    Imported,
    Planned,
    Published,
    Result,
    Reviewed,
    Tested,
    Worked,
)
from codeconvoy.schemas.tasks import CarryWork, EarlierProposal, EditWork, TestWork
from codeconvoy.schemas.text.excerpts import MAX_REASON_CHARS, last_lines


def on_answered(step: Step, fact: RoundAnswered) -> None:
    state = current(step, fact.task_id, fact.round)
    answer = fact.answer
    if state is None:
        return
    job = step.job
    has_landed = answer.kind is AnswerKind.LANDED
    _count_proposal(step, state, fact)
    step.count(failed_turns=_failed_turns(state, fact))
    state = _count_cost(step, state, fact)
    state = note_next_cause(state, answer)
    step.change(change=max(job.change, answer.change))
    if state.waits_for_person:
        step.restart_deadline()
    if has_landed or state.status is not TaskStatus.VOIDED:  # else no worker has answered
        step.change(answered=more(job.answered, state.task.role))
    for tried in answer.tried or (state.merge.tried if state.merge else ()):
        _count_strategy(step, tried.strategy, is_resolved=False)
    if fact.proposal >= 0 and (fact.changed or not has_landed):
        state = _with_proposal(step, state, fact)
    if isinstance(fact.result, Worked | Asked):
        state = with_result(state, fact.result)
    if isinstance(fact.result, Worked) and answer.kind is AnswerKind.HELD:
        state = with_agent_end(state, fact.result.agent_ended_at)
    _on_outcome(step, with_joint_base(step, after_round(state, fact), fact), fact)
    advance_held(step, state.author)


def _with_proposal(step: Step, state: TaskState, fact: RoundAnswered) -> TaskState:
    """Remember a round's proposal. After a failed resolution, the conflict is still that of the agent's."""
    if _is_failed_resolution(step, state, fact.answer):
        former = state.former
        conflict = state.conflict.updated(failed_resolution=fact.proposal)
    else:
        former = EarlierProposal(proposal=fact.proposal, has_landed=fact.answer.kind is AnswerKind.LANDED)
        conflict = state.conflict.updated(failed_resolution=None)
    return msgspec.structs.replace(state, former=former, conflict=conflict)


def _is_failed_resolution(step: Step, state: TaskState, answer: Answer) -> bool:
    if not step.job.switches.returns_resolutions or step.job.ends_as is not None:
        return False
    has_failed_check = answer.kind is not AnswerKind.LANDED and bool(answer.check_output)
    return has_failed_check and not answer.is_head_red and state.suspended_by is TaskEvent.NEEDS_PERSON


def _on_outcome(step: Step, state: TaskState, fact: RoundAnswered) -> None:
    answer = fact.answer
    has_landed = fact.answer.kind is AnswerKind.LANDED
    if answer.kind is AnswerKind.VOID and not answer.is_over_budget:
        state = with_cost_stop(step, state)
    if state.is_stopped and (not has_landed or isinstance(fact.result, Asked)):
        end_stopped(step, state)
    elif not on_member_answered(step, state, fact):
        _on_own_outcome(step, state, fact)


def _on_own_outcome(step: Step, state: TaskState, fact: RoundAnswered) -> None:
    """Handle the end of a round for which neither a user's stop nor the task's set has a rule."""
    answer = fact.answer
    has_landed = fact.answer.kind is AnswerKind.LANDED
    if was_switched(step, state, answer):
        step.send_again(state.with_free_round(), None)
    elif is_paused(step, state, answer):
        queue_paused(step, state)
    elif answer.kind is AnswerKind.VOID and state.status is TaskStatus.VOIDED and is_outdated(step, state):
        on_withdrawn(step, state)
    elif has_landed and isinstance(fact.result, Asked) and kind_of(state.task.work).takes_messages:
        on_asked(step, state, fact.result)
    elif has_landed:
        state, siblings = end_set(step, state)
        note_missed_rules(step, state)
        _on_landed(step, state, fact)
        for sibling in siblings:
            note_missed_rules(step, sibling)
            _on_result(step, sibling, sibling.result or Worked(), answer)
    elif answer.is_head_red and isinstance(state.task.work, CarryWork) and control_of(step.job):
        # No author can help. The job goes on, since its own goals may repair the branch.
        step.move(state, TaskEvent.FAILED, reason=answer.check_cause)
        advance(step, state.unit)
    elif _is_failed_resolution(step, state, answer):
        step.count(failed_checks=1)
        reason = FailsAtGate(answer.check_cause, answer.failed_tests, answer.check_output)
        step.ask_person(state.with_free_round(), reason)
    elif needs_author(step, state, answer):
        hand_to_author(step, state, answer)
    elif answer.check_output or answer.weakened:
        (_on_weakened if answer.weakened else _on_check_failed)(step, state, answer)
    elif answer.kind is AnswerKind.HELD:
        _count_held(step, state)
        on_held(step, state, answer)
    else:
        _on_not_landed(step, state, answer)


def _count_held(step: Step, state: TaskState) -> None:
    merge_strategy = state.merge.merge.strategy if state.merge else None
    for strategy in filter(None, (state.strategy, merge_strategy)):
        _count_strategy(step, strategy, is_resolved=True)


def _count_proposal(step: Step, state: TaskState, fact: RoundAnswered) -> None:
    """Count what became of a round, if it was to edit files."""
    outcome = str(fact.answer.kind)
    if fact.merged_by is not None:
        outcome = "merged"
    elif fact.answer.kind is AnswerKind.LANDED and not fact.changed:
        outcome = "unchanged"
    tally = step.tally
    is_edit = bool(fact.changed) or kind_of(state.task.work).result is Worked
    proposals = more(tally.proposals, outcome) if is_edit else tally.proposals
    step.tally = msgspec.structs.replace(
        tally,
        proposals=proposals,
        stale_reads=tally.stale_reads + len(fact.answer.stale),
        rules=tuple(sorted({*tally.rules, *fact.rules})),
    )


def _failed_turns(state: TaskState, fact: RoundAnswered) -> int:
    """Return the failed turns of an author's own round. Other rounds only pass its result on."""
    if not isinstance(state.task.work, EditWork) or state.waits_for_person:
        return 0
    is_release = state.acceptance is not None and state.acceptance.approval is not None
    if is_release or state.strategy is Strategy.LAST_WRITER_WINS:
        return 0
    if isinstance(fact.result, Worked | Asked):
        return fact.result.failed_turns or state.failed_turns
    return fact.failed_turns or state.failed_turns


def _count_cost(step: Step, state: TaskState, fact: RoundAnswered) -> TaskState:
    """Add the part of a round's cost that the ledger lacks."""
    if fact.usage is None or has_ledger(step.job):
        return state
    author_usd = step.tasks[state.author].cost.reported_usd if state.author else 0.0
    has_failed = fact.answer.kind is AnswerKind.VOID
    if (usd := round_cost(state, fact.usage, author_usd, has_failed=has_failed)) is None:
        return state
    logged = min(usd, state.cost.unreported_usd)
    unlogged = usd - logged
    step.change(unlogged_usd=step.job.unlogged_usd + unlogged)
    cost = TaskCost(
        usd=state.cost.usd + unlogged,
        unreported_usd=state.cost.unreported_usd - logged,
        reported_usd=fact.usage.cost_usd,
    )
    return msgspec.structs.replace(state, cost=cost)


def _count_strategy(step: Step, strategy: Strategy, *, is_resolved: bool) -> None:
    tally = step.tally
    if is_resolved:
        step.tally = msgspec.structs.replace(tally, resolved=more(tally.resolved, strategy))
    else:
        step.tally = msgspec.structs.replace(tally, unresolved=more(tally.unresolved, strategy))


def _on_landed(step: Step, state: TaskState, fact: RoundAnswered) -> None:
    work = state.task.work
    result = fact.result
    changed = fact.changed
    if result is None and kind_of(work).result is Worked:
        # The first answer was lost: its own file, at least, is to be judged.
        result = Worked()
        changed = tuple(filter(None, [state.task.subject]))
    if changed:
        is_first_test = isinstance(work, TestWork) and not state.changed
        step.count(changes=1, tests_written=is_first_test)
        step.extend_deadline()
        state = msgspec.structs.replace(state, changed=tuple(dict.fromkeys(state.changed + changed)))
    if isinstance(result, Worked) and result.overlaps:
        overlaps = tuple(dict.fromkeys(state.overlaps + result.overlaps))
        state = msgspec.structs.replace(state, overlaps=overlaps)
    if weakened := fact.answer.weakened:
        state = msgspec.structs.replace(state, weakened=tuple(dict.fromkeys(state.weakened + weakened)))
    if tests := fact.answer.changed_tests:
        state = msgspec.structs.replace(
            state, changed_tests=tuple(dict.fromkeys(state.changed_tests + tests))
        )
    if state.task.terms.is_gated and (changed or state.queued is not None):
        is_warm = step.job.gate.has_landed_warm or fact.answer.is_warm
        step.change(gate=step.job.gate.updated(is_publish_due=True, has_landed_warm=is_warm))
        step.count(conflicts=fact.merged_by is not None and state.merge is None)  # the gate has merged it
    for strategy in (state.strategy, fact.merged_by):
        if strategy is not None:
            _count_strategy(step, strategy, is_resolved=True)
    _on_result(step, state, result, fact.answer)


def _on_result(step: Step, state: TaskState, result: Result | None, answer: Answer) -> None:
    work = state.task.work
    if result is None and answer.reason:
        _fail(step, state, answer.reason)
    elif result is None:
        _try_again(step, state, "its result was lost")
    elif not isinstance(result, kind_of(work).result):
        asked = type(work).__name__
        got = type(result).__name__
        _fail(step, state, f"role {state.task.role} was asked for {asked} and answered {got}")
    elif isinstance(result, Planned) and must_wait(step, result):
        hold_plan(step, state, result)
    elif has_given_up(step, state) and can_escalate(step, state):
        escalate(step, state, why_unchanged(result)[:MAX_REASON_CHARS])
    else:
        done = step.move(
            state,
            TaskEvent.LANDED,
            result=result,
            change=answer.change,
            conflict=state.conflict.cleared(),
            claim=ClaimState(),
            control=state.control.updated(stop_reason=""),  # the request to stop it came too late
            reason="",
            troubles=(),
        )
        assert done is not None, "an open task can end"
        _go_on(step, done, result)


def _go_on(step: Step, state: TaskState, result: Result) -> None:
    match result:
        case Imported():
            on_imported(step, state, result)
        case Planned(changes=changes) if changes is not None:
            on_revised(step, result, changes)
        case Planned():
            on_planned(step, result)
        case Found():
            on_found(step, state, result)
        case Checked() if is_preflight(state.task.work):
            on_preflight(step, result)
        case Checked() if state.task.task_id == merge_check_id(step):
            on_merge_checked(step, result)
        case Checked() if state.task.task_id == step.job.planning.check:
            pass  # the planner gets the result
        case Checked():
            _on_last_check(step, result)
        case Published():
            step.change(published=result)
        case Reviewed(approved=approved):
            step.count(approvals=approved, rejections=not approved)
        case Tested(outcome=outcome):
            step.count(tests_run=outcome != "not_executed")
        case _:
            pass
    advance(step, state.unit)


def _on_last_check(step: Step, result: Checked) -> None:
    match result:
        case Checked(executed=False, detail=detail):
            step.ends(JobStatus.FAILED, f"the check was not run: {detail}")
        case Checked(is_ref_red=True):
            on_red_ref(step, result)
        case Checked(passed=False, exit_code=exit_code, reason=cause) if cause:
            end_by_failed_check(step, result, f"the check failed with exit status {exit_code}: {cause}")
        case Checked(passed=False, exit_code=exit_code, detail=detail):
            # Jobs without a preflight include those on old logs, whose reasons must stay as they were.
            excerpt = last_lines(detail, 500) if step.job.switches.has_preflight else detail[-500:]
            output = f": {excerpt}" if detail.strip() else ", without output"
            end_by_failed_check(step, result, f"the check failed with exit status {exit_code}{output}")
        case _:
            pass


def _on_check_failed(step: Step, state: TaskState, answer: Answer) -> None:
    """Have the author mend a proposal that breaks the check. That costs a round."""
    if answer.is_head_red:  # the task gets no feedback, so that a retry just goes on with its draft
        _fail_without_blame(step, state, answer.check_cause)
        return
    if answer.contested and state.task.terms.takes_turns:
        state = note_collision(state, answer)
    if answer.has_revealed:
        step.send_again(shown_revealed(state), check_feedback(answer, is_final=False))
        return
    if answer.is_overdue and step.can_retry(state := asked_about_delay(state)):
        step.send_again(state, check_feedback(answer, is_final=False))
        return
    if answer.is_free and step.can_retry(state.with_free_round()):
        if answer.is_early:
            step.count(failed_checks=1)
        step.send_again(after_failed_check(state).with_free_round(), check_feedback(answer, is_final=False))
        return
    step.count(failed_checks=1)
    is_final = not (step.can_retry(state) or can_escalate(step, state))
    feedback = check_feedback(answer, is_final=is_final)
    if is_final and isinstance(feedback, FailsAtGate) and step.job.switches.words_last_check:
        feedback = FailsAtGate(feedback.cause, feedback.tests, feedback.output, ends_task=True)
    if step.can_retry(state):
        returned = state if answer.misses_quota else after_failed_check(state)
        step.send_again(returned, feedback)
    elif state.suspended_by is TaskEvent.NEEDS_PERSON and step.job.ends_as is None:
        step.ask_person(state, feedback)
    else:
        _fail(step, state, feedback)


def _fail_without_blame(step: Step, state: TaskState, reason: str) -> None:
    """End a job of which nothing can land. Its agents are stopped, and their drafts stay."""
    step.move(state, TaskEvent.CANCELLED, reason=reason, troubles=())
    give_up(step, JobStatus.FAILED, reason)


def _on_weakened(step: Step, state: TaskState, answer: Answer) -> None:
    """Have the author restore the tests that it has weakened, or give its reason."""
    if step.can_retry(state := questioned(state)):
        step.send_again(state, weakening_feedback(answer, names_sections=step.job.switches.names_sections))
    else:
        _fail(step, state, answer.reason)


def _on_not_landed(step: Step, state: TaskState, answer: Answer) -> None:
    """After a failed round, begin the next one, ask a person, or fail the task."""
    if answer.refusal is not None and step.job.imported is None:
        field = field_of(step.spec, answer.refusal.field)
        refuse(step, msgspec.structs.replace(answer.refusal, field=field))
    if (refusal := answer.refusal) is not None and refusal.field == "push":
        # The answer's own reason is cut, and the remote's last lines often name the rule.
        answer = msgspec.structs.replace(answer, reason=f"{refusal.reason}. {refusal.remedy}")
    if answer.is_over_budget:
        end_by_budget(step, answer.reason, answer.ceiling, answer.group_usd)
    if answer.kind is AnswerKind.VOID and answer.contested:
        answer = msgspec.structs.replace(answer, kind=AnswerKind.SENT_BACK, strategies=(Strategy.REWORK,))
    is_conflict = answer.kind is AnswerKind.SENT_BACK and not answer.stale
    if is_conflict and state.merge is None:
        step.count(conflicts=1)
    if is_conflict and state.strategy is not None and not answer.to_confirm:
        _count_strategy(step, state.strategy, is_resolved=False)
    if answer.kind is AnswerKind.VOID and state.status is not TaskStatus.VOIDED:
        state = step.trouble(state, answer.reason)
    is_ending = step.job.ends_as is not None and not (answer.to_confirm and step.can_confirm(state))
    if is_ending or not kind_of(state.task.work).is_authored:
        _try_again(step, state, _reason_in(answer), answer)
    elif state.waits_for_person:
        _on_person_answered(step, state, answer)
    elif state.strategy is Strategy.LAST_WRITER_WINS:
        _fail(step, state, answer.reason)
    elif answer.kind is AnswerKind.SENT_BACK:
        _on_sent_back(step, state, answer)
    else:
        _try_again(step, state, _reason_in(answer), answer)


def _on_sent_back(step: Step, state: TaskState, answer: Answer) -> None:
    """Have a proposal reworked on the newest files: by its author or, with no round left, by a person."""
    of_file = strategies_for(step.spec.overrides, state.task.subject) or step.spec.strategies
    listed = of_file if answer.stale else answer.strategies
    if answer.has_lost_base:
        state = state.with_free_round()
    if answer.contested:
        state = state.with_contested(answer.contested)
        # Each free round takes another task's landing, so their number is bounded.
        if state.task.terms.may_rework and answer.change > state.task.after and not answer.to_confirm:
            state = state.with_free_round()
    if answer.stale and step.can_retry(state):
        step.send_again(state, _reason_in(answer))
    elif answer.to_confirm and step.can_confirm(state):
        _confirm_merge(step, state.with_free_round(), answer)
    elif listed[:1] == (Strategy.REWORK,) and step.can_retry(state):
        if state.strategy is Strategy.REWORK and not state.claim.paths:  # the rule of old logs
            state = _overtaken(state)
        state = msgspec.structs.replace(state, conflict=state.conflict.updated(after_rework=listed[1:]))
        step.send_again(state, _with_attempts(answer), Strategy.REWORK)
    elif Strategy.HUMAN in listed:
        step.ask_person(state, _with_attempts(answer, conflict_advice(state, answer)))
    else:
        _fail(step, state, _with_attempts(answer, conflict_advice(state, answer)))


def _confirm_merge(step: Step, state: TaskState, answer: Answer) -> None:
    """Have the author read the functions that were merged. It has made no mistake, so that costs no round."""
    task = state.task
    if isinstance(task.work, EditWork):
        work = msgspec.structs.replace(task.work, confirmations=(*task.work.confirmations, task.round + 1))
        task = msgspec.structs.replace(task, work=work)
    conflict = state.conflict.updated(after_rework=answer.strategies)
    state = msgspec.structs.replace(state, task=task, conflict=conflict)
    step.send_again(state, Conflicts(answer.reason, ""), Strategy.REWORK)


def _reason_in(answer: Answer) -> Reason:
    if answer.kind is AnswerKind.SENT_BACK and answer.stale:
        return StaleReads(answer.stale, answer.reason)
    if answer.kind is AnswerKind.VOID and answer.check_cause:
        return FailsInCheckout(answer.check_cause, answer.failed_tests, answer.reason)
    return answer.reason


def _with_attempts(answer: Answer, advice: str = "") -> Reason:
    attempts = "".join(f"\n{tried.strategy}: {tried.reason}" for tried in answer.tried)
    if answer.stale and not (attempts or advice):
        return _reason_in(answer)
    return Conflicts(answer.reason, attempts + advice)


def _on_person_answered(step: Step, state: TaskState, answer: Answer) -> None:
    """Ask again if a person's proposal did not land. If nobody answered in time, apply the default."""
    is_late = state.status is TaskStatus.VOIDED
    if answer.kind is not AnswerKind.VOID:
        step.ask_person(state, _reason_in(answer))
    elif is_late and step.spec.human.default is Strategy.LAST_WRITER_WINS and state.former is not None:
        step.send_again(state, answer.reason, Strategy.LAST_WRITER_WINS)
    else:
        _fail(step, state, answer.reason)


def _try_again(step: Step, state: TaskState, reason: Reason, answer: Answer | None = None) -> None:
    if answer is not None and answer.kind is AnswerKind.SENT_BACK and kind_of(state.task.work).is_judgement:
        step.count(stale=1)
        state = _overtaken(state)
    if (answer is None or _may_help(state, answer)) and step.can_retry(state):
        step.send_again(state, reason)
        return
    if state.strategy is Strategy.REWORK:
        _count_strategy(step, Strategy.REWORK, is_resolved=False)
        if step.job.ends_as is None and Strategy.HUMAN in state.conflict.after_rework:
            step.ask_person(state, reason)
            return
    rounds = state.troubles[-1].rounds if state.troubles and state.troubles[-1].reason == str(reason) else 1
    _fail(step, state, InSeveralRounds(rounds, reason) if rounds > 1 else reason)


def _overtaken(state: TaskState) -> TaskState:
    extra = state.extra_rounds
    return msgspec.structs.replace(state, extra_rounds=extra.updated(overtaken=extra.overtaken + 1))


def _may_help(state: TaskState, answer: Answer) -> bool:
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


def _fail(step: Step, state: TaskState, reason: Reason) -> None:
    if state.is_stopped:
        end_stopped(step, state)
        return
    if escalate(step, state, reason):
        return
    was_abandoned = step.job.ends_as is not None and state.status is TaskStatus.VOIDED
    event = TaskEvent.CANCELLED if was_abandoned else TaskEvent.FAILED
    step.move(state, event, reason=reason)
    if kind_of(state.task.work).is_essential:
        step.ends(JobStatus.FAILED, str(reason))
    advance(step, state.unit)
