"""Decides a split vote in the name of a person."""

from codeconvoy.orchestrator.actions.requests import send_command
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.views.decisions import OpenDecision
from codeconvoy.schemas.commands import ApproveCommand, RejectCommand


async def cast_vote(
    fleet: Fleet, decision: OpenDecision, approved: bool, person: str, comment: str = ""
) -> None:
    """Decide a split vote, and wait until its job has taken the decision.

    Raises:
        BadInput: somebody else was faster, or the deadline has passed.
        Unavailable: no orchestrator answers.
    """
    command = ApproveCommand if approved else RejectCommand
    await send_command(
        fleet, command(job_id=decision.job_id, task_id=decision.task_id, by=person, text=comment)
    )
