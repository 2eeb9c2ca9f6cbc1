"""The table of a group's targets."""

from codeconvoy.orchestrator.ui.board.visit import PageView, Visit
from codeconvoy.orchestrator.views.groups.applied_targets import read_applied_targets
from codeconvoy.orchestrator.views.groups.group import view_group, with_delays
from codeconvoy.orchestrator.views.pull_requests.pull_status import read_group_pulls
from codeconvoy.schemas.errors import BadInput


async def show(visit: Visit) -> PageView:
    job = await visit.job()
    spec = job.membership.group
    group = await visit.fleet.jobs().group(job.owner, spec.name) if spec else None
    if group is None:
        raise BadInput("job", "it is in no group", "`convoy run --each` starts one")
    pulls = await read_group_pulls(visit.fleet.jobs(), group)
    applied = await read_applied_targets(visit.fleet, group, pulls)
    view = await with_delays(visit.fleet, view_group(group, pulls, applied=applied))
    return PageView("group.html", f"Group {group.spec.name}", {"view": view})
