"""Recognises the job of an old log when a command submits it again under the same key."""

from msgspec.structs import replace

from codeconvoy.schemas.job_settings import CheckSettings, GoalSettings, JobLimits, JobSettings, with_settings
from codeconvoy.schemas.job_spec import JobSpec


def in_long_form(spec: JobSpec, earlier: JobSpec) -> JobSpec:
    """Return `spec` as clients before 0.6.0 would have sent it, so that it can be compared with `earlier`.

    Those clients turned `goals` into tasks, and filled in the settings. The settings are taken from
    `earlier`, the job on the old log.
    """
    agents = spec.agent or tuple(task.role for task in earlier.tasks) or earlier.pipeline.generate
    if earlier.goals or not agents:
        return spec
    goals = GoalSettings(
        agents=agents,
        model=spec.model or earlier.models.get(agents[0], ""),
        usd=earlier.budget.usd,
        limits=JobLimits.of(earlier),
        is_unlimited=earlier.budget.is_unlimited,
        effort=spec.effort,
    )
    settings = JobSettings(directory=spec.directory, checks=CheckSettings.of(earlier), goals=goals)
    return replace(with_settings(spec, settings), agent=(), model="", effort="", given=earlier.given)
