"""The page of a change: who has made it, why, at what cost, and its diff."""

from collections.abc import Sequence

from codeconvoy.orchestrator.ui.board.diffs import FileDiff, split_diff
from codeconvoy.orchestrator.ui.board.pages.diff import diff_section, recipient_of
from codeconvoy.orchestrator.ui.board.review.shown import read_author_review
from codeconvoy.orchestrator.ui.board.visit import NotFound, PageView, Visit
from codeconvoy.orchestrator.views.history.changes import diff_of_change
from codeconvoy.orchestrator.views.jobs.job_view import read_job_views
from codeconvoy.schemas.events import Usage
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.workers.job_projection.job_search import jobs_for_task
from codeconvoy.workers.result.goals import agents_of_changes
from codeconvoy.workers.runtime.projection.protocol import Change


async def show(visit: Visit) -> PageView:
    fleet = visit.fleet
    workspace = visit.given["workspace"]
    number = visit.number("change")
    changes = await fleet.workspaces().changes(workspace, max(0, number - 1), number)
    if not changes:
        raise NotFound("change", f"workspace {workspace!r} has no change {number}", "A job's page lists them")
    (change,) = changes

    async def read_usage() -> Usage | None:
        record = await fleet.records().proposal(workspace, change.offset)
        if record is not None and isinstance(record.payload, Proposed):
            return record.payload.usage
        return None

    job = await fleet.jobs().job(change.job_id) if change.job_id else None
    state = job.tasks.get(change.task_id) if job else None
    recipient = recipient_of(job, state) if job and state else None
    if state and state.task.carried:
        agents = agents_of_changes(await jobs_for_task(fleet.jobs(), state.task.goal_id))
        recipient = recipient_of(*agents[change.task_id]) if change.task_id in agents else None
    diff = diff_section(visit, "change", await read_diff(visit, workspace, change))
    values = {
        "workspace": workspace,
        "change": change,
        "job": job,
        "job_status": (await read_job_views(fleet, [job]))[0].status if job else "",
        "state": state,
        "recipient": recipient,
        "review": await read_author_review(visit, recipient, [diff]),
        "usage": await visit.from_log(("usage", workspace, number), change.offset, read_usage),
        "diff": diff,
    }
    return PageView("change.html", f"Change {number}", values)


async def read_diff(visit: Visit, workspace: str, change: Change) -> Sequence[FileDiff]:

    async def read() -> Sequence[FileDiff]:
        return split_diff(await diff_of_change(visit.fleet.files(), workspace, change))

    return await visit.from_log(("diff", workspace, change.number), change.offset, read)
