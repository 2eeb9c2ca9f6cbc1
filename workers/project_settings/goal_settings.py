"""Chooses the agents, the model and the limits of a new job for coding agents.

A job that a program has written to Kafka may have nobody watching it. So a job with `goals` runs without a
check only if the job or its convoy.toml explicitly sets an empty one.
"""

import tomllib
from collections.abc import Mapping

import pygit2
from msgspec.structs import asdict, replace

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_decoding import did_you_mean
from codeconvoy.schemas.job_settings import GoalSettings, JobLimits
from codeconvoy.schemas.job_spec import MODEL_NAME, GivenSettings, JobSpec
from codeconvoy.schemas.options.copying import with_options
from codeconvoy.schemas.parts.agent_choice import PARTS
from codeconvoy.schemas.text.decoding import decode_text
from codeconvoy.workers.forge.clones import is_url
from codeconvoy.workers.git.trees import has_folder
from codeconvoy.workers.project_settings.defaults import FILE_NAME, JobDefaults
from codeconvoy.workers.project_settings.files import SettingsFiles, file_in

_REQUIRED = {"agent": '"claude-code"', "check": '"make test"'}
"""The settings that a job needs, each with an example."""


def choose_for_goals(files: SettingsFiles, spec: JobSpec, chosen: JobDefaults) -> GoalSettings:
    """Validate and return the agents, model, budget and limits of a job that has `goals`.

    `chosen` are the values of its convoy.toml, with the job's overrides on top.

    Raises:
        BadInput: one is missing, or the fleet has no such agent.
    """
    given = spec.given or GivenSettings()
    if spec.directory and not has_folder(files.repo[files.commit].peel(pygit2.Tree), spec.directory):
        reason = f"commit {files.commit[:12]} has no folder {spec.directory!r}"
        raise BadInput("directory", reason, "Check the path")
    _check_complete(files, spec, _needed_keys(given))
    path = file_in(files.nearest(spec.directory) or "")
    check_agents(chosen.agents, chosen.model, given.fleet_agents, f"the job or in {path}")
    return goal_settings(spec, chosen)


def choose_for_named_agents(spec: JobSpec, chosen: JobDefaults, repeated: tuple[str, ...]) -> GoalSettings:
    """Return the model, budget and limits of a job that names its agents itself.

    The model and effort in convoy.toml apply only to those of them that the file's `agent` names too.
    """
    known = (spec.given or GivenSettings()).fleet_agents
    agents = tuple(agent for agent in chosen.agents if agent in spec.authors and agent in known)
    if agents:
        check_agents(agents, chosen.model, known, FILE_NAME)
    return replace(goal_settings(spec, chosen), agents=agents, from_file=repeated)


def goal_settings(spec: JobSpec, chosen: JobDefaults) -> GoalSettings:
    given = spec.given or GivenSettings()
    limited = with_options(spec, asdict(chosen))
    of_roles = {"model": spec.models, "effort": spec.efforts}
    return GoalSettings(
        agents=chosen.agents,
        model=chosen.model,
        usd=chosen.budget or 0.0,
        limits=JobLimits.of(limited),
        is_deadline_given=limited.is_deadline_given,
        is_unlimited=chosen.budget == 0,
        effort=chosen.effort,
        from_file=tuple(name for name in PARTS if name not in given.names and not of_roles.get(name)),
    )


def check_agents(agents: tuple[str, ...], model: str, known: Mapping[str, bool], place: str) -> None:
    """Raise `BadInput` unless the fleet has all `agents` and, if `model` is set, they are one that takes it.

    `known` maps the fleet's coding agents to whether each takes a model. `place` is where the user has named
    the agents, for the error message.
    """
    if not agents:
        raise BadInput("agent", "the list is empty", f"Name one in {place}")
    for agent in agents:
        if agent not in known:
            remedy = f"Correct it in {place}, or set CONVOY_ROLES. {did_you_mean(agent, known)}"
            raise BadInput("agent", f"the fleet has no coding agent {agent!r}", remedy)
    if not model:
        return
    if len(set(agents)) > 1 or not known[agents[0]]:
        reason = f"it needs one agent that takes a model, and the job has {', '.join(agents)}"
        raise BadInput("model", reason, f"Leave it out in {place}", on_board="Leave the model out")
    if not MODEL_NAME.fullmatch(model):
        reason = f"{model!r} is not the name of a model"
        raise BadInput("model", reason, f"Correct it in {place}", on_board="Give one such as sonnet")


def _needed_keys(given: GivenSettings) -> list[str]:
    """Return the settings that a job's convoy.toml must have."""
    settled = set(given.names)
    if given.is_from_command:
        settled.add("check")
    return [name for name in _REQUIRED if name not in settled]


def _check_complete(files: SettingsFiles, spec: JobSpec, needed: list[str]) -> None:
    folder = files.nearest(spec.directory)
    written = {} if folder is None else tomllib.loads(decode_text(files.content(folder), FILE_NAME))
    if not (missing := [name for name in needed if name not in written]):
        return
    lack = f"the job has no {', no '.join(missing)}"
    commit = f"commit {files.commit[:12]}"
    save = "Commit and push" if is_url(spec.repository) else "Commit"
    if folder is not None:
        reason = f"{lack}, and neither has {file_in(folder)} of {commit}"
        remedy = f"{save} a version of the file that has it"
        if "check" in missing:
            remedy += ' (`check = ""` if only CI tests the work)'
    elif files.folders:
        reason = f"{lack}, and {commit} has a {FILE_NAME} only in other folders"
        remedy = f'Choose one, as in "directory": "{files.folders[0]}"'
    else:
        reason = f"{lack}, and {commit} has no {FILE_NAME}"
        remedy = f"{save} the file that `convoy init` writes"
    if spec.issue is None:  # nobody writes the record of a labelled issue
        fields = ", ".join(f'"{name}": {_REQUIRED[name]}' for name in missing)
        remedy += f", or give the job fields such as {fields}"
    raise BadInput(missing[0], reason, remedy, on_board="Give what is missing in the form")
