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
from codeconvoy.schemas.job_spec import GivenSettings
from codeconvoy.schemas.options.table import JobOptions
from codeconvoy.schemas.parts.agent_choice import PARTS


def joins(job: JobState, result: BranchResult) -> bool:
    """Return whether a goal that the user adds while watching `job` must go into that job, and not a new one.

    It must if the job still runs and a new job would work on another result, as when `job` has a pull
    request.
    """
    is_apart = not result.is_current or result.separate_workspace(job) or (job.spec and job.spec.pull_request)
    return bool(is_apart and takes_messages(job) and listed_goals(job))


def typed_choices(job: JobState) -> dict[str, str]:
    """Return the agent, model and effort that the user has given a job, instead of those of convoy.toml."""
    if job.spec is None or not (tasks := listed_goals(job)):
        return {}
    choice = job.spec.choice_of(tasks[0])
    return {name: getattr(choice, name) for name in PARTS if name not in choice.from_file}


async def start_goal_like(control: JobControl, job: JobState, goal: str, choices: JobOptions) -> str:
    """Start a new job for `goal`, with the reviewers and convoy.toml overrides of `job`. Return its id."""
    here = Path.cwd()
    typed = [TypedText(goal, (here,))]
    cache = control.settings.cache
    spec = await asyncio.to_thread(make_job, here, [goal], choices, cache, control.on_note, typed=typed)
    if (like := job.spec) is not None:
        given = spec.given or GivenSettings()
        # A job file that lists its tasks takes nothing from convoy.toml.
        names = like.given.names if like.given and like.given.is_complete else OVERRIDABLE
        overrides = {name: getattr(like, name) for name in names if name not in PARTS}
        given = replace(given, names=(*given.names, *overrides))
        spec = replace(spec, given=given, accept=like.accept, internet=like.internet, **overrides)
    return await control.start(spec)
