"""Continues the unfinished work of a job.

An ended job never changes, so its unfinished tasks become a new job. Each of them names the task that it
continues, by which its agent finds the draft and the conversation. A single task of a running job is
continued in that job.
"""

import asyncio
from collections.abc import Sequence
from pathlib import Path

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.continuing.continuation import Continuation
from codeconvoy.orchestrator.actions.continuing.leftovers import Leftovers
from codeconvoy.orchestrator.actions.continuing.successor import plan_successor
from codeconvoy.orchestrator.actions.continuing.update import is_deleted
from codeconvoy.orchestrator.actions.send_request import send_command
from codeconvoy.orchestrator.fleet.client_records import user_name
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.views.lookup import continuing_jobs, find_job, latest_retry, latest_task, task_in
from codeconvoy.orchestrator.views.results.job_step import read_ended_result
from codeconvoy.orchestrator.views.results.left_work import finishing_job, has_work_left
from codeconvoy.schemas.commands import RetryCommand
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job.branch.reverts import files_taken_back
from codeconvoy.schemas.job.cost import on_account_of
from codeconvoy.schemas.job.scheduling.needs import unmet_needs
from codeconvoy.schemas.job.state import JobState, Stage, TaskState, TaskStatus
from codeconvoy.schemas.job.steering.conversations import without_answer
from codeconvoy.schemas.job.steering.follow_up import follow_up
from codeconvoy.schemas.job.steering.stopping import author_of
from codeconvoy.schemas.job.steering.task_commands import takes_messages
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_settings import listed_tasks
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.persistent_map import PersistentMap
from codeconvoy.workers.git.incoming import contains
from codeconvoy.workers.git.source import open_source
from codeconvoy.workers.job_projection.job_search import family_of, jobs_around, jobs_for_task
from codeconvoy.workers.llm.safeguards.usage_limit import forget_usage_limits
from codeconvoy.workers.result.goals import latest_tasks
from codeconvoy.workers.result.identity import read_followed
from codeconvoy.workers.result.included_work import fork_point
from codeconvoy.workers.runtime.projection.protocol import WorkspaceView


async def retry(fleet: Fleet, job_id: str, usd: float | None = None) -> Continuation:
    """Let a job's agents work again, with a budget of `usd` or else the same amount again.

    Raises:
        BadInput: the job was never accepted, is running with another budget, or a follow-up of one of
            its tasks is still running.
    """
    job = await find_job(fleet.jobs(), job_id)
    family = await family_of(fleet.jobs(), job)
    job = latest_retry(job, family)
    if job.spec is None:
        raise BadInput("job", f"{job.job_id} was never accepted", "Submit it again")
    if not job.ended and job.ends_as is None and usd not in (None, job.spec.budget.usd):
        remedy = f"Leave out --budget, or first run: convoy cancel {job.job_id}"
        raise BadInput(
            "--budget",
            f"job {job.job_id} has not ended, and keeps its budget",
            remedy,
            on_board="Leave the budget as it is, or cancel the job first",
        )
    await forget_usage_limits(fleet.redis, fleet.redis_prefix)  # the user may have raised one
    # A job succeeds without the goals that the user has stopped, and a retry continues these.
    if not job.ended or (job.status is JobStatus.SUCCEEDED and not has_work_left(job)):
        return Continuation(job, is_ending=not job.ended and job.ends_as is not None)
    successor = await plan_retry(fleet, job, usd)
    # A group may still count the target as unfinished, for example if one of its goals was dropped.
    if _only_checks(successor) and not successor.group and (finisher := finishing_job(job, family)):
        return Continuation(finisher)
    return Continuation(job, successor=successor)


def _only_checks(spec: JobSpec) -> bool:
    return len([task for task in spec.retry.tasks if task.is_done]) == len(listed_tasks(spec))


async def retry_task(fleet: Fleet, wanted: str, usd: float | None = None) -> Continuation:
    """Continue a stopped, failed or incomplete task, and those that were skipped for it.

    Args:
        wanted: the task's id, or its first characters. A reviewer or tester stands for its author.
        usd: the budget of a new job; None: the same amount again.

    Raises:
        BadInput: there is no such task, it is done, or it needs another task first.
        Unavailable: no orchestrator answers.
    """
    jobs = await jobs_for_task(fleet.jobs(), wanted)
    job, state = latest_task(jobs, author_of(*task_in(jobs, wanted)).task.task_id)
    assert job.spec is not None, "a job with tasks has a spec"
    await _check_unfinished(fleet, job, state)
    await forget_usage_limits(fleet.redis, fleet.redis_prefix)  # the user may have raised one
    if job.ended:
        _check_needs(job, state, jobs)
        spec = follow_up(job, [without_answer(state)], len(continuing_jobs(jobs, [state])), jobs)
        successor = await plan_successor(fleet, job, spec, usd)
        return Continuation(job, state, successor)
    if not takes_messages(job):
        return Continuation(job, state, is_ending=True)
    if usd not in (None, job.spec.budget.usd):
        raise BadInput("--budget", f"job {job.job_id} has not ended, and keeps its budget", "Leave it out")
    await send_command(fleet, RetryCommand(job_id=job.job_id, task_id=state.task.task_id, by=user_name()))
    return Continuation(job, state)


async def _check_unfinished(fleet: Fleet, job: JobState, state: TaskState) -> None:
    short = state.task.goal_id[:SHORT_ID]
    changes = await fleet.workspaces().changes(state.task.workspace, job.since)
    if state.status is TaskStatus.DONE and files_taken_back(job).get(state.task.task_id):
        reason = f"the edits of task {short} were taken back"
        raise BadInput("TASK", reason, f"Retry its job: convoy retry {job.job_id[:SHORT_ID]}")
    is_done = state.status is TaskStatus.DONE and not state.is_incomplete
    if is_done or any(change.task_id == state.task.rescue_id for change in changes):
        raise BadInput("TASK", f"task {short} is done", f'To ask for more: convoy tell {short} "…"')


def _check_needs(job: JobState, state: TaskState, jobs: Sequence[JobState]) -> None:
    """Refuse a task of an ended job that has never started, unless later jobs have done what it needs."""
    latest = latest_tasks(jobs)
    for need in unmet_needs(job, state) if state.is_blocked else ():
        later, last = latest[need.task.task_id]
        if later is job or last.status is not TaskStatus.DONE:
            remedy = f"Retry that one first: convoy retry {need.task.goal_id[:SHORT_ID]}"
            raise BadInput("TASK", f"it needs {need.name!r}, which is not done", remedy)


async def plan_retry(fleet: Fleet, job: JobState, usd: float | None = None) -> JobSpec:
    """Return the job that continues an ended one, with a budget of `usd` or else the same amount again."""
    jobs = await jobs_around(fleet.jobs(), job)
    job = _with_follow_ups(job, jobs)
    assert job.spec is not None, "only a submitted job can be retried"
    changes = await fleet.workspaces().changes(job.spec.workspace, job.since) if job.units else ()
    without_drafts = {name for name, role in fleet.roles.items() if role.needs_path}
    landed = {change.task_id for change in changes}
    # Groups repeat goals by their own rules. After a rescue, a pull request still needs a job that succeeds.
    has_rescue = any(state.task.rescue_id in landed for state in job.tasks.values())
    keeps_goals = job.membership.group or (job.spec.pull_request and has_rescue)
    inbox = None if keeps_goals else await read_ended_result(fleet, job)
    left = inbox.without_settled(job) if inbox else job
    is_outdated = await _is_outdated(fleet, job, jobs)
    # A person's retry does not count against the limits of an upkeep.
    spec = replace(job.spec, retry=replace(job.spec.retry, upkeep="", cause=()))
    spec = Leftovers(left, spec, files_taken_back(job), landed, without_drafts, jobs, is_outdated).plan()
    return await plan_successor(fleet, job, on_account_of(job, spec), usd)


async def _is_outdated(fleet: Fleet, job: JobState, jobs: Sequence[JobState]) -> bool:
    """Return whether a later job has carried a job's work, or the next one will."""
    view = await read_followed(fleet.workspaces(), job.spec.workspace) if job.spec and job.imported else None
    if view is None:
        return False
    later = (other for other in jobs if other.following.wave)
    tasks = (state.task for other in later for state in other.tasks.values())
    if any(task.carried and task.carried.workspace == view.name != task.workspace for task in tasks):
        return True
    return await asyncio.to_thread(_is_rewritten, view, fleet.cache)


def _is_rewritten(view: WorkspaceView, cache: Path) -> bool:
    """Return whether the ref has dropped the first commit of a result that the user has kept."""
    try:
        source = open_source(view.base.repository, view.base.ref, cache)
    except BadInput, Unavailable:  # perhaps only the workers can read the repository
        return False
    start = fork_point(source.repo, view.base)
    return not contains(source.repo, source.commit, start) and not is_deleted(view, source)


def _with_follow_ups(job: JobState, jobs: Sequence[JobState]) -> JobState:
    """Return the job with the progress that its tasks have made in follow-ups, so no work is done twice."""
    tasks = dict(job.tasks.items())
    units = dict(job.units.items())
    for task_id, (later, state) in latest_tasks(jobs).items():
        if task_id in tasks and later.purpose.is_follow_up and later.job_id != job.job_id:
            if not later.ended:
                remedy = f"Wait for it: convoy watch {later.job_id}"
                raise BadInput("job", f"job {later.job_id} continues task {task_id}", remedy)
            own = tasks[task_id]
            if state.task.carried and not own.task.carried:
                # Only a finished goal is carried. If that has failed, the new job's import finds it again.
                tasks[task_id] = replace(own, status=TaskStatus.DONE)
                units[own.unit] = replace(units[own.unit], stage=Stage.DONE)
                continue
            dependencies = state.dependencies.updated(needs=own.needs)
            tasks[task_id] = replace(state, name=own.name, dependencies=dependencies)
            units[own.unit] = replace(units[own.unit], stage=later.units[state.unit].stage)
    return replace(job, tasks=PersistentMap(tasks), units=PersistentMap(units))
