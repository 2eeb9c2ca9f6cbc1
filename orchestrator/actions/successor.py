"""Completes the job of a retry, a follow-up or an update. These commands differ only in their goals."""

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.project.current_settings import (
    with_current_settings,
    with_merged_settings,
)
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.workers.result.identity import redirect_successor


async def plan_successor(fleet: Fleet, job: JobState, spec: JobSpec, usd: float | None = None) -> JobSpec:
    """Give a job that continues an earlier one its branch's present name and settings, and any new budget.

    Raises:
        BadInput: the branch's convoy.toml is invalid.
    """
    spec = await redirect_successor(fleet.workspaces(), job, spec)
    if spec.pull_request is None:
        spec = await with_current_settings(job, spec, fleet.cache)
    else:
        spec = await with_merged_settings(fleet.workspaces(), job, spec, fleet.cache)
    if usd is None:
        return spec
    return replace(spec, budget=replace(spec.budget, usd=usd))
