"""Checks the models that a job chooses for its coding agents."""

import re
from collections.abc import Collection, Iterator, Mapping

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.roles import CODING_AGENT, Role
from codeconvoy.workers.coding.programs.presets import presets

_MODEL_NAME = re.compile(r"\w[\w.:/@+\[\]-]{0,199}", re.ASCII)
"""A name is filled into a program's arguments and settings, so it is no option and has no quotes."""


def model_problems(spec: JobSpec, roles: Mapping[str, Role], asked: Collection[str]) -> Iterator[BadInput]:
    """`asked` are the roles that work in the job."""
    for name in dict.fromkeys((*spec.models, *asked)):
        field, role, model = f"models.{name}", roles.get(name), spec.models.get(name)
        if role is None and name not in asked:
            yield BadInput(field, f"there is no role {name!r}", "`convoy roles` lists them")
        if role is None:
            continue
        preset = presets().get(role.options.get("preset", "")) if role.provider == CODING_AGENT else None
        needs_model = "{model}" in role.options.get("argv", "") or bool(preset and preset.needs_model)
        if model is None:
            if needs_model and not role.model and role.provider == CODING_AGENT:
                remedy = f"Add --model NAME, or set model under [roles.{name}] in the roles file"
                yield BadInput(field, f"{preset.title if preset else name} needs a model", remedy)
        elif role.provider != CODING_AGENT or not (preset or needs_model):
            remedy = f"Leave it out, and set up [roles.{name}] in the roles file"
            yield BadInput(field, f"role {name!r} is no coding agent that takes a model", remedy)
        elif not _MODEL_NAME.fullmatch(model):
            yield BadInput(field, f"{model!r} is not the name of a model", "Give one such as sonnet")
