"""Completes the job of a retry, a follow-up or an update. These commands differ only in their goals."""

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.project.current_settings import (
    with_current_settings,
    with_merged_settings,
)
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.options.table import CHECK_SETTINGS
from codeconvoy.workers.result.directories import directory_check, jobs_in, latest_by_directory
from codeconvoy.workers.result.goals import origins_of
from codeconvoy.workers.result.identity import read_followed, redirect_successor
from codeconvoy.workers.runtime.projection.job_search import jobs_around
from codeconvoy.workers.runtime.projection.protocol import WorkspaceView


async def plan_successor(
    fleet: Fleet, job: JobState, spec: JobSpec, usd: float | None = None, *, follows_user: bool = True
) -> JobSpec:
    """Give a job that continues an earlier one its branch's present name and settings, and any new budget.

    Raises:
        BadInput: the branch's convoy.toml is invalid.
    """
    spec = await redirect_successor(fleet.workspaces(), job, spec)
    spec = await _with_settings(fleet, job, spec, follows_user=follows_user)
    if job.spec and job.imported and (view := await read_followed(fleet.workspaces(), job.spec.workspace)):
        spec = await with_checks_of(fleet, view, spec, follows_user=follows_user)
    if usd is None:
        return spec
    return replace(spec, budget=replace(spec.budget, usd=usd))


async def _with_settings(fleet: Fleet, job: JobState, spec: JobSpec, *, follows_user: bool) -> JobSpec:
    if spec.pull_request is None:
        return await with_current_settings(job, spec, fleet.cache)
    return await with_merged_settings(fleet.workspaces(), job, spec, fleet.cache, follows_user=follows_user)


async def with_checks_of(fleet: Fleet, view: WorkspaceView, spec: JobSpec, *, follows_user: bool) -> JobSpec:
    """Give a job the present checks of a workspace's other directories, and the one that it borrows.

    Raises:
        BadInput: the convoy.toml of such a directory is invalid.
    """
    jobs = await jobs_around(fleet.jobs(), workspaces=[view.name])
    origins = origins_of(view, await fleet.workspaces().changes(view.name), jobs)
    borrows = view.base.check and not (spec.check or spec.retry.replaces_check)
    own = None if borrows else spec.directory
    checks = {}
    for origin, earlier in latest_by_directory((*origins, *jobs_in(view.name, jobs))).values():
        if earlier.directory != own:
            settings = {key: getattr(earlier, key) for key in (*CHECK_SETTINGS, "directory", "given")}
            # The job's own ref may be the result branch, which has the agents' copy of the file.
            other = replace(spec, ref=view.base.ref, **settings)
            other = await _with_settings(fleet, origin, other, follows_user=follows_user)
            if other.directory != own:  # it may have been renamed
                checks[other.directory] = directory_check(other.check, other)
    return replace(spec, retry=replace(spec.retry, other_checks=tuple(checks.values())))
