"""The next step for a user who looks at one job: that of its result, once the job has ended."""

import logging
from pathlib import Path

from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.results.inbox import BranchInbox, read_inbox_of
from codeconvoy.orchestrator.views.results.next_step import NextStep
from codeconvoy.orchestrator.views.results.result_goals import follow_goals
from codeconvoy.schemas.errors import ConvoyError
from codeconvoy.schemas.job.state import JobState

logger = logging.getLogger(__name__)


async def read_ended_result(fleet: Fleet, job: JobState, directory: Path) -> BranchInbox | None:
    """Return the result of a job; None if the job is open, has no result, or that can't be read now."""
    if not job.ended:
        return None
    try:
        return await read_inbox_of(fleet, job, directory)
    except (ConvoyError, RedisError) as error:  # the job's own report is still right
        logger.info("the result of job %s can't be read: %s", job.job_id, error)
        return None


def step_of(view: JobView, inbox: BranchInbox | None, *, has_workers: bool = True) -> NextStep:
    """Return the next step of a job's result. Without that, the job counts as a result of its own."""
    if inbox is None:
        inbox = BranchInbox(
            repository="",
            branch="",
            is_current=False,
            is_local=True,
            views=[view],
            history=follow_goals([view], {}, ""),
            workspaces={},
            has_workers=has_workers,
        )
    return inbox.next_step
