"""Applies users' commands to a job. Each command is answered, and a repeated one has no second effect."""

from msgspec.structs import replace

from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import Refusal
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.campaign.tasks import approve_pilot
from codeconvoy.schemas.job.life_cycle.ending import on_cancel_requested
from codeconvoy.schemas.job.reviews.before_landing import advance_held
from codeconvoy.schemas.job.reviews.stages import advance
from codeconvoy.schemas.job.reviews.voting import on_vote_cast
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.schemas.job.state_parts.campaign_progress import Pilot
from codeconvoy.schemas.job.steering.added_goals import add_goal, listed_goals
from codeconvoy.schemas.job.steering.conversations import (
    FINISH,
    on_message,
    on_rule,
    with_message,
    without_answer,
)
from codeconvoy.schemas.job.steering.follow_up import follow_up
from codeconvoy.schemas.job.steering.resuming import resume_task
from codeconvoy.schemas.job.steering.stopping import author_of, on_stop_requested
from codeconvoy.schemas.job.steering.switching import switch_agent
from codeconvoy.schemas.job.steering.waiting_plans import accept_plan
from codeconvoy.schemas.job.step import AnswerSubmission, Say, StartFollowUp, Step
from codeconvoy.schemas.job_facts import (
    AgentChosen,
    CancelRequested,
    CommandSubmitted,
    GoalAdded,
    JobStatus,
    MessageSent,
    PilotApproved,
    ResumeRequested,
    RuleAdded,
    StopRequested,
    TargetChanged,
    UpkeepEnded,
    VoteCast,
)
from codeconvoy.schemas.parts.group_records import TargetRequest
from codeconvoy.schemas.text.excerpts import MAX_REASON_CHARS

MAX_COMMANDS = 1_000
"""The most commands for one task. Each is stored, so that a repetition is recognised."""


def takes_messages(job: JobState) -> bool:
    return job.status is JobStatus.RUNNING and job.ends_as is None


def on_command(step: Step, fact: CommandSubmitted) -> None:
    try:
        outcome = _apply(step, fact)
    except BadInput as error:
        outcome = AnswerSubmission(fact.submission, Refusal.of(error))
    step.commands.append(outcome)


def _apply(step: Step, fact: CommandSubmitted) -> AnswerSubmission | StartFollowUp:
    submission = fact.submission
    action = fact.action
    if step.job.spec is None:
        remedy = "Give the whole id, as `convoy jobs -o json` prints it"
        raise BadInput("job_id", f"there is no job {step.job.job_id!r}", remedy)
    if isinstance(action, RuleAdded | GoalAdded | PilotApproved | CancelRequested):
        _apply_to_job(step, action)
        return AnswerSubmission(submission, None)
    state = _find_task(step, action.task_id)
    key = ids.job_id(submission.key, submission.partition, submission.offset)
    if key in state.commands:
        if state.commands[key] != fact.digest:
            raise BadInput("key", "it was used for another command", "Use a new key for each command")
        return AnswerSubmission(submission, None)
    if isinstance(action, ResumeRequested) and state.is_incomplete and step.job.switches.judges_outcomes:
        action = MessageSent(task_id=action.task_id, text=FINISH, by=action.by)
    if isinstance(action, MessageSent) and not takes_messages(step.job):
        if state.status.is_open:
            remedy = "Wait for its end, and continue it with `convoy retry`"
            raise BadInput("job_id", f"the job is ending: {step.job.reason}", remedy)
        return StartFollowUp(submission, follow_up(step.job, [with_message(state, action)]))
    if len(state.commands) >= MAX_COMMANDS:
        raise BadInput("task_id", f"the task has had {MAX_COMMANDS:,} commands", "Start a new job")
    _apply_to_task(step, state, action)
    step.put_task(replace(step.tasks[action.task_id], commands={**state.commands, key: fact.digest}))
    return AnswerSubmission(submission, None)


def _apply_to_job(step: Step, action: RuleAdded | GoalAdded | PilotApproved | CancelRequested) -> None:
    """Apply a command, unless the job shows that it is a repetition."""
    match action:
        case RuleAdded() if action.text not in step.job.rule_texts:
            _check_running(step.job, "Continue it with `convoy retry --rule`")
            on_rule(step, action)
        case GoalAdded() if all(task.goal != action.text for task in listed_goals(step.job)):
            _check_running(step.job, "Start another job: convoy run GOAL")
            add_goal(step, action.text, action.attachments)
        case PilotApproved() if action.question or action.tasks or step.job.waiting_planner:
            accept_plan(step, action)
        case PilotApproved() if step.job.waits_for_group or (
            step.job.membership.is_approved and not step.spec.pilot
        ):
            step.change(membership=step.job.membership.updated(is_approved=True))
        case PilotApproved() if step.job.campaign.pilot is not Pilot.APPROVED:
            _check_running(step.job, "Continue it with `convoy retry`")
            approve_pilot(step)
        case CancelRequested(drops_target=True) if step.job.ended and step.spec.group:
            step.commands.append(Say(TargetChanged(request=TargetRequest.DROP)))
            if step.spec.pull_request and step.spec.pull_request.ci:
                _apply_to_job(step, replace(action, drops_target=False))
        case CancelRequested() if step.job.ended and step.spec.pull_request and step.spec.pull_request.ci:
            step.commands.append(Say(UpkeepEnded(upkeeps=(step.spec.retry.upkeep or step.job.job_id,))))
        case CancelRequested() if not step.job.is_cancel_requested:
            if step.job.ended:
                raise BadInput("job_id", "the job has ended", "To take its work back, use `convoy undo`")
            on_cancel_requested(step, replace(action, reason=action.reason[:MAX_REASON_CHARS]))


def _apply_to_task(
    step: Step,
    state: TaskState,
    action: MessageSent | StopRequested | ResumeRequested | VoteCast | AgentChosen,
) -> None:
    match action:
        case MessageSent():
            on_message(step, state, action)
        case StopRequested():
            on_stop_requested(step, state, action)
        case ResumeRequested():
            _check_running(step.job, "After its end, `convoy retry` continues the task in a new job")
            author = author_of(step, state)
            resume_task(step, author if author.status.is_open else without_answer(author))
        case AgentChosen():  # also after the job's end, for the follow-up of a message that is on its way
            switch_agent(step, state, action.choice)
        case VoteCast():
            _vote(step, action)


def _check_running(job: JobState, remedy: str) -> None:
    if not takes_messages(job):
        cause = "the job has ended" if job.ended else "the job is ending"
        raise BadInput("job_id", cause, remedy)


def _find_task(step: Step, task_id: str) -> TaskState:
    if (state := step.tasks.get(task_id)) is None:
        remedy = "Give the whole id, as `convoy tasks -o json` prints it"
        raise BadInput("task_id", f"the job has no task {task_id!r}", remedy)
    return state


def _vote(step: Step, vote: VoteCast) -> None:
    if step.job.ended or (state := on_vote_cast(step, vote)) is None:
        remedy = "It may be decided already: see `convoy task show`"
        raise BadInput("task_id", f"task {vote.task_id} does not wait for a decision", remedy)
    advance_held(step, state.author)
    advance(step, state.unit)
