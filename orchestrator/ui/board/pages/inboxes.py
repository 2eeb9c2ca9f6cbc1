"""Reads the result of each branch for the board's pages, and caches it.

A result is read again when the fleet's state or a git branch has changed, or every `BUSY_MS` while a job is
open.
"""

import asyncio
from collections.abc import Sequence
from functools import partial

from codeconvoy.orchestrator.ui.board.visit import Visit
from codeconvoy.orchestrator.views.results.inbox import BranchInbox, by_job, read_inbox_of, read_inboxes
from codeconvoy.orchestrator.views.results.user_branch import UserRepository
from codeconvoy.schemas.job.state import JobState

BUSY_MS = 2_000
"""How long results stay cached while jobs are open, since the logs then move all the time."""


async def read_result_of(visit: Visit, job: JobState) -> BranchInbox | None:
    """Return the result that a job is part of; None if the job only plans or answers."""
    inbox = by_job(await read_results(visit, await visit.jobs())).get(job.job_id)
    return inbox or await read_inbox_of(visit.fleet, job)


async def is_quiet(visit: Visit) -> bool:
    """Return whether all jobs have ended, so that a page can be refreshed rarely.

    While a job is open, a page may show a slightly outdated cached result, and has to be rendered again soon.
    """
    return all(job.ended for job in await visit.jobs())


async def read_results(visit: Visit, jobs: Sequence[JobState]) -> Sequence[BranchInbox]:
    repositories = sorted({job.spec.repository for job in jobs if job.spec})
    tips = await asyncio.to_thread(lambda: [UserRepository(name).tips() for name in repositories])
    ended = [job for job in jobs if job.ended]
    moment = visit.offsets if len(ended) == len(jobs) else visit.fleet.now() // BUSY_MS
    version = moment, tuple(job.job_id for job in jobs), len(ended), tuple(tips)
    return await visit.session.cached(
        ("results", jobs is await visit.jobs()), version, partial(read_inboxes, visit.fleet, jobs)
    )
