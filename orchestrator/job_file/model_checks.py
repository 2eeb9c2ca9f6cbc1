"""Checks the models and efforts that a job chooses for its coding agents."""

from collections.abc import Collection, Iterable, Iterator, Mapping

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import MODEL_NAME, JobSpec
from codeconvoy.schemas.options.values import unknown_effort
from codeconvoy.schemas.parts.agent_choice import EFFORTS, AgentChoice
from codeconvoy.schemas.roles import CODING_AGENT, Role, RoleKind, has_personal_setup
from codeconvoy.workers.presets.presets import Preset, presets


def model_problems(spec: JobSpec, roles: Mapping[str, Role]) -> Iterator[BadInput]:
    for name, model in spec.models.items():
        yield from _model_problems(f"models.{name}", name, model, roles)
    for name, effort in spec.efforts.items():
        yield from _effort_problems("effort", name, effort, roles)
    for name in spec.agent if spec.effort else ():
        yield from _effort_problems("effort", name, spec.effort, roles)
    if spec.effort not in ("", *EFFORTS):
        yield unknown_effort("effort", spec.effort)
    for i, task in enumerate(spec.tasks):
        yield from _choice_problems(f"tasks[{i}].", task.role, task.model, task.effort, roles)


def check_choice(choice: AgentChoice, roles: Mapping[str, Role]) -> None:
    """Raise `BadInput` unless a running goal can move to this agent, model and effort."""
    role = roles.get(choice.agent)
    if role is None or role.kind is not RoleKind.EDIT or role.needs_path:
        raise BadInput(
            "agent", f"the fleet has no coding agent {choice.agent!r}", "`convoy roles` lists them"
        )
    for problem in _choice_problems("", choice.agent, choice.model, choice.effort, roles):
        raise problem


def _choice_problems(
    place: str, name: str, model: str | None, effort: str | None, roles: Mapping[str, Role]
) -> Iterator[BadInput]:
    if model:
        yield from _model_problems(f"{place}model", name, model, roles)
    if effort:
        yield from _effort_problems(f"{place}effort", name, effort, roles)


def _model_problems(field: str, name: str, model: str, roles: Mapping[str, Role]) -> Iterator[BadInput]:
    role = roles.get(name)
    if role is None:
        yield BadInput(field, f"there is no role {name!r}", "`convoy roles` lists them")
    elif not takes_model(role):
        remedy = f"Leave it out, and set up [roles.{name}] in the roles file"
        yield BadInput(field, f"role {name!r} is not a coding agent that takes a model", remedy)
    elif not MODEL_NAME.fullmatch(model):
        yield BadInput(field, f"{model!r} is not the name of a model", "Give one such as sonnet")


def _effort_problems(field: str, name: str, effort: str, roles: Mapping[str, Role]) -> Iterator[BadInput]:
    preset = preset_of_role(roles[name]) if name in roles else None
    if effort not in EFFORTS:
        yield unknown_effort(field, effort)
    elif preset is None or not preset.takes_effort:
        remedy = "Use claude-code or codex, or leave the effort out"
        reason = f"role {name!r} is not a coding agent that takes an effort"
        yield BadInput(field, reason, f'{remedy}: --effort ""', on_board=remedy)


def require_model(role: Role, chosen: Collection[str]) -> None:
    """Raise `BadInput` if a coding agent has no default model, and neither its role nor the job names one.

    `chosen` has the roles for which the job names a model. The error is about the role, and not about the
    job: a worker on another machine may have its own roles file.
    """
    if _needs_model(role) and not (role.model or role.name in chosen):
        preset = preset_of_role(role)
        remedy = f"Add --model NAME, or set model under [roles.{role.name}] in the roles file"
        agent_name = preset.title if preset else role.name
        raise BadInput(f"roles.{role.name}.model", f"{agent_name} needs a model", remedy)


def efforts_of_shell(spec: JobSpec, roles: Iterable[Role], environment: Mapping[str, str]) -> dict[str, str]:
    """Return the reasoning effort that the user's environment sets for each role for which the job sets none.

    An example of such a variable is CLAUDE_CODE_EFFORT_LEVEL.
    """
    if spec.given and "effort" in spec.given.names:
        return {}
    efforts = {}
    for role in roles:
        preset = preset_of_role(role)
        effort = environment.get(preset.effort_variable, "") if preset else ""
        if effort in EFFORTS and has_personal_setup(role) and role.name not in spec.efforts:
            efforts[role.name] = effort
    return efforts


def takes_model(role: Role) -> bool:
    return preset_of_role(role) is not None or _needs_model(role)


def preset_of_role(role: Role) -> Preset | None:
    if role.provider == CODING_AGENT:
        return presets().get(role.options.get("preset", ""))
    return None


def _needs_model(role: Role) -> bool:
    if role.provider == CODING_AGENT and "{model}" in role.options.get("argv", ""):
        return True
    return (preset := preset_of_role(role)) is not None and preset.needs_model
