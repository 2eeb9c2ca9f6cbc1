"""Decides a split vote, or approves a pilot or a plan, in the name of a person."""

import asyncio
import os
from pathlib import Path

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.send_request import send_command
from codeconvoy.orchestrator.fleet.client_records import user_name
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.job_file.plans import parse_plan_text
from codeconvoy.orchestrator.views.needs_person.decisions import OpenDecision, decision_of
from codeconvoy.schemas.commands import ApproveCommand, ProceedCommand, RejectCommand
from codeconvoy.schemas.job.reviews.voting import MAX_VOTER_CHARS
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.workers.git.writing.identity import read_user


async def cast_vote(
    fleet: Fleet, job: JobState, state: TaskState, *, approved: bool, comment: str = ""
) -> OpenDecision:
    """Approve or reject, in the user's name, a change on which the reviewers disagree.

    `state` is the task of the change's author or of its arbiter. Wait until the orchestrator accepts the
    vote.

    Raises:
        BadInput: the task waits for no decision, somebody else was faster, or the deadline has passed.
        Unavailable: no orchestrator answers.
    """
    decision = decision_of(job, state)
    person = await asyncio.to_thread(_voter_name, job.spec.repository if job.spec else "")
    command = ApproveCommand if approved else RejectCommand
    await send_command(
        fleet, command(job_id=decision.job_id, task_id=decision.task_id, by=person, text=comment)
    )
    return decision


def _voter_name(repository: str) -> str:
    """Return the user as git names them in a repository, or here if that is remote; else their login."""
    folder = repository if os.path.isdir(repository) else "."
    user = read_user(Path(folder))
    name = f"{user.name} <{user.email}>" if user else ""
    if 0 < len(name) <= MAX_VOTER_CHARS and name.isprintable():
        return name
    return user_name()


async def approve_pilot(fleet: Fleet, job_id: str) -> None:
    """Approve the first tasks of a campaign, so that the rest start. Wait for the orchestrator's answer.

    Raises:
        BadInput: the job has no pilot, or has ended.
        Unavailable: no orchestrator answers.
    """
    await send_command(fleet, ProceedCommand(job_id=job_id, by=user_name()))


async def accept_plan(fleet: Fleet, job: JobState, question: int, edited: str | None = None) -> None:
    """Approve the plan that a job's planner has proposed, so that its tasks start.

    `question` is the number of the planner's request for approval. `edited` is the plan as YAML, if the user
    has changed it. Raises as `send_command` does.
    """
    command = ProceedCommand(job_id=job.job_id, by=user_name(), question=question)
    if edited is not None:
        roles = job.spec.pipeline.generate if job.spec else ()
        plan = parse_plan_text(edited, next(iter(roles), ""))
        command = replace(command, goal=plan.goal, tasks=plan.tasks, contract=plan.contract)
    await send_command(fleet, command)
