"""The settings that the git worker has read for a job, and how they complete that job."""

from itertools import cycle
from typing import Any, Self

import msgspec
from msgspec.structs import replace

from codeconvoy.schemas.job_spec import Budget, GivenSettings, JobSpec, TaskSpec
from codeconvoy.schemas.parts.agent_choice import PARTS, AgentWish
from codeconvoy.schemas.parts.named_checks import ProjectCheck
from codeconvoy.schemas.parts.services import ServiceSpec

SETTINGS_FILE = "convoy.toml"
UNKNOWN_ROLE = ""
"""Stands for the agents of a job's `goals` until its settings have been read."""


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
    """The further settings of a new job for coding agents. Jobs that continue it keep its limits."""

    agents: tuple[str, ...]
    model: str
    usd: float
    limits: JobLimits
    is_deadline_given: bool = False
    """See `JobSpec.is_deadline_given`."""
    is_unlimited: bool = False
    """The file has `budget = 0`."""
    effort: str = ""
    from_file: tuple[str, ...] = ()
    """The names of settings that follow convoy.toml if that file changes. They depend on the kind of job.

    For a job of `goals`: those of `agent`, `model` and `effort` that the user has not given. They become
    `GivenSettings.from_file`.

    For a job that names its agents (`GivenSettings.awaits_file`): the check settings that have the same value
    in the job and in the file, such as `check`. They leave `GivenSettings.names`, so they override nothing.
    """


class JobSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The settings that a job takes from convoy.toml, unless its user has overridden them."""

    directory: str
    """The job's directory, which the user may have renamed since an earlier job."""
    checks: CheckSettings | None = None
    """None: there is no such file, so the job keeps the settings that it came with."""
    goals: GoalSettings | None = None


OVERRIDABLE = (*PARTS, "budget", *CheckSettings.__struct_fields__, *JobLimits.__struct_fields__)
"""The fields of a job that override a key of convoy.toml. Of `budget`, that is only `usd`."""


def with_settings(spec: JobSpec, settings: JobSettings) -> JobSpec:
    """Return the job completed with the settings of convoy.toml, except those that its user has given."""
    given = spec.given or GivenSettings()
    if given.awaits_file and (goals := settings.goals) is not None:
        given = replace(given, names=tuple(name for name in given.names if name not in goals.from_file))
    if spec.purpose.is_continuation:
        spec = replace(spec, directory=settings.directory)
    if (checks := settings.checks) is not None:
        # A job that has never had a check must not remove the one that other jobs have given its workspace.
        follows_check = "check" not in given.names and bool(spec.check or checks.check)
        if follows_check and spec.purpose.is_continuation:
            spec = replace(spec, retry=replace(spec.retry, replaces_check=True))
        spec = replace(spec, setup=None, **checks.without(given))
    if settings.goals is not None and spec.awaits_settings:
        spec = _with_limits_and_models(spec, settings.goals, given)
        if spec.goals:
            return _with_tasks(spec, settings.goals, given)
    return replace(spec, given=replace(given, awaits_file=False)) if given.awaits_file else spec


def _with_limits_and_models(spec: JobSpec, settings: GoalSettings, given: GivenSettings) -> JobSpec:
    if "budget" not in given.names:
        spec = replace(spec, budget=_choose_budget(spec.budget, settings, given))
    if "deadline_seconds" not in given.names:
        spec = replace(spec, is_deadline_given=settings.is_deadline_given)
    if settings.model:
        spec = replace(spec, models=dict.fromkeys(settings.agents, settings.model) | spec.models)
    if settings.effort:
        spec = replace(spec, efforts=dict.fromkeys(settings.agents, settings.effort) | spec.efforts)
    return replace(spec, **settings.limits.without(given))


def _with_tasks(spec: JobSpec, settings: GoalSettings, given: GivenSettings) -> JobSpec:
    """Give each goal an agent. The agents of a plan or of a campaign share the tasks that it will make."""
    if spec.plans_goals or spec.until:
        pipeline = replace(spec.pipeline, generate=tuple(dict.fromkeys(settings.agents)))
        spec = replace(spec, pipeline=pipeline, planner=settings.agents[0] if spec.plans_goals else "")
    else:
        spec = replace(spec, tasks=_tasks_of_goals(spec, settings.agents))
    given = replace(given, is_from_command=False, goal_details=(), from_file=settings.from_file)
    return replace(spec, goals=(), given=given)


def _choose_budget(submitted: Budget, settings: GoalSettings, given: GivenSettings) -> Budget:
    """Return the file's budget, or else the default if an agent of the job calls a model."""
    if settings.usd or settings.is_unlimited:
        return submitted.with_usd(settings.usd)
    if given.awaits_file:  # its agents were known when it got the default
        return submitted
    if submitted.is_default and any(map(given.fleet_agents.get, settings.agents)):
        return submitted
    return submitted.with_usd(None)


def listed_tasks(spec: JobSpec) -> tuple[TaskSpec, ...]:
    """Return a job's `tasks` or, if its `goals` have not become tasks yet, a task for each goal."""
    if not spec.goals or spec.plans_goals or spec.until:
        return spec.tasks
    return _tasks_of_goals(spec, spec.agent or (UNKNOWN_ROLE,))


def _tasks_of_goals(spec: JobSpec, agents: tuple[str, ...]) -> tuple[TaskSpec, ...]:
    return tuple(
        TaskSpec(role=role, goal=goal, id=details.id, attachments=details.attachments)
        for goal, details, role in zip(spec.goals, spec.goal_details, cycle(agents))
    )


def with_agent_wish(spec: JobSpec, wish: AgentWish) -> JobSpec:
    """Return a job of `goals` with the agents, model and effort that override its convoy.toml."""
    values: dict[str, Any] = {"agent": tuple(wish.agents) or None, "model": wish.model, "effort": wish.effort}
    values = {name: value for name, value in values.items() if value is not None}
    given = spec.given or GivenSettings()
    given = replace(given, names=tuple(name for name in OVERRIDABLE if name in (*given.names, *values)))
    if values.get("agent", spec.agent) != spec.agent:  # another agent does not know this one's model
        spec = replace(spec, model="")
    return replace(spec, given=given, **values)


def with_budget(spec: JobSpec, usd: float | None) -> JobSpec:
    """Return a job with a budget that convoy.toml does not replace. None leaves it to the fleet."""
    given = spec.given
    if given and spec.awaits_settings:
        names = tuple(name for name in OVERRIDABLE if name in (*given.names, "budget"))
        given = replace(given, names=names)
    return replace(spec, given=given, budget=spec.budget.with_usd(usd))
