"""Keeps a group's totals correct when `convoy forget` or `prune` erases some of its jobs.

The group may be running meanwhile. `schemas.group.fold` has the rules.
"""

from collections.abc import Awaitable, Callable, Iterable, Sequence, Set
from contextlib import suppress

from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.client_records import write_fact
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.service.job_queue import LOCK_SECONDS, admission_lock
from codeconvoy.orchestrator.views.pull_requests.pull_status import read_group_pulls
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.group.fold import keep_budget
from codeconvoy.schemas.group.life import plan_group
from codeconvoy.schemas.group.record import JobGroup, member_of
from codeconvoy.schemas.group.totals import plan_erasure
from codeconvoy.schemas.job_facts import GroupEmptied
from codeconvoy.schemas.topics import group_key
from codeconvoy.workers.job_projection.stored_jobs import StoredJobs


async def read_groups(projection: StoredJobs, job_ids: Set[str]) -> Sequence[JobGroup]:
    """Return the groups to which these jobs belong, with those jobs' tickets even if they are finished."""
    tickets: dict[tuple[str, str], set[str]] = {}
    for member in filter(None, map(member_of, await projection.load(job_ids))):
        tickets.setdefault((member.owner, member.group.name), set()).add(member.ticket)
    groups = [await projection.group(owner, name, tickets=keys) for (owner, name), keys in tickets.items()]
    return [group for group in groups if group]


async def record_costs(
    fleet: Fleet, seen: JobGroup, erased: Set[str], read_jobs: Callable[[], Awaitable[StoredJobs]]
) -> None:
    """Add the costs of some jobs to their group's totals.

    Git workers extend the totals too. So this takes their lock, and reads the group again at the log's end.

    Raises:
        Unavailable: the lock stays taken, or the projector does not reach the end of the log.
    """
    lock = admission_lock(fleet, seen.owner)
    if not await lock.acquire(blocking_timeout=2 * LOCK_SECONDS):
        raise Unavailable(f"group {seen.spec.name}", "a git worker keeps it locked", "Run this command again")
    reader = fleet.bus.reader()
    try:
        ends = await fleet.job_log_ends(reader).of_all()
        projection = await read_jobs()
        tickets = {member.ticket for member in seen.members if member.job_id in erased}
        if group := await projection.group(seen.owner, seen.spec.name, ends, tickets):
            steps = plan_group(group, await read_group_pulls(projection, group))
            await lock.reacquire()  # raises if the lock has expired
            await write_fact(fleet, group.key, plan_erasure(group, steps, erased))
    finally:
        with suppress(RedisError):  # it expires
            await lock.release()
        await reader.close()


async def empty_groups(fleet: Fleet, projection: StoredJobs, changed: Iterable[JobGroup] = ()) -> None:
    """Write `GroupEmptied` for each group that has no job left, also if an earlier command was killed.

    `changed` are the groups whose records were just written, and which the projection may still lack.
    """
    records = await projection.group_records()
    groups = {group for group, record in records.items() if record != keep_budget(record)}
    groups.update((group.owner, group.spec.name) for group in changed)
    for owner, name in sorted(groups):
        if not await projection.has_group_job(owner, name):
            await write_fact(fleet, group_key(owner, name), GroupEmptied())
