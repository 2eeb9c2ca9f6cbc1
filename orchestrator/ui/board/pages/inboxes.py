"""Reads the results of the user's branches for pages, and again only if a log or a branch has moved."""

import asyncio
from collections.abc import Sequence
from functools import partial

from codeconvoy.orchestrator.ui.board.visit import Visit
from codeconvoy.orchestrator.views.results.inbox import BranchInbox, read_inboxes
from codeconvoy.orchestrator.views.results.user_branch import UserRepository
from codeconvoy.schemas.job.state import JobState

BUSY_MS = 2_000
"""How long results stay cached while jobs are open, since the logs then move all the time."""


async def read_results(visit: Visit, jobs: Sequence[JobState]) -> Sequence[BranchInbox]:
    repositories = sorted({job.spec.repository for job in jobs if job.spec})
    tips = await asyncio.to_thread(lambda: [UserRepository(name).tips() for name in repositories])
    ended = [job for job in jobs if job.ended]
    moment = visit.offsets if len(ended) == len(jobs) else visit.fleet.now() // BUSY_MS
    version = moment, tuple(job.job_id for job in jobs), len(ended), tuple(tips)
    return await visit.session.cached(
        ("results", jobs is await visit.jobs()), version, partial(read_inboxes, visit.fleet, jobs)
    )
