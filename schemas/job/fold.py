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

from collections.abc import Callable

from msgspec.structs import replace

from codeconvoy.schemas import budget
from codeconvoy.schemas.job.branch import pull_notes
from codeconvoy.schemas.job.branch.carrying import stack_next
from codeconvoy.schemas.job.branch.gate import on_queued, publish_landed
from codeconvoy.schemas.job.campaign.tasks import has_slow_cause, run_campaign
from codeconvoy.schemas.job.life_cycle.beginning import on_admitted, on_submitted
from codeconvoy.schemas.job.life_cycle.ending import end_if_over, on_cancel_requested, on_close_answered
from codeconvoy.schemas.job.life_cycle.following import follow_ref, on_ref_moved
from codeconvoy.schemas.job.life_cycle.preflight import follow_preflight
from codeconvoy.schemas.job.life_cycle.restore import on_restored
from codeconvoy.schemas.job.life_cycle.submission_replies import on_submission, reply
from codeconvoy.schemas.job.planning.turns import follow_plan, return_failed_sets
from codeconvoy.schemas.job.rounds import on_answered
from codeconvoy.schemas.job.scheduling.claiming import follow_claims, on_claim_answered
from codeconvoy.schemas.job.scheduling.membership import on_group_changed, on_target_changed
from codeconvoy.schemas.job.scheduling.needs import follow_needs
from codeconvoy.schemas.job.scheduling.parallel import count_goal_cost, limit_agents
from codeconvoy.schemas.job.scheduling.together import follow_sets
from codeconvoy.schemas.job.state import JobState, TaskStatus
from codeconvoy.schemas.job.steering.conversations import (
    deliver_messages,
    give_up_questions,
    withdraw_proposals,
)
from codeconvoy.schemas.job.steering.shared_notes import on_note
from codeconvoy.schemas.job.steering.stopping import (
    count_call,
    on_dropped,
    on_role_unavailable,
    stop_costly_rounds,
    stop_if_over_limit,
    stop_unavailable_roles,
)
from codeconvoy.schemas.job.steering.switching import on_model_called
from codeconvoy.schemas.job.steering.task_commands import on_command
from codeconvoy.schemas.job.step import Command, Step
from codeconvoy.schemas.job.timing.deadlines import (
    current,
    on_deadline,
    on_delayed,
    on_dispatched,
    on_merge_begun,
    on_waiting,
)
from codeconvoy.schemas.job.timing.long_checks import on_check_running
from codeconvoy.schemas.job.timing.pauses import note_running, on_paused
from codeconvoy.schemas.job.turn_counts import count_turn_cost, on_cache_expired, on_turn_begun
from codeconvoy.schemas.job_facts import (
    ApplyRefused,
    CacheExpired,
    CallBegun,
    CallEnded,
    CancelRequested,
    CheckRunning,
    ClaimAnswered,
    CloseAnswered,
    CommandSubmitted,
    CostsForgotten,
    DeadlinePassed,
    FactPayload,
    FleetPaused,
    GroupChanged,
    Heartbeat,
    JobAdmitted,
    JobFact,
    JobFinished,
    JobRestored,
    JobSubmitted,
    MergeAsked,
    MergeBegun,
    ModelCalled,
    NoteShared,
    PullFact,
    PullReported,
    Queued,
    RefMoved,
    RetestAsked,
    RetestEnded,
    RetestFact,
    RoleUnavailable,
    RoundAnswered,
    TargetChanged,
    TaskDelayed,
    TaskDispatched,
    TaskDropped,
    TaskRestored,
    TasksWaiting,
    TurnBegun,
    WorkPaused,
)

PASSES: tuple[Callable[[Step], None], ...] = (
    follow_preflight,  # first: it may end the job
    stop_costly_rounds,  # early: the units that it ends may get a message, and have dependants
    withdraw_proposals,  # only the answer to its void begins a round
    deliver_messages,  # a unit that it reopens must not count as a need that is met
    stop_costly_rounds,  # again, for the rounds that messages have begun
    follow_needs,  # the tasks that it starts are work to do, so a question may stay open
    give_up_questions,  # only now is it known whether the job has anything else to do
    follow_needs,  # again, to skip the dependants of the tasks whose questions were given up
    return_failed_sets,  # it begins rounds, or ends all members of a set
    follow_sets,  # after all passes that end members, since a set is joined without those
    follow_needs,  # again, to skip the dependants of failed sets
    follow_ref,  # after all passes that end units, since it waits until none is open
    follow_plan,  # after `follow_ref`, so that the planner judges the result with the user's commits
    run_campaign,  # after all passes that end units, since it replaces them
    follow_claims,  # after all passes that begin rounds. One that waits for a claim must not get an agent
    limit_agents,  # after all passes that dispatch to agents, since it holds their dispatches back
    stop_unavailable_roles,  # after the last dispatch to an agent. Only a void's answer ends a unit
    publish_landed,  # after all passes that end units: if none is open, the job's end publishes
    end_if_over,  # last: it needs the final number of open tasks and units
)
"""The passes that follow each fact about a running job, with the reasons for their order."""
_WithoutPasses = (
    TaskDropped
    | GroupChanged
    | TargetChanged
    | JobAdmitted
    | RefMoved
    | CostsForgotten
    | PullFact
    | MergeAsked
    | RetestFact
    | RoleUnavailable
    | ApplyRefused
)


def fold(job: JobState, fact: JobFact) -> tuple[JobState, tuple[Command, ...]]:
    """Return the job after one more fact, and the commands to carry out."""
    step = Step(job, fact.timestamp)
    payload = fact.payload
    if isinstance(payload, CommandSubmitted) and (job.spec is None or job.ended):
        on_command(step, payload)  # it is answered, but must not create or change a job
        return job, tuple(step.commands)
    if isinstance(payload, Heartbeat):
        return _on_heartbeat(step, payload)
    # Facts that come after the end count, but the time of the end stays.
    updated_at = job.updated_at if job.ended else max(job.updated_at, fact.timestamp)
    if isinstance(payload, CallBegun | CallEnded | TurnBegun | CacheExpired | ModelCalled):
        _on_spending(step, payload, fact.timestamp)
    elif isinstance(payload, _WithoutPasses):
        _on_fact_without_passes(step, payload)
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
            step.change(closing=job.closing.updated(remarks=None))  # they belong to the replaced reason
    elif job.spec is not None:
        _on_fact(step, payload, fact.timestamp)
        _run_passes(step)
    reply(step)
    return step.finish(facts=job.facts + 1, updated_at=updated_at)


def _on_fact_without_passes(step: Step, payload: _WithoutPasses) -> None:
    match payload:
        case TaskDropped():
            on_dropped(step, payload)
        case GroupChanged():
            on_group_changed(step, payload)
        case TargetChanged():
            on_target_changed(step, payload)
        case RefMoved():
            on_ref_moved(step, payload)
        case RoleUnavailable():
            on_role_unavailable(step, payload)
        case JobAdmitted():
            on_admitted(step, payload)
        case ApplyRefused():
            step.change(apply_refusal=payload)
        case CostsForgotten():
            step.change(forgotten_usd={**step.job.forgotten_usd, **payload.usd_by_job})
        case RetestAsked():
            pull_notes.on_retest_asked(step, payload)
        case RetestEnded():
            step.change(pull=pull_notes.with_verdict(step.job.pull, payload.retest))
        case PullReported() if step.job.spec and payload.workspace not in ("", step.spec.workspace):
            pass
        case _:
            step.change(pull=pull_notes.with_fact(step.job.pull, payload, step.timestamp))


def _on_heartbeat(step: Step, beat: Heartbeat) -> tuple[JobState, tuple[Command, ...]]:
    note_running(step, beat.at)
    has_claims = bool(step.job.claims.tasks) and not step.job.ended
    if not (has_claims or has_slow_cause(step.job, step.timestamp)):
        return step.job, ()  # it is not counted: readers would take it for progress
    _run_passes(step)
    return step.finish(facts=step.job.facts + 1)


def _run_passes(step: Step) -> None:
    if step.job.awaits_admission:
        return
    for run_pass in PASSES:
        run_pass(step)


def _on_fact(step: Step, payload: FactPayload, timestamp: int) -> None:
    """Pass a fact about a running job to the rule for its kind."""
    match payload:
        case TaskDispatched():
            note_running(step, timestamp)
            on_dispatched(step, payload)
        case MergeBegun() | Queued() | RoundAnswered() | ClaimAnswered() | CloseAnswered():
            _on_verdict(step, payload, timestamp)
        case DeadlinePassed():
            note_running(step, timestamp)
            on_deadline(step, payload, timestamp)
        case FleetPaused() | WorkPaused():
            on_paused(step, payload, timestamp)
        case CommandSubmitted():
            on_command(step, payload)
        case TaskDelayed():
            on_delayed(step, payload)
        case NoteShared():
            on_note(step, payload)
        case CheckRunning():
            on_check_running(step)
        case TasksWaiting():
            on_waiting(step, payload)
        case CancelRequested():
            on_cancel_requested(step, payload)


def _on_verdict(
    step: Step, payload: MergeBegun | Queued | RoundAnswered | ClaimAnswered | CloseAnswered, timestamp: int
) -> None:
    """Pass a decision of the workspace's fold to the rule for its kind."""
    match payload:
        case MergeBegun():
            on_merge_begun(step, payload, timestamp)
        case Queued():
            _on_queued(step, payload)
        case RoundAnswered():
            on_answered(step, payload)
        case ClaimAnswered():
            on_claim_answered(step, payload)
        case CloseAnswered():
            on_close_answered(step, payload)


def _on_queued(step: Step, queued: Queued) -> None:
    state = current(step, queued.task_id, queued.round)
    if state is not None:
        on_queued(step, state, queued)
        if state.status is not TaskStatus.QUEUED:  # the fact is no repeat
            stack_next(step, queued.task_id)


def _on_spending(
    step: Step, fact: CallBegun | CallEnded | TurnBegun | CacheExpired | ModelCalled, timestamp: int
) -> None:
    """Count a turn, or what a model call costs, also if that is known only after the job's end."""
    if step.job.spec is None:
        return
    ledger = step.job.ledger
    if isinstance(fact, TurnBegun):
        on_turn_begun(step, fact)
    elif isinstance(fact, CacheExpired):
        on_cache_expired(step, fact)
    elif isinstance(fact, ModelCalled):
        on_model_called(step, fact)
    elif isinstance(fact, CallBegun):
        begun = budget.began(ledger, fact.call_id, fact.worst, timestamp, fact.task_id, fact.estimate)
        step.change(ledger=begun)
        if fact.call_id not in ledger.open:
            stop_if_over_limit(step, fact.task_id, fact.round)
    elif (call := ledger.open.get(fact.call_id)) is not None:
        step.change(ledger=budget.ended(ledger, fact.call_id, fact.spent, fact.assumed, fact.model))
        if (state := step.tasks.get(call.task_id)) is not None:
            step.put_task(replace(state, cost=state.cost.after_call(fact.spent.usd)))
        count_turn_cost(step, call.task_id, fact.spent.nano_usd)
        count_call(step, call.task_id, fact.spent)
        count_goal_cost(step, call.task_id, fact.spent)
