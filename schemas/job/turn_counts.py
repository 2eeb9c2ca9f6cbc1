"""Counts the turns of a job's coding agents, and their cost. No rule of the fold reads the counts.

Rounds would be the wrong measure: a round can have several turns, or none. So a worker reports each start of
an agent's program as `TurnBegun`. The job knows the cause of a round's first turn, and the worker reports the
cause of each further turn. For example, these facts on the left count as the turns on the right:

    TurnBegun                          first
    TurnBegun, with a cause            check
    RoundAnswered: urls.py conflicts
    TurnBegun                          conflict, urls.py
    TurnBegun, by another worker       restart

The cost of a call counts for the turn that has begun last when the call ends.
"""

from collections import Counter

from msgspec.structs import replace

from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.job.state import TaskState, TaskStatus
from codeconvoy.schemas.job.step import Step, more
from codeconvoy.schemas.job_facts import CacheExpired, TurnBegun
from codeconvoy.schemas.parts.paid_turns import MAX_TURN_PATHS, TurnCause, TurnCosts, TurnReason
from codeconvoy.schemas.tasks import CarryWork, EditWork

MAX_COUNTED_FILES = 100
_RESTART = TurnCause(TurnReason.RESTART)
_STARTED_BY_USER = (TurnReason.FIRST, TurnReason.MESSAGE)
"""Before such a turn the conversation has waited for its user, as in a follow-up job."""


def note_next_cause(state: TaskState, answer: Answer) -> TaskState:
    """Return the task with the reason that `answer` gives for its agent's next turn, such as a conflict."""
    work = state.task.work
    if not isinstance(work, EditWork | CarryWork):
        return state
    if (
        answer.kind is AnswerKind.VOID
        and not (answer.check_cause or answer.contested)
        and isinstance(work, EditWork)
    ):
        return state  # if the round has had no turn, its cause still applies
    cause = TurnCause(_classify_answer(answer), answer.contested[:MAX_TURN_PATHS])
    return replace(state, paid_turns=state.paid_turns.updated(next_cause=cause))


def _classify_answer(answer: Answer) -> TurnReason:
    if answer.kind is AnswerKind.LANDED:
        return TurnReason.MESSAGE
    if answer.kind is AnswerKind.HELD:
        return TurnReason.REVIEW
    if answer.kind is AnswerKind.REFUSED:
        return TurnReason.OBJECTION
    if answer.check_output or answer.check_cause or answer.weakened:
        return TurnReason.CHECK
    return TurnReason.CONFIRMATION if answer.to_confirm else TurnReason.CONFLICT


def on_turn_begun(step: Step, fact: TurnBegun) -> None:
    state = step.tasks.get(fact.task_id)
    if state is None or fact.turn_id == state.paid_turns.latest:
        return
    cause = _find_cause(state, fact)
    counts = more(state.paid_turns.counts, cause.reason.value)
    paid_turns = state.paid_turns.updated(latest=fact.turn_id, reason=cause.reason, counts=counts)
    if cause.reason is TurnReason.CONFLICT:
        paths = tuple(dict.fromkeys(paid_turns.conflicts + cause.paths))
        paid_turns = paid_turns.updated(conflicts=paths[:MAX_TURN_PATHS])
    if fact.round == state.task.round:
        paid_turns = paid_turns.updated(next_cause=_RESTART)
    step.put_task(replace(state, paid_turns=paid_turns))
    # Among equal counts the newest stay, so that a file can still enter a full list.
    by_file = Counter(cause.paths) + Counter(step.tally.turns_by_file)
    step.tally = replace(
        step.tally,
        turns=more(step.tally.turns, cause.reason.value),
        turns_by_file=dict(by_file.most_common(MAX_COUNTED_FILES)),
    )


def _find_cause(state: TaskState, fact: TurnBegun) -> TurnCause:
    if not isinstance(state.task.work, EditWork):
        return TurnCause(TurnReason.HELPER)
    if fact.cause is not None:
        return fact.cause
    if fact.round != state.task.round:  # its worker has not noticed the void yet
        return _RESTART
    cause = state.paid_turns.next_cause
    if cause.reason is TurnReason.MESSAGE and not state.unread and state.task.feedback:
        return TurnCause(TurnReason.REVIEW)  # of a change that has landed
    return cause


def count_turn_cost(step: Step, task_id: str, nano_usd: int) -> None:
    state = step.tasks.get(task_id)
    # While a proposal is merged, the task's calls are the merger's.
    if state and state.paid_turns.reason and nano_usd and state.status is not TaskStatus.MERGING:
        added = TurnCosts(calls={state.paid_turns.reason.value: nano_usd})
        step.change(turn_costs=step.job.turn_costs + added)


def on_cache_expired(step: Step, fact: CacheExpired) -> None:
    state = step.tasks.get(fact.task_id)
    if state is None or fact.expiry_id == state.paid_turns.latest_expiry:
        return
    reason = state.paid_turns.reason
    if reason is None or (fact.is_of_earlier_turn and reason in _STARTED_BY_USER):
        return
    step.put_task(replace(state, paid_turns=state.paid_turns.updated(latest_expiry=fact.expiry_id)))
    step.change(turn_costs=step.job.turn_costs + TurnCosts(expired_caches={reason.value: fact.nano_usd}))
