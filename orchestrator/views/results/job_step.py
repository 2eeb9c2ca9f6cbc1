"""The next step for a user who looks at one job: that of its result, once the job has ended."""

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
    """Return what `read_result` does, but None if the job is open."""
    return await read_result(fleet, job, directory) if job.ended else None


async def read_result(fleet: Fleet, job: JobState, directory: Path | None = None) -> BranchInbox | None:
    """Return the result of a job; None if the job has no result, or that can't be read now.

    `directory` is where the user is. Without it, the commands of the result name their jobs.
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
    inbox = await read_result(fleet, job, directory) if job and job.tally.changes else None
    return {goal.goal_id for goal in inbox.history if goal.status is GoalStatus.APPLIED} if inbox else set()


def step_of(view: JobView, inbox: BranchInbox | None, *, has_workers: bool = True) -> NextStep:
    """Return the next step of a job's result. Without that, the job counts as a result of its own."""
    return (inbox or lone_result(view, has_workers=has_workers)).seen_from(view.job).next_step
