"""Stops the clocks of interrupted jobs while a fleet on demand runs without their agents.

Suppose that one goal asks a question while another works, and the user runs `convoy down` and `convoy board`.
The board starts the orchestrator, but no agent. After an hour, the round of the second goal would be late,
and later the whole job would time out, together with its question.
"""

import asyncio
from collections.abc import Collection, Sequence
from contextlib import suppress

from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.client_records import write_facts
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.hosting.local.author_needs import find_request
from codeconvoy.orchestrator.hosting.local.reservations import FleetRequest
from codeconvoy.schemas.errors import BusError, Unavailable
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import WorkPaused
lazy from codeconvoy.orchestrator.views.tasks.waiting import awaited_roles

RENEW_SECONDS = 30.0
# A reason would stay on the screens after the agents have started. The screens name the missing workers.
_PAUSE = WorkPaused(reason="", seconds=90)
_LOOK_SECONDS = 10.0


async def pause_interrupted_jobs(
    fleet: Fleet, requests: Sequence[FleetRequest], running: Collection[str]
) -> None:
    """Write `WorkPaused` to each open job that waits for a role without a worker, to stop its clocks.

    `running` has the roles with a worker. A job is not paused if one of the commands' `requests` attends it.
    """

    def is_interrupted(job: JobState) -> bool:
        lacks_worker = job.ends_as is None and bool(awaited_roles(job).difference(running))
        return lacks_worker and find_request(job, requests) is None

    with suppress(Unavailable, BusError, RedisError, TimeoutError):  # the next look tries again
        async with asyncio.timeout(_LOOK_SECONDS):
            jobs = await fleet.jobs().recent(ended=0)
            await write_facts(fleet, {job.job_id: _PAUSE for job in jobs if is_interrupted(job)})
