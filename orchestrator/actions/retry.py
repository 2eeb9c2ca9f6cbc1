"""Continues the unfinished work of a job.

An ended job never changes, so its unfinished tasks become a new job. Each of them names the task that it
continues, by which its agent finds the draft and the conversation. A single task of a running job is
continued in that job.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.leftovers import Leftovers
from codeconvoy.orchestrator.actions.requests import send_command
from codeconvoy.orchestrator.fleet.client import user_name
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.views.drafts import rescue_id
from codeconvoy.orchestrator.views.lookup import (
    continuing_jobs,
    latest_retry,
    latest_task,
    latest_tasks,
    task_in,
)
from codeconvoy.schemas.commands import RetryCommand
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.follow_up import follow_up
from codeconvoy.schemas.job.needs import unmet_needs
from codeconvoy.schemas.job.reverts import files_taken_back
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.job.stopping import author_of
from codeconvoy.schemas.job.talk import without_answer
from codeconvoy.schemas.job.task_commands import takes_messages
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

    @property
    def is_ending(self) -> bool:
        """Whether nothing was planned, since `job` is ending. Call again after its end."""
        return not self.job.ended and self.job.ends_as is not None


async def retry(fleet: Fleet, job: JobState, usd: float | None = None) -> Retried:
    """Let a job's agents work again, with a budget of `usd` or else the same amount again.

    Raises:
        BadInput: the job was never accepted, is running with another budget, or a follow-up of one of
            its tasks is still running.
    """
    job = latest_retry(job, await fleet.jobs().jobs())
    if job.spec is None:
        raise BadInput("job", f"{job.job_id} was never accepted", "Submit it again")
    if not job.ended and job.ends_as is None and usd not in (None, job.spec.budget.usd):
        remedy = f"Leave out --budget, or first run: convoy cancel {job.job_id}"
        raise BadInput("--budget", f"job {job.job_id} has not ended, and keeps its budget", remedy)
    await forget_usage_limits(fleet.redis, fleet.redis_prefix)  # the user may have raised one
    if not job.ended or job.status is JobStatus.SUCCEEDED:
        return Retried(job, None)
    return Retried(job, await plan_retry(fleet, job, usd))


@dataclass(frozen=True, slots=True)
class RetriedAuthor:
    """The result of `retry_task`."""

    job: JobState
    """The job that had the task last."""
    state: TaskState
    """The task, as it was before."""
    successor: JobSpec | None = None
    """If `job` has ended, the job that continues the task. The caller submits it, and provides workers."""
    is_ending: bool = False
    """Nothing was done, since `job` is ending. Call again after its end."""


async def retry_task(fleet: Fleet, wanted: str, usd: float | None = None) -> RetriedAuthor:
    """Continue a stopped or failed task, and those that were skipped for it.

    Args:
        fleet: the connected fleet.
        wanted: the task's id, or its first characters. A reviewer or tester stands for its author.
        usd: the budget of a new job; None: the same amount again.

    Raises:
        BadInput: there is no such task, it is done, or it needs another task first.
        Unavailable: no orchestrator answers.
    """
    jobs = await fleet.jobs().jobs()
    job, state = latest_task(jobs, author_of(*task_in(jobs, wanted)).task.task_id)
    assert job.spec is not None, "a job with tasks has a spec"
    await _check_unfinished(fleet, job, state)
    await forget_usage_limits(fleet.redis, fleet.redis_prefix)  # the user may have raised one
    if job.ended:
        _check_needs(job, state, jobs)
        spec = follow_up(job, [without_answer(state)], len(continuing_jobs(jobs, [state])))
        return RetriedAuthor(
            job, state, spec if usd is None else replace(spec, budget=replace(spec.budget, usd=usd))
        )
    if not takes_messages(job):
        return RetriedAuthor(job, state, is_ending=True)
    if usd not in (None, job.spec.budget.usd):
        raise BadInput("--budget", f"job {job.job_id} has not ended, and keeps its budget", "Leave it out")
    await send_command(fleet, RetryCommand(job_id=job.job_id, task_id=state.task.task_id, by=user_name()))
    return RetriedAuthor(job, state)


async def _check_unfinished(fleet: Fleet, job: JobState, state: TaskState) -> None:
    short = state.task.task_id[:SHORT_ID]
    changes = await fleet.workspaces().changes(state.task.workspace, job.since)
    if state.status is TaskStatus.DONE and files_taken_back(job).get(state.task.task_id):
        reason = f"the edits of task {short} have landed, and were taken back"
        raise BadInput("TASK", reason, f"Retry its job: convoy retry {job.job_id[:SHORT_ID]}")
    if state.status is TaskStatus.DONE or any(one.task_id == rescue_id(state.task) for one in changes):
        raise BadInput("TASK", f"task {short} is done", f'To ask for more: convoy tell {short} "…"')


def _check_needs(job: JobState, state: TaskState, jobs: Sequence[JobState]) -> None:
    """Refuse a task of an ended job that has never started, unless later jobs have done what it needs."""
    latest = latest_tasks(jobs)
    for need in unmet_needs(job, state) if state.is_blocked else ():
        later, last = latest[need.task.task_id]
        if later is job or last.status is not TaskStatus.DONE:
            remedy = f"Retry that one first: convoy retry {need.task.task_id[:SHORT_ID]}"
            raise BadInput("TASK", f"it needs {need.name!r}, which is not done", remedy)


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
