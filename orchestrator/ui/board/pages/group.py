"""The page of a group: its goal, the table of its targets, and the diffs of a pilot that awaits approval."""

import asyncio

from codeconvoy.orchestrator.actions.groups.next_job import read_wanted
from codeconvoy.orchestrator.ui.board.pages.result_diff import read_pilot_diff
from codeconvoy.orchestrator.ui.board.visit import LIVE_SECONDS, QUIET_SECONDS, PageView, Visit
from codeconvoy.orchestrator.views.groups.applied_targets import read_applied_targets
from codeconvoy.orchestrator.views.groups.group import count_held_by_pilot, view_group, with_delays
from codeconvoy.orchestrator.views.pull_requests.pull_status import read_group_pulls
from codeconvoy.orchestrator.views.titles import goal_of
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.group.record import JobGroup

MAX_DIFFS = 20


async def show(visit: Visit) -> PageView:
    group = await find_group(visit)
    pulls = await read_group_pulls(visit.fleet.jobs(), group)
    applied = await read_applied_targets(visit.fleet, group, pulls)
    view = await with_delays(visit.fleet, view_group(group, pulls, applied=applied))
    changed = {name for name, target in group.targets.items() if target.has_changes}
    rows = {row.job_id: row for row in view.targets if row.target in changed} if group.pilot else {}
    jobs = await visit.fleet.jobs().load(list(rows)[:MAX_DIFFS])
    diffs = await asyncio.gather(*(read_pilot_diff(visit, job) for job in jobs))
    values = {
        "view": view,
        "group": group,
        "goal": await _read_goal(visit, group),
        "held": count_held_by_pilot(group, pulls),
        "diffs": [(rows[job.job_id], diff) for job, diff in zip(jobs, diffs, strict=True)],
        "more_diffs": len(rows) - len(diffs),
    }
    seconds = LIVE_SECONDS if any(diff.is_reading for diff in diffs) else QUIET_SECONDS
    return PageView("group.html", f"Group {group.spec.name}", values, seconds)


async def find_group(visit: Visit) -> JobGroup:
    job = await visit.job()
    spec = job.membership.group
    group = await visit.fleet.jobs().group(job.owner, spec.name) if spec else None
    if group is None:
        raise BadInput("job", "it is in no group", "`convoy run --each` starts one")
    return group


async def _read_goal(visit: Visit, group: JobGroup) -> str:
    """Return the goal as it is wanted now. Empty for tickets, each of which has its own."""
    target = group.targets[group.members[-1].target]
    if target.ticket:
        return ""
    return goal_of(await read_wanted(visit.fleet.jobs(), target))
