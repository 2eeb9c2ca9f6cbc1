"""The settings that the git worker has read for a job, and how they complete that job."""

from itertools import cycle
from typing import Any, Self

import msgspec
from msgspec.structs import replace

from codeconvoy.schemas.job_spec import GivenSettings, JobSpec, TaskSpec
from codeconvoy.schemas.named_checks import ProjectCheck
from codeconvoy.schemas.services import ServiceSpec


class _Fields(msgspec.Struct, frozen=True, kw_only=True):
    """Base of records whose fields are those of a job."""

    @classmethod
    def of(cls, source: object) -> Self:
        return cls(**{name: getattr(source, name) for name in cls.__struct_fields__})

    def without(self, given: GivenSettings) -> dict[str, Any]:
        return {name: getattr(self, name) for name in self.__struct_fields__ if name not in given.names}


class CheckSettings(_Fields, frozen=True, kw_only=True):
    """The settings that decide whether work is accepted. Each job of a result reads them again."""

    check: ProjectCheck = ""
    check_report: str = ""
    recheck: str = ""
    fresh_check: bool = True
    prepare: str = ""
    prepare_inputs: tuple[str, ...] = ()
    services: dict[str, ServiceSpec] = {}
    hooks: str = ""
    protect: tuple[str, ...] = ()


class JobLimits(_Fields, frozen=True, kw_only=True):
    """The limits that convoy.toml can set, besides the budget."""

    parallel: int
    max_rounds: int
    deadline_seconds: int
    task_deadline_seconds: int


class GoalSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The further settings of a job with `goals`. Jobs that continue it keep them."""

    agents: tuple[str, ...]
    model: str
    usd: float
    limits: JobLimits


class JobSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The settings of convoy.toml, below the user's overrides."""

    directory: str
    """The job's directory, which the user may have renamed since an earlier job."""
    checks: CheckSettings | None = None
    """None: there is no such file, so the job keeps the settings that it came with."""
    goals: GoalSettings | None = None


OVERRIDABLE = ("agent", "model", "budget", *CheckSettings.__struct_fields__, *JobLimits.__struct_fields__)
"""The fields of a job that override a key of convoy.toml. Of `budget`, that is only `usd`."""


def with_settings(spec: JobSpec, settings: JobSettings) -> JobSpec:
    """Return a job with the settings that its user has not given."""
    given = spec.given or GivenSettings()
    if spec.purpose.is_continuation:
        spec = replace(spec, directory=settings.directory)
    if (checks := settings.checks) is not None:
        # A job that has never had a check must not remove the one that other jobs have given its workspace.
        follows_check = "check" not in given.names and bool(spec.check or checks.check)
        if follows_check and spec.purpose.is_continuation:
            spec = replace(spec, retry=replace(spec.retry, replaces_check=True))
        spec = replace(spec, setup=None, **checks.without(given))
    if spec.goals and settings.goals is not None:
        return _with_tasks(spec, settings.goals, given)
    return spec


def _with_tasks(spec: JobSpec, settings: GoalSettings, given: GivenSettings) -> JobSpec:
    """Give each goal an agent."""
    if "budget" not in given.names:
        spec = replace(spec, budget=replace(spec.budget, usd=settings.usd))
    if settings.model:
        spec = replace(spec, models=dict.fromkeys(settings.agents, settings.model) | spec.models)
    tasks = tuple(TaskSpec(role=role, goal=goal) for goal, role in zip(spec.goals, cycle(settings.agents)))
    return replace(spec, goals=(), tasks=tasks, **settings.limits.without(given))
