"""Adds a goal beside those of a job that the user is watching.

The goal gets a job of its own, so that it can be applied as soon as it is ready, and the earlier goals too.
"""

import asyncio
from pathlib import Path

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.project.attaching import TypedText
from codeconvoy.orchestrator.client.control import JobControl
from codeconvoy.orchestrator.client.options import make_job
from codeconvoy.orchestrator.views.results.branch_result import BranchResult
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job.steering.added_goals import listed_goals
from codeconvoy.schemas.job.steering.task_commands import takes_messages
from codeconvoy.schemas.job_settings import OVERRIDABLE
from codeconvoy.schemas.job_spec import GivenSettings, JobSpec
from codeconvoy.schemas.options.table import JobOptions

CHOICES = ("agent", "model", "effort")
"""The options that belong to a goal."""


def joins(job: JobState, result: BranchResult) -> bool:
    """Return whether a further goal has to join a running job, since a new one would have another result."""
    is_apart = not result.is_current or result.separate_workspace(job) or (job.spec and job.spec.pull_request)
    return bool(is_apart and takes_messages(job) and listed_goals(job))


def typed_choices(job: JobState) -> dict[str, str]:
    """Return the agent, model and effort that the user has given a job, instead of those of convoy.toml."""
    spec = job.spec
    if spec is None or not (roles := [task.role for task in spec.tasks] or spec.pipeline.generate):
        return {}
    values = {"agent": roles[0], "model": spec.models.get(roles[0], "")}
    return {name: value for name, value in values.items() if name in _typed_names(spec)}


async def start_goal_like(control: JobControl, job: JobState, goal: str, choices: JobOptions) -> str:
    """Start a goal with a job's reviewers, and with its overrides of convoy.toml. Return the new job's id."""
    here = Path.cwd()
    typed = [TypedText(goal, (here,))]
    cache = control.settings.cache
    spec = await asyncio.to_thread(make_job, here, [goal], choices, cache, control.on_note, typed=typed)
    if (like := job.spec) is not None:
        given = spec.given or GivenSettings()
        overrides = {name: getattr(like, name) for name in _typed_names(like) if name not in CHOICES}
        given = replace(given, names=(*given.names, *overrides))
        spec = replace(spec, given=given, accept=like.accept, internet=like.internet, **overrides)
    return await control.start(spec)


def _typed_names(spec: JobSpec) -> tuple[str, ...]:
    """Return the settings that convoy.toml has not provided: all of them, if a job file lists its tasks."""
    return spec.given.names if spec.given and spec.given.is_complete else OVERRIDABLE
