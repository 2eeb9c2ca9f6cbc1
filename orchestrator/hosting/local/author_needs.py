"""Finds the agents' workers that a fleet on demand must start to rework goals of earlier jobs.

A goal that no longer fits the user's branch goes back to its author. No command can ask for that role in
advance: a job finds its earlier goals only while it runs, and the fleet itself starts the jobs of groups and
of pull requests. If such a worker can't start, that is reported to the job.
"""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress

from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.client_records import write_fact
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.hosting.local.reservations import FleetRequest
from codeconvoy.schemas.errors import BusError, Unavailable
from codeconvoy.schemas.job.state import SERVICE_ROLES, JobState
from codeconvoy.schemas.job_facts import RoleUnavailable
lazy from codeconvoy.orchestrator.job_file.loading import roles_asked
lazy from codeconvoy.orchestrator.views.tasks.waiting import awaited_roles

_LOOK_SECONDS = 10.0


async def settle_authors(
    fleet: Fleet,
    requests: Sequence[FleetRequest],
    refusals: Mapping[str, str],
    roles_by_fix: Mapping[str, set[str]],
) -> dict[str, FleetRequest]:
    """Return the roles that running jobs wait for to rework earlier goals, so that the fleet starts them.

    If a role's worker can't start, write `RoleUnavailable` to the jobs that need it instead.

    Args:
        requests: the latest comes last. A job that none attends was interrupted, and must not spend money.
        refusals: the reason for each role whose worker can't start.
        roles_by_fix: the roles of each job that fixes a pull request. No command has checked them.

    Returns:
        For each role, the request whose environment its worker gets.
    """
    needed: dict[str, FleetRequest] = {}
    roles_by_job = dict(roles_by_fix)
    with suppress(Unavailable, BusError, RedisError, TimeoutError):  # the next look tries again
        async with asyncio.timeout(_LOOK_SECONDS):
            for job in await fleet.jobs().carrying_jobs():
                if (request := find_request(job, requests)) is not None:
                    authors = _awaited_authors(job)
                    needed |= dict.fromkeys(authors - refusals.keys(), request)
                    roles_by_job[job.job_id] = authors.union(roles_by_fix.get(job.job_id, ()))
            for job_id, roles in roles_by_job.items():
                for role in sorted(roles & refusals.keys()):
                    await write_fact(fleet, job_id, RoleUnavailable(role=role, reason=refusals[role]), role)
    return needed


def find_request(job: JobState, requests: Sequence[FleetRequest]) -> FleetRequest | None:
    names = {job.job_id, job.submissions.first.key.decode(errors="replace")}
    if job.membership.group is not None:
        names.add(job.membership.group.name)
    return next((request for request in reversed(requests) if names.intersection(request.attends)), None)


def _awaited_authors(job: JobState) -> set[str]:
    if job.spec is None or job.ends_as is not None:
        return set()
    return awaited_roles(job) - {*SERVICE_ROLES, *roles_asked(job.spec), *job.following.unavailable_roles}
