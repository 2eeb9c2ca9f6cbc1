"""Decides a split vote in the name of a person."""

from codeconvoy.orchestrator.actions.requests import send_command
from codeconvoy.orchestrator.fleet.client import git_identity
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.views.decisions import OpenDecision, decision_of
from codeconvoy.schemas.commands import ApproveCommand, RejectCommand
from codeconvoy.schemas.job.state import JobState, TaskState


async def cast_vote(
    fleet: Fleet, job: JobState, state: TaskState, *, approved: bool, comment: str = ""
) -> OpenDecision:
    """Decide the split vote of an arbiter's or an author's task, and wait until its job has taken that.

    Raises:
        BadInput: the task waits for no decision, somebody else was faster, or the deadline has passed.
        Unavailable: no orchestrator answers.
    """
    decision = decision_of(job, state)
    person = await git_identity(job.spec.repository if job.spec else "")
    command = ApproveCommand if approved else RejectCommand
    await send_command(
        fleet, command(job_id=decision.job_id, task_id=decision.task_id, by=person, text=comment)
    )
    return decision
