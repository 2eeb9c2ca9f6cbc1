"""The lines about a job's workers: which model servers they call, and why nothing happens."""

from collections.abc import AsyncIterator

from codeconvoy.orchestrator.cli.common import plain
from codeconvoy.orchestrator.cli.job_view import Look, standstill
from codeconvoy.orchestrator.cli.outages import read_patiently
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.presence import presence_of, running_workers
from codeconvoy.orchestrator.job_file.loading import roles_asked
from codeconvoy.schemas.job_spec import JobSpec


async def server_lines(fleet: Fleet, spec: JobSpec, *, is_own_fleet: bool = False) -> AsyncIterator[str]:
    """Yield a line for each role of a job that calls a model, and for each price that has to be assumed.

    On a fleet on demand, a worker that is still starting has this command's environment. One that is running
    may have that of another terminal.
    """
    roles = [name for name in roles_asked(spec) if name in fleet.roles]
    running = await read_patiently(lambda: running_workers(fleet, roles))
    for name in roles:
        presence = running.get(name) or presence_of(fleet.roles[name])
        if presence.servers:
            source = "" if is_own_fleet or name in running else " (by the settings here; no worker runs yet)"
            yield plain(f"Role {name} calls {', then '.join(presence.servers)}{source}")
        for assumption in presence.assumptions if spec.budget.usd else ():
            yield plain(f"Note: {assumption}. Set the options price_in and price_out of role {name}")


async def explain_standstill(fleet: Fleet, look: Look | None) -> str:
    """Return what keeps a job from going on."""
    return standstill(look, await read_patiently(lambda: running_workers(fleet, fleet.all_roles())))
