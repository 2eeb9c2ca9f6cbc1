"""Finds the pull request that a new job's goals would join, so that its user can be asked first."""

import asyncio

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.schemas.job_spec import JobSpec, workspace_for, workspace_of_owner
from codeconvoy.schemas.pull_request.record import PullRecord
from codeconvoy.workers.consumers.git_worker.workspace_series import WorkspaceSeries, oldest_first
from codeconvoy.workers.git.source import open_source, ref_name
from codeconvoy.workers.result.identity import BranchFinder, series_of_ref


async def last_open_pull(fleet: Fleet, spec: JobSpec, owner: str) -> PullRecord | None:
    """Return the open pull request to which a new job's goals would be added; None if there is none.

    That is the latest pull request of `owner` for the job's ref, if it was open when it was last polled.
    """
    records = await fleet.jobs().open_pull_requests()
    if not records:
        return None
    workspaces = fleet.workspaces()
    source = await asyncio.to_thread(open_source, spec.repository, spec.ref, fleet.cache)
    ref = await asyncio.to_thread(ref_name, source, spec.ref)
    finder = BranchFinder()
    spelled = workspace_for(spec.repository, spec.ref)
    firsts = await series_of_ref(workspaces, finder.repository(spec.repository), ref, spelled)
    firsts += [workspace_of_owner(first, owner) for first in firsts]
    several = [WorkspaceSeries(workspaces, source, finder, ref, first) for first in firsts]
    for series in several:
        await series.read_ends()
        await series.read_last_of(owner, "", lambda view: view.is_for_forge)
    own = [view for view in oldest_first(several) if view.base.owner == owner and view.is_for_forge]
    if own and own[-1].has_pull_request:
        return records.get(own[-1].name)
    return None
