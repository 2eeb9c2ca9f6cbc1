"""Continues the unfinished work of a job.

An ended job never changes, so its unfinished tasks become a new job. Each of them names the task that it
continues, by which its agent finds the draft and the conversation.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.leftovers import Leftovers
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.views.lookup import latest_retry, latest_tasks
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.reverts import files_taken_back
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.persistent_map import PersistentMap
from codeconvoy.workers.llm.safeguards.usage_limit import forget_usage_limits


@dataclass(frozen=True, slots=True)
class Retried:
    """The result of `retry`."""

    job: JobState
    """The last of the jobs that continue the given one."""
    successor: JobSpec | None
    """The job that does the rest. The caller submits it, and provides workers. None if `job` has not ended,
    or has succeeded."""


async def retry(fleet: Fleet, job: JobState, usd: float | None = None) -> Retried:
    """Let a job's agents work again, with a budget of `usd` or else the same amount again.

    Raises:
        BadInput: the job was never accepted, or a follow-up of one of its tasks is still running.
    """
    job = latest_retry(job, await fleet.jobs().jobs())
    if job.spec is None:
        raise BadInput("job", f"{job.job_id} was never accepted", "Submit it again")
    await forget_usage_limits(fleet.redis, fleet.redis_prefix)  # the user may have raised one
    if not job.ended or job.status is JobStatus.SUCCEEDED:
        return Retried(job, None)
    return Retried(job, await plan_retry(fleet, job, usd))


async def plan_retry(fleet: Fleet, job: JobState, usd: float | None = None) -> JobSpec:
    """Return the job that continues an ended one, with a budget of `usd` or else the same amount again."""
    job = _with_follow_ups(job, await fleet.jobs().jobs())
    assert job.spec is not None, "only a submitted job can be retried"
    changes = await fleet.workspaces().changes(job.spec.workspace, job.since) if job.units else ()
    without_drafts = {name for name, role in fleet.roles.items() if role.needs_path}
    spec = Leftovers(
        job, job.spec, files_taken_back(job), {one.task_id for one in changes}, without_drafts
    ).plan()
    return spec if usd is None else replace(spec, budget=replace(spec.budget, usd=usd))


def _with_follow_ups(job: JobState, jobs: Sequence[JobState]) -> JobState:
    """Return a job whose tasks are as far as their follow-ups have got, so that no work is done twice.

    Raises:
        BadInput: a follow-up is still running.
    """
    tasks, units = dict(job.tasks.items()), dict(job.units.items())
    for task_id, (later, state) in latest_tasks(jobs).items():
        if task_id in tasks and later.spec and later.spec.retry.follow_up and later.job_id != job.job_id:
            if not later.ended:
                remedy = f"Wait for it: convoy watch {later.job_id}"
                raise BadInput("job", f"job {later.job_id} continues task {task_id}", remedy)
            own = tasks[task_id]
            dependencies = state.dependencies.updated(needs=own.needs)
            tasks[task_id] = replace(state, name=own.name, dependencies=dependencies)
            units[own.unit] = replace(units[own.unit], stage=later.units[state.unit].stage)
    return replace(job, tasks=PersistentMap(tasks), units=PersistentMap(units))
