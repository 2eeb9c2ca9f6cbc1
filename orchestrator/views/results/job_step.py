"""Reads the result that a job is part of, to advise the user's next command after that job."""

import logging
from dataclasses import replace
from pathlib import Path

from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.views.jobs.goals import GoalStatus
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.results.inbox import BranchInbox, lone_result, read_inbox_of
from codeconvoy.schemas.errors import ConvoyError
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.next_step import NextStep

logger = logging.getLogger(__name__)


async def read_ended_result(fleet: Fleet, job: JobState, directory: Path | None = None) -> BranchInbox | None:
    """Return the result that a job is part of; None if the job is open, or there is no result."""
    return await read_result_of_job(fleet, job, directory) if job.ended else None


async def read_result_of_job(
    fleet: Fleet, job: JobState, directory: Path | None = None
) -> BranchInbox | None:
    """Return the result that a job is part of; None if there is none, or it can't be read now.

    `directory` is the user's working directory. Without it, the commands that the result advises include a
    job's id.
    """
    try:
        inbox = await read_inbox_of(fleet, job, directory)
    except (ConvoyError, RedisError) as error:  # the job's own report is still right
        logger.info("the result of job %s can't be read: %s", job.job_id, error)
        return None
    if inbox is not None and directory is None:
        return replace(inbox, is_current=False)
    return inbox


async def read_applied_goals(fleet: Fleet, job: JobState | None, directory: Path | None = None) -> set[str]:
    """Return the ids of the applied goals of a job's result. A user can apply goals while their job runs."""
    inbox = await read_result_of_job(fleet, job, directory) if job and job.tally.changes else None
    return {goal.goal_id for goal in inbox.history if goal.status is GoalStatus.APPLIED} if inbox else set()


def step_of(view: JobView, inbox: BranchInbox | None, *, has_workers: bool = True) -> NextStep:
    """Return the user's next step for the result `inbox`, as seen from one of its jobs.

    If `inbox` is None, the step is decided from that job alone.
    """
    return (inbox or lone_result(view, has_workers=has_workers)).seen_from(view.job).next_step
