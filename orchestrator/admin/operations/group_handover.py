"""Keeps a group's limits and spending when some of its jobs are erased, also while it is at work."""

import uuid
from collections.abc import Awaitable, Callable, Sequence, Set
from contextlib import suppress

from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.client_records import SOURCE, write
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.service.job_queue import LOCK_SECONDS, admission_lock
from codeconvoy.orchestrator.views.pull_requests.pull_status import read_group_pulls
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.group.erased import ErasedGroup, erase_group, outlives_jobs
from codeconvoy.schemas.group.history import plan_handover
from codeconvoy.schemas.group.life import plan_group
from codeconvoy.schemas.group.record import GroupMember, JobGroup, member_of
from codeconvoy.schemas.job_facts import GroupChanged
from codeconvoy.workers.job_projection.stored_jobs import StoredJobs


async def read_groups(projection: StoredJobs, job_ids: Set[str]) -> Sequence[JobGroup]:
    """Return the groups of some jobs. They include those that have left the working set."""
    tickets: dict[tuple[str, str], set[str]] = {}
    for member in filter(None, map(member_of, await projection.load(job_ids))):
        tickets.setdefault((member.owner, member.group.name), set()).add(member.ticket)
    groups = [await projection.group(owner, name, tickets=keys) for (owner, name), keys in tickets.items()]
    return [group for group in groups if group]


async def find_heir(projection: StoredJobs, group: JobGroup, erased: Set[str]) -> GroupMember | None:
    """Return a job of the group that stays, from outside its working set if there is no other."""
    if staying := [member for member in group.members if member.job_id not in erased]:
        return staying[-1]
    if not group.history.number:  # no job has left the working set
        return None
    for member in filter(None, map(member_of, await projection.jobs())):
        is_in_group = (member.owner, member.group.name) == (group.owner, group.spec.name)
        if is_in_group and member.job_id not in erased:
            return member
    return None


async def hand_on_group(
    fleet: Fleet, seen: JobGroup, erased: Set[str], read_jobs: Callable[[], Awaitable[StoredJobs]]
) -> ErasedGroup | None:
    """Add the costs of some jobs to their group's history, and give that to a job that stays.

    If none stays, the last job gets it, so that no cost counts twice if the command is interrupted. In that
    case, return the group's totals, which the caller has to keep in a mark.

    Git workers extend the history too. So this takes their lock, and reads the group again at the log's end.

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
        group = await projection.group(seen.owner, seen.spec.name, ends, tickets)
        if group is None:
            return None
        heir = await find_heir(projection, group, erased)
        if heir is None and not outlives_jobs(group):
            return None
        holder = heir or group.members[-1]
        history = group.history
        steps = plan_group(group, await read_group_pulls(projection, group))
        writer = fleet.facts(SOURCE)
        for facts in plan_handover(group, steps, erased, holder):
            await lock.reacquire()  # raises if the lock has expired
            now = fleet.now()
            await write(fleet, [writer.outgoing(job, uuid.uuid4().hex, facts[job], now) for job in facts])
            if isinstance(fact := facts.get(holder.job_id), GroupChanged) and fact.history:
                history = fact.history
        return None if heir else erase_group(holder, history)
    finally:
        with suppress(RedisError):  # it expires
            await lock.release()
        await reader.close()
