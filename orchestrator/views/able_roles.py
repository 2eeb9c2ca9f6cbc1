"""Finds out which roles have no worker for a new job, and why."""

import asyncio
from collections.abc import Mapping, Sequence

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.pools import fleet_pools
from codeconvoy.orchestrator.fleet.presence import running_roles
from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.roles.factory import check_declared


async def why_roles_cannot_run(
    fleet: Fleet, roles: Sequence[str], *, starts_workers: bool
) -> Mapping[str, str]:
    """Map each of `roles` that can't work now to the reason and its remedy.

    Without `starts_workers`, a role needs a running worker. With it, as in a fleet on demand, a missing
    worker will be started on this machine, so the role only has to be known and correctly set up. The agent's
    program is not run here, since that takes seconds. The worker tries it before a job is submitted.
    """
    pools = await fleet_pools(fleet)
    running = await running_roles(fleet.redis, fleet.redis_prefix, roles, ("", *pools.names))
    absent = [name for name in roles if name not in running]
    if not starts_workers:
        return {name: f"No worker is running. Start one: convoy worker {name}" for name in absent}
    reasons = await asyncio.gather(*(asyncio.to_thread(_why_role_cannot_run, fleet, name) for name in absent))
    return {name: reason for name, reason in zip(absent, reasons, strict=True) if reason}


def _why_role_cannot_run(fleet: Fleet, name: str) -> str:
    if name not in fleet.roles:
        return "There is no such role. `convoy roles` lists them"
    try:
        check_declared(fleet.roles[name], fleet.credentials)
    except BadInput as error:
        return f"{error.reason}. {error.remedy}"
    return ""
