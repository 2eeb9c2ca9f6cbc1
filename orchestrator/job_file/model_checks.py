"""Checks the models that a job chooses for its coding agents."""

from collections.abc import Iterator, Mapping

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import MODEL_NAME, JobSpec
from codeconvoy.schemas.roles import CODING_AGENT, Role
from codeconvoy.workers.presets.presets import Preset, presets


def model_problems(spec: JobSpec, roles: Mapping[str, Role]) -> Iterator[BadInput]:
    for name, model in spec.models.items():
        field = f"models.{name}"
        role = roles.get(name)
        if role is None:
            yield BadInput(field, f"there is no role {name!r}", "`convoy roles` lists them")
        elif not takes_model(role):
            remedy = f"Leave it out, and set up [roles.{name}] in the roles file"
            yield BadInput(field, f"role {name!r} is not a coding agent that takes a model", remedy)
        elif not MODEL_NAME.fullmatch(model):
            yield BadInput(field, f"{model!r} is not the name of a model", "Give one such as sonnet")


def require_model(role: Role, chosen: Mapping[str, str]) -> None:
    """Refuse an agent that has no model of its own, unless its role or the job's `chosen` models name one.

    That is not the job's fault: a worker on another machine may have its own roles file.
    """
    if _needs_model(role) and not (role.model or role.name in chosen):
        preset = preset_of_role(role)
        remedy = f"Add --model NAME, or set model under [roles.{role.name}] in the roles file"
        agent_name = preset.title if preset else role.name
        raise BadInput(f"roles.{role.name}.model", f"{agent_name} needs a model", remedy)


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
