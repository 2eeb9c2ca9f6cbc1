"""Finds the targets of a group whose results the user has merged with git.

Kafka has no record of such a merge yet, so the repositories are asked.
"""

from collections.abc import Mapping

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.views.results.inbox import read_inboxes
from codeconvoy.schemas.group.life import plan_group
from codeconvoy.schemas.group.record import JobGroup
from codeconvoy.schemas.group.states import TargetState
from codeconvoy.schemas.pull_request.record import PullRecord
from codeconvoy.workers.job_projection.job_search import latest_first


async def read_applied_targets(fleet: Fleet, group: JobGroup, pulls: Mapping[str, PullRecord]) -> set[str]:
    """Return the names of the targets that are recorded as ready, but are merged already.

    A target is merged if the user's branch in its repository has all changes of the target's workspace.
    """
    steps = plan_group(group, pulls)
    ready = {
        name: target
        for name, target in group.targets.items()
        if steps[name].state is TargetState.READY and not target.latest.wants_pull
    }
    if not ready:
        return set()
    jobs = await fleet.jobs().load([job.job_id for target in ready.values() for job in target.attempt])
    inboxes = await read_inboxes(fleet, latest_first(jobs))
    applied = {name for inbox in inboxes for name in inbox.applied_workspaces}
    return {name for name, target in ready.items() if target.workspace in applied}
