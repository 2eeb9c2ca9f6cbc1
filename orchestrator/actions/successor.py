"""Completes the job of a retry, a follow-up or an update. These commands differ only in their goals."""

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.project.current_settings import (
    with_current_settings,
    with_merged_settings,
)
from codeconvoy.orchestrator.actions.project.defaults import CHECK_SETTINGS
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.schemas.gate_records import DirectoryCheck
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.workers.result.directories import directory_check, latest_by_directory
from codeconvoy.workers.result.goals import origins_of
from codeconvoy.workers.result.identity import redirect_successor
from codeconvoy.workers.runtime.projection.job_search import jobs_around


async def plan_successor(
    fleet: Fleet, job: JobState, spec: JobSpec, usd: float | None = None, *, follows_user: bool = True
) -> JobSpec:
    """Give a job that continues an earlier one its branch's present name and settings, and any new budget.

    Raises:
        BadInput: the branch's convoy.toml is invalid.
    """
    spec = await redirect_successor(fleet.workspaces(), job, spec)
    spec = await _with_settings(fleet, job, spec, follows_user=follows_user)
    other_checks = await read_other_checks(fleet, job, spec, follows_user=follows_user)
    spec = replace(spec, retry=replace(spec.retry, other_checks=other_checks))
    if usd is None:
        return spec
    return replace(spec, budget=replace(spec.budget, usd=usd))


async def _with_settings(fleet: Fleet, job: JobState, spec: JobSpec, *, follows_user: bool) -> JobSpec:
    if spec.pull_request is None:
        return await with_current_settings(job, spec, fleet.cache)
    return await with_merged_settings(fleet.workspaces(), job, spec, fleet.cache, follows_user=follows_user)


async def read_other_checks(
    fleet: Fleet, job: JobState, spec: JobSpec, *, follows_user: bool
) -> tuple[DirectoryCheck, ...]:
    """Return the present checks of the other directories in which jobs of the same workspace began."""
    if job.spec is None or job.imported is None:
        return ()
    name = job.spec.workspace
    jobs = await jobs_around(fleet.jobs(), job)
    beside = (other for other in jobs if other.imported and other.spec and other.spec.workspace == name)
    view = await fleet.workspaces().view(name)
    origins = origins_of(view, await fleet.workspaces().changes(name), jobs) if view else []
    checks = {}
    for origin, earlier in latest_by_directory((*origins, *beside)).values():
        if earlier.directory != spec.directory:
            settings = {key: getattr(earlier, key) for key in (*CHECK_SETTINGS, "directory", "given")}
            other = await _with_settings(fleet, origin, replace(spec, **settings), follows_user=follows_user)
            checks[other.directory] = directory_check(other.check, other)
    checks.pop(spec.directory, None)  # it had another name before
    return tuple(checks.values())
