"""What a job asks of a person, and how to answer it: for notifications and for submitters."""

from dataclasses import dataclass

from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.views.jobs.plan import plan_of
from codeconvoy.orchestrator.views.needs_person.conflicts import awaits_resolution
from codeconvoy.orchestrator.views.needs_person.decisions import judged_author, votes_on
from codeconvoy.orchestrator.views.titles import reply_command, subject_of
from codeconvoy.schemas.commands import (
    AnswerCommand,
    ApproveCommand,
    CancelCommand,
    ProceedCommand,
    RejectCommand,
    TaskCommand,
)
from codeconvoy.schemas.job.reviews.voting import awaits_vote
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.job.state_parts.campaign_progress import Pilot
from codeconvoy.schemas.job_updates import RequestKind


@dataclass(frozen=True, slots=True, kw_only=True)
class PersonRequest:
    """One thing that a person is to answer or decide."""

    key: str
    """Identifies the request, and is the same in every process that observes it."""
    kind: RequestKind
    summary: str
    details: tuple[str, ...] = ()
    goal_id: str = ""
    replies: tuple[TaskCommand, ...]
    commands: tuple[str, ...]


def awaits_person(job: JobState) -> bool:
    """Return whether an open job has a plan, a question, a conflict, a vote or a pilot for a person."""
    has_task = any(state.status in (TaskStatus.ASKING, TaskStatus.HUMAN) for state in job.tasks.values())
    return job.ends_as is None and (has_task or job.campaign.pilot is Pilot.WAITING)


def list_requests(job: JobState) -> list[PersonRequest]:
    """Return the requests for which an open job waits."""
    waiting = (state for state in job.tasks.values() if state.status in (TaskStatus.ASKING, TaskStatus.HUMAN))
    return list(filter(None, (request_of_pilot(job), *(request_of_task(job, state) for state in waiting))))


def request_of_pilot(job: JobState) -> PersonRequest | None:
    if job.campaign.pilot is not Pilot.WAITING or job.ends_as is not None:
        return None
    short = job.job_id[:SHORT_ID]
    return PersonRequest(
        key=f"{job.job_id}/pilot",
        kind=RequestKind.PILOT,
        summary="the pilot is done",
        replies=(ProceedCommand(job_id=job.job_id), CancelCommand(job_id=job.job_id)),
        commands=(f"convoy diff {short}", f"convoy approve {short}"),
    )


def request_of_task(job: JobState, state: TaskState) -> PersonRequest | None:
    """Return the question, split vote or conflict that a task has for a person; else None.

    An open question is returned even if the job does not wait for the answer.
    """
    task = state.task
    address = {"job_id": job.job_id, "task_id": task.task_id}
    if (question := state.open_question) is not None:
        return PersonRequest(
            key=f"{task.task_id}/question/{question.number}",
            kind=RequestKind.QUESTION,
            summary=question.text,
            details=(question.preamble, *(_describe_plan(job) if state.waiting_plan else ())),
            goal_id=task.goal_id,
            replies=(AnswerCommand(**address, question=question.number, text="", attachments=()),),
            commands=(reply_command(state),),
        )
    if awaits_vote(state):
        short = task.task_id[:SHORT_ID]
        return PersonRequest(
            key=f"{task.task_id}/vote",
            kind=RequestKind.VOTE,
            summary="the reviewers disagree",
            details=tuple(map(str, votes_on(job, state))),
            goal_id=judged_author(job, state).task.goal_id,
            replies=(ApproveCommand(**address), RejectCommand(**address)),
            commands=(f"convoy approve {short}", f'convoy reject {short} "WHY"'),
        )
    if awaits_resolution(state):
        return PersonRequest(
            key=f"{task.task_id}/conflict/{task.round}",
            kind=RequestKind.CONFLICT,
            summary=f"a conflict on {subject_of(task)} waits for you",
            details=(state.reason,),
            goal_id=task.goal_id,
            replies=(CancelCommand(**address),),
            commands=("convoy conflicts list",),
        )
    return None


def _describe_plan(job: JobState) -> tuple[str, ...]:
    if (plan := plan_of(job)) is None:
        return ()
    steps = "\n".join(f"{step.id}: {step.title}" for step in plan.steps)
    return steps, "\n".join(plan.order), plan.contract and f"Every step gets this contract:\n{plan.contract}"
