"""Validates a job's `goals`, and records what the git worker needs to fill in the job from convoy.toml.

The goals are checked only as far as that is possible without that file.
"""

from collections.abc import Iterator, Mapping

from msgspec.structs import replace

from codeconvoy.orchestrator.job_file.catching import caught
from codeconvoy.orchestrator.job_file.model_checks import takes_model
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_settings import OVERRIDABLE
from codeconvoy.schemas.job_spec import CAMPAIGN_SECONDS, JOB_SECONDS, GivenSettings, JobSpec, Pipeline
from codeconvoy.schemas.options.table import CHECK_SETTINGS
from codeconvoy.schemas.roles import Role, RoleKind
from codeconvoy.schemas.topics import MAX_TASKS_PER_JOB
from codeconvoy.workers.project_settings.goal_settings import check_agents


def resolve_goals(spec: JobSpec, roles: Mapping[str, Role]) -> JobSpec:
    """Return a job's spec with the fleet's coding agents, and the names of the settings that it overrides.

    The git worker needs these when it reads convoy.toml, which may name an agent, and it may have no roles
    file.
    """
    if not spec.goals:
        return _resolve_named_agents(spec, roles)
    given = spec.given or GivenSettings(names=_changed_fields(spec))
    return replace(
        spec,
        goal=spec.goal or "\n".join(spec.goals),
        pipeline=Pipeline(generate=(), review=(), test=(), merge=spec.pipeline.merge),
        given=replace(given, is_complete=True, fleet_agents=coding_agents(roles)),
    )


def _resolve_named_agents(spec: JobSpec, roles: Mapping[str, Role]) -> JobSpec:
    """Have a new job that names coding agents, as for `tasks` or as `planner`, take its convoy.toml."""
    given = spec.given or GivenSettings()
    if given.is_complete or spec.setup is not None or spec.purpose.is_continuation:
        return spec
    if not spec.plans_goals and coding_agents(roles).keys().isdisjoint(spec.authors):
        # A bulk edit ignores the file, and so do its retries.
        return replace(spec, given=spec.given and GivenSettings(names=CHECK_SETTINGS))
    written = {*given.names, *_changed_fields(spec)}
    names = tuple(name for name in OVERRIDABLE if name in written)
    given = replace(given, names=names, is_complete=True, fleet_agents=coding_agents(roles), awaits_file=True)
    return replace(spec, given=given)


def goal_problems(spec: JobSpec, roles: Mapping[str, Role]) -> Iterator[BadInput]:
    if not spec.goals:
        return
    for name in ("files", "tasks", "planner", "setup"):
        if getattr(spec, name):
            yield BadInput("goals", f"`{name}` is set, too", f"Leave out `goals`, or `{name}`")
    if spec.until and len(spec.goals) > 1:
        yield BadInput("goals", f"a campaign has one goal, not {len(spec.goals)}", "Join them")
    if len(spec.goal_details) != len(spec.goals):
        yield BadInput("given.goal_details", "there is not one for each goal", "Leave it out")
    if len(spec.goals) > MAX_TASKS_PER_JOB:
        reason = f"{len(spec.goals)} are more than {MAX_TASKS_PER_JOB}"
        yield BadInput("goals", reason, "Make several jobs of it")
    for i, goal in enumerate(spec.goals):
        if not goal.strip():
            yield BadInput(f"goals[{i}]", "it is empty", "Write what its agent should do")
    if spec.agent:
        place = "the command" if spec.given and spec.given.is_from_command else "the job"
        yield from caught(check_agents, spec.agent, spec.model, coding_agents(roles), place)


def coding_agents(roles: Mapping[str, Role]) -> dict[str, bool]:
    editors = (role for role in roles.values() if role.kind is RoleKind.EDIT)
    return {role.name: takes_model(role) for role in editors if not role.needs_path}


def _changed_fields(spec: JobSpec) -> tuple[str, ...]:
    """Return the overrides of a job that was built in Python, where no field is absent."""
    seconds = CAMPAIGN_SECONDS if spec.until else JOB_SECONDS
    plain = JobSpec(repository=spec.repository, budget=spec.budget.with_usd(None), deadline_seconds=seconds)
    return tuple(name for name in OVERRIDABLE if getattr(spec, name) != getattr(plain, name))
