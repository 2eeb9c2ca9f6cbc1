"""Completes the job of a retry, a follow-up or an update. These commands differ only in their goals."""

import asyncio
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.project.overrides import with_corrections, with_uncommitted_settings
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job.life_cycle.preflight import preflight_of
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_settings import with_budget
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.workers.git.source import open_source
from codeconvoy.workers.result.directories import with_given
from codeconvoy.workers.result.identity import redirect_successor


async def plan_successor(fleet: Fleet, job: JobState, spec: JobSpec, usd: float | None = None) -> JobSpec:
    """Complete `spec`, a retry, follow-up or update of `job`, with what has changed since that job.

    The spec gets the present name of the branch, the user's local edits of convoy.toml, and the budget `usd`.
    """
    spec = await redirect_successor(fleet.workspaces(), job, spec)
    spec = await asyncio.to_thread(_with_overrides, job, spec, fleet.cache)
    return spec if usd is None else with_budget(spec, usd)


def _with_overrides(job: JobState, spec: JobSpec, cache: Path) -> JobSpec:
    with suppress(BadInput, Unavailable):  # perhaps only the workers can read the repository
        if spec.given is None:
            spec = with_given(open_source(spec.repository, "HEAD", cache).repo, job, spec)
        if spec.pull_request is None:  # its settings change only through commits that reach its branch
            spec = with_uncommitted_settings(spec, cache)
        if (trial := preflight_of(job)) and not trial.executed:
            spec = with_corrections(open_source(spec.repository, spec.ref, cache), job, spec)
    if spec.given is None:
        return spec
    return replace(spec, given=replace(spec.given, is_complete=True))
