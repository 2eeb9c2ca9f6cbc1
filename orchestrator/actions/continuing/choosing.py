"""Applies `--agent`, `--model`, `--effort` and a corrected convoy.toml to work that is continued."""

from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.project.job_of_goals import models_of
from codeconvoy.orchestrator.actions.project.overrides import with_uncommitted_settings
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job_settings import with_agent_wish
from codeconvoy.schemas.job_spec import JobSpec, TaskKind, TaskSpec
from codeconvoy.schemas.options.table import JobOptions
from codeconvoy.schemas.parts.agent_choice import AgentChoice, AgentWish, choose_agent
from codeconvoy.workers.git.source import open_source
from codeconvoy.workers.project_settings.defaults import JobDefaults
from codeconvoy.workers.project_settings.files import SettingsFiles


def wish_of(options: JobOptions) -> AgentWish:
    agents = JobDefaults().overridden(agent=options.get("agent") or None).agents
    if agents:
        models_of(agents, options.get("model") or "")  # refuses one model for several agents
    return AgentWish(agents=agents, model=options.get("model"), effort=options.get("effort"))


def read_file_wish(spec: JobSpec, cache: Path) -> AgentWish | None:
    """Return the agent, model and effort that convoy.toml now sets for a job that is to be continued.

    Return None if the job has taken none of them from that file, or if there is no such file. Raise
    `BadInput` if the file is invalid.
    """
    if spec.given is None or spec.group or not spec.given.from_file:
        return None
    files = None
    with suppress(BadInput, Unavailable):  # perhaps only the workers can read the repository
        source = open_source(spec.repository, spec.ref, cache)
        files = SettingsFiles.at(source.repo, source.commit)
    if files is None:
        return None
    if spec.pull_request is None:  # its settings change only through commits
        spec = with_uncommitted_settings(spec, cache)
    files = files.with_earlier_edits(spec.given.uncommitted if spec.given else ())
    if (defaults := files.defaults_for(spec.directory)) is None:
        return None
    return AgentWish(agents=defaults.agents, model=defaults.model, effort=defaults.effort)


@dataclass(frozen=True, slots=True)
class Chooser:
    """Chooses the agent, model and effort with which the tasks of a retry or a follow-up continue.

    `given` has the command's options, and `file` has what convoy.toml sets now.
    """

    spec: JobSpec
    given: AgentWish
    file: AgentWish | None

    def choose(self, current: AgentChoice, position: int) -> AgentChoice:
        is_escalated = current.agent == self.spec.escalate  # the file's agent has failed at it
        return choose_agent(current, self.given, None if is_escalated else self.file, position)

    def successor(self) -> JobSpec:
        """Return the spec of the retry or follow-up, with the newly chosen agent, model and effort."""
        spec = self.spec
        if spec.goals:  # its convoy.toml has not been read yet
            return with_agent_wish(spec, self.given)
        tasks = tuple(self._task(task, position) for position, task in enumerate(spec.tasks))
        if spec.planner or spec.until or spec.files:
            spec = self._for_later_tasks()
        return replace(spec, tasks=tasks)

    def _task(self, task: TaskSpec, position: int) -> TaskSpec:
        if task.kind is not TaskKind.EDIT:
            return task
        return self.spec.assign(task, self.choose(self.spec.choice_of(task), position))

    def _for_later_tasks(self) -> JobSpec:
        spec = self.spec
        roles = spec.pipeline.generate
        count = max(len(roles), len(self.given.agents))
        earlier = (spec.choice_of(TaskSpec(role=roles[i % len(roles)])) for i in range(count) if roles)
        choices = [self.choose(choice, position) for position, choice in enumerate(earlier)]
        for choice in choices:
            spec = spec.with_default_choice(choice)
        agents = tuple(dict.fromkeys(choice.agent for choice in choices))
        planner = agents[0] if spec.planner in roles and spec.planner not in agents else spec.planner
        if spec.given and choices:
            spec = replace(spec, given=replace(spec.given, from_file=choices[0].from_file))
        return replace(spec, planner=planner, pipeline=replace(spec.pipeline, generate=agents))
