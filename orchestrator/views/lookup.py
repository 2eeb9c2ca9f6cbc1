"""Finds the job or task that an id on the command line means, and the later jobs that continue it."""

import asyncio
import re
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

from codeconvoy.orchestrator.fleet.client_records import current_owner
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.fleet.wording import JOB_ID_REMEDY, SHORT_ID, counted
from codeconvoy.orchestrator.views.groups.row_names import resolve_row
from codeconvoy.orchestrator.views.owners import own_jobs
from codeconvoy.orchestrator.views.titles import subject_of
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.reviews.voting import awaits_vote
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_spec import Retry
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.git.transport.user_context import USER_DIRECTORY
from codeconvoy.workers.job_projection.job_search import jobs_matching
from codeconvoy.workers.job_projection.protocol import Jobs
from codeconvoy.workers.result.goals import GoalTask, goal_records, latest_tasks, left_workspaces
from codeconvoy.workers.runtime.projection.job_index import SUMMARY
lazy from codeconvoy.orchestrator.views.results.user_branch import (
    jobs_in_view,
    jobs_of_current_branch,
    meant_clone,
)

SHOWN = 5
"""The number of ambiguous task ids that an error lists."""
POLL_SECONDS = 0.2
SETTLE_SECONDS = 5.0
"""How long a job may take to be found by its whole id."""
ID_LENGTH = 36
"""The length of a whole job id."""
NO_JOB_IN_CLONE = "you have no recent job in this repository"
NAME_OTHER_JOB = "`convoy jobs` lists the fleet's jobs. Name one by its id, as in `convoy watch JOB`"
_START_OF_ID = re.compile(r"[0-9a-f]{4}[0-9a-f-]*")
"""Matches the prefix of an id, from four characters on. A shorter text, such as `2`, is likely an answer."""
_SEE_JOBS = "`convoy jobs` lists them, and `convoy run` starts one"


class TaskDefault(NamedTuple):
    """A filter for the task that a command acts on if it gets no id, such as the one with a question."""

    description: str
    fits: Callable[[TaskState], bool]


ANY_GOAL = TaskDefault("with a goal", lambda state: kind_of(state.task.work).takes_messages)
UNFINISHED = TaskDefault(
    "with unfinished edits",
    lambda state: ANY_GOAL.fits(state) and state.status in (TaskStatus.FAILED, TaskStatus.CANCELLED),
)
UNANSWERED = TaskDefault("with a question", lambda state: state.open_question is not None)
UNDECIDED = TaskDefault("with a split vote", awaits_vote)


async def find_task(
    projection: Jobs, prefix: str | None, default: TaskDefault = ANY_GOAL
) -> tuple[JobState, TaskState]:
    """Return the task whose id begins with `prefix`, and its job.

    A goal's id is the id of its first task. The start of that id means the goal's latest task, and the whole
    id means exactly the first task. If `prefix` is None, the latest of `default_jobs` with tasks that pass
    the filter `default` is used, and must have only one.

    Raises:
        BadInput: nothing matches, or there are several matches.
    """
    if prefix is not None:
        prefix = await resolve_row(projection, prefix)
        known = await jobs_matching(projection, prefix)
        job, state = task_in(known, _only_goal(known, prefix) or prefix)
        is_goal_id = prefix != state.task.task_id and not state.task.continues
        if is_goal_id:
            return latest_tasks(known)[state.task.task_id]
        return job, state
    if default is not ANY_GOAL:  # the other defaults are those of commands that change the task
        await require_started_job(projection, None)
    jobs = await default_jobs(projection)
    latest = latest_tasks(jobs)
    for job in jobs:
        current = (state for task_id, state in job.tasks.items() if latest[task_id][1] is state)
        if candidates := [state for state in current if default.fits(state) and not state.is_dropped]:
            break
    if len(candidates) == 1:
        return job, candidates[0]
    names = ", ".join(
        f"{candidate.task.task_id[:SHORT_ID]} ({subject_of(candidate.task)})"
        for candidate in candidates[:SHOWN]
    )
    count = counted(len(candidates), "task") if candidates else "no task"
    reason = f"the latest job has {count} {default.description}"
    if 0 < len(candidates) <= SHOWN:
        remedy = f"Give one of: {names}"
    else:
        remedy = "Give its id: `convoy tasks` lists them"
    raise BadInput("TASK", reason, remedy)


def _only_goal(jobs: Sequence[JobState], prefix: str) -> str:
    """Return the id of the only goal of the job that a prefix names; empty if it may name a task."""
    if any(task_id.startswith(prefix) for job in jobs for task_id in job.tasks):
        return ""
    states = (state for job in jobs if job.job_id.startswith(prefix) for state in job.tasks.values())
    goals = {state.task.goal_id for state in states if ANY_GOAL.fits(state)}
    if len(goals) == 1 and _START_OF_ID.fullmatch(prefix):
        return goals.pop()
    return ""


async def default_recipient(projection: Jobs, text: str, *, is_answer: bool) -> str:
    """Return the id of the task or job that gets a message if the user has given no id.

    An answer goes to the task that has asked a question. Any other message goes to the only goal of the
    latest job, or to that job itself if it is a campaign or has several goals.

    Raises:
        BadInput: not exactly one task has a question, or `text` looks like an id without a message.
    """
    names = (state.name for job in await jobs_matching(projection, text) for state in job.tasks.values())
    is_row = " " not in text and await resolve_row(projection, text) != text
    if _START_OF_ID.fullmatch(text) or text in names or is_row:
        raise BadInput(
            "TEXT", f"it is missing, or {text!r} looks like an id", "Give an id, and then the text"
        )
    if is_answer:
        return (await find_task(projection, None, UNANSWERED))[1].task.task_id
    job = await find_job(projection, None)
    goals = [task_id for task_id, state in job.tasks.items() if ANY_GOAL.fits(state)]
    is_campaign = job.spec is not None and bool(job.spec.until)  # more tasks may follow
    if len(goals) == 1 and not is_campaign:
        return goals[0]
    return job.job_id


def task_in(jobs: Sequence[JobState], prefix: str) -> tuple[JobState, TaskState]:
    """Return the task of `jobs` whose id begins with `prefix`, and its job; else raise `BadInput`.

    A task whose `id` in the job file is `prefix` is preferred.
    """
    for job in jobs if prefix else ():  # an `id` of a job file means the latest job that has it
        if named := next((state for state in job.tasks.values() if state.name == prefix), None):
            return job, named
    matches = {
        task_id: (job, state)
        for job in jobs
        for task_id, state in job.tasks.items()
        if task_id.startswith(prefix)
    }
    if prefix in matches:
        return matches[prefix]
    if not prefix or not matches:
        remedy = "`convoy tasks JOB` lists the tasks of a job"
        raise BadInput("TASK", f"no task's id begins with {prefix!a}", remedy)
    if len(matches) > 1:
        names = ", ".join(sorted(matches)[:SHOWN])
        raise BadInput("TASK", f"{len(matches)} tasks begin with {prefix!a}: {names}", "Use more characters")
    return next(iter(matches.values()))


def current_job(job: JobState, jobs: Sequence[JobState], goal_id: str = "") -> JobState:
    """Return the job that holds a job's work now: the last one to rebase it, or else `job` itself.

    With `goal_id`, only the work of that goal counts.
    """
    goal_ids = {goal_id} if goal_id else {state.task.goal_id for state in job.tasks.values() if state.unit}
    records = goal_records(jobs)
    carriers = filter(None, (records[known].carrier for known in goal_ids & records.keys()))
    holders = {holder.job_id: holder for holder in (*carriers, job)}.values()
    # An older job that still runs can carry the work of a newer one, so the age alone does not decide.
    left = left_workspaces(state.task for holder in holders for state in holder.tasks.values())
    return max(holders, key=lambda one: (one.spec is not None and one.spec.workspace not in left, _age(one)))


def latest_task(jobs: Sequence[JobState], task_id: str) -> tuple[JobState, TaskState]:
    """Return the last task that continues `task_id` in retries and follow-ups, and its job.

    If nothing continues the task, that is the task itself.

    Raises:
        BadInput: the task is unknown, or a job that continues it has not created its tasks yet.
    """
    if (latest := latest_tasks(jobs).get(task_id)) is None:
        raise BadInput("TASK", f"there is no task {task_id!r}", "`convoy tasks JOB` lists the tasks of a job")
    for job in continuing_jobs(jobs, [latest[1]]):
        if not job.ended:
            reason = f"job {job.job_id} continues task {task_id}, and is still starting"
            raise BadInput("TASK", reason, f"Try again when its agent runs: convoy watch {job.job_id}")
    for job in jobs:
        if not job.ended and _is_about_to_carry(job, latest[1]):
            reason = f"job {job.job_id} is carrying task {task_id} onto your branch"
            raise BadInput("TASK", reason, f"Try again when that is done: convoy watch {job.job_id}")
    return latest


def _is_about_to_carry(job: JobState, state: TaskState) -> bool:
    """Return whether an idle agent would be resumed on files that still lack its work."""
    if state.status.is_open:
        return False
    wave = (job.tasks[task_id] for task_id in job.following.wave)
    goals = {other.task.goal_id for other in wave if other.status.is_open}
    return state.task.goal_id in {*goals, *(change.goal_key for change in job.following.pending)}


def continuing_jobs(jobs: Sequence[JobState], states: Sequence[TaskState]) -> list[JobState]:
    wanted = {state.task.task_id for state in states}
    return [
        job
        for job in jobs
        if job.spec and any(wanted.intersection(task.continues) for task in job.spec.retry.tasks)
    ]


def latest_retry(job: JobState, jobs: Sequence[JobState]) -> JobState:
    """Return the last of the jobs that continue a job; the job itself if it was never retried."""
    retries = {retry.spec.retry.job: retry for retry in jobs if retry.spec is not None}
    while job.job_id in retries:
        job = retries.pop(job.job_id)
    return job


def related_jobs(job: JobState, jobs: Sequence[JobState]) -> list[JobState]:
    """Return a job's family, oldest first: all jobs linked to it by retries, follow-ups or updates."""
    families = job_families([*(other for other in jobs if other.refusal is None), job])
    return next(family for family in families if any(member is job for member in family))


def job_families(jobs: Sequence[JobState]) -> list[list[JobState]]:
    """Split jobs into families: the jobs that are linked by retries, follow-ups or updates.

    Each family is sorted oldest first. The family of the latest job comes first.
    """
    by_id = {job.job_id: job for job in jobs}
    owners = {task_id: job_id for job_id, job in by_id.items() for task_id in job.tasks}
    links: dict[str, set[str]] = {job_id: set() for job_id in by_id}
    for job_id, member in by_id.items():
        retry = member.spec.retry if member.spec else Retry()
        earlier = {
            retry.job,
            *(owners.get(task_id, "") for task in retry.tasks for task_id in task.continues),
            *(owners.get(task_id, "") for task_id in _carried_goals(member)),
        }
        for other in earlier & links.keys():
            links[job_id].add(other)
            links[other].add(job_id)
    families = []
    left = set(by_id)
    for first in sorted(by_id.values(), key=_age, reverse=True):
        if first.job_id in left:
            member_ids = {first.job_id}
            pending = [first.job_id]
            while pending:
                new = links[pending.pop()] - member_ids
                member_ids |= new
                pending += new
            left -= member_ids
            families.append(sorted((by_id[job_id] for job_id in member_ids), key=_age))
    return families


def _carried_goals(job: JobState) -> set[str]:
    states = job.tasks.values() if job.following.wave else ()
    return {state.task.goal_id for state in states if state.task.carried}


def _age(job: JobState) -> tuple[int, str]:
    return job.submitted_at, job.job_id


def continuations(jobs: Sequence[JobState]) -> dict[str, JobState]:
    """Map the id of each job or task that was retried or followed up to the job that continues it."""
    successors: dict[str, JobState] = {}
    for job in reversed(jobs):
        if job.spec is not None and job.refusal is None:
            continued = (task_id for task in job.spec.retry.tasks for task_id in task.continues)
            successors |= dict.fromkeys(filter(None, (job.spec.retry.job, *continued)), job)
    return successors


async def find_job_or_task(
    projection: Jobs, wanted: str | None, *, prefers_task: bool = False
) -> tuple[JobState, TaskState | None]:
    """Return `(job, None)` if `wanted` names a job, and `(job, task)` if it names a task.

    None means the latest job. A task's `id` in a job file is matched first. If `wanted` is the start of both
    a job's and a task's id, `prefers_task` decides.

    Raises:
        BadInput: nothing matches, or there are several matches.
    """
    if wanted is not None and wanted.strip():
        wanted = await resolve_row(projection, wanted)
        jobs = await jobs_matching(projection, wanted)
        tasks = [state for job in jobs for state in job.tasks.values()]
        is_job = any(job.job_id.startswith(wanted) for job in jobs)
        is_task = any(state.task.task_id.startswith(wanted) for state in tasks)
        if any(state.name == wanted for state in tasks) or (is_task and (prefers_task or not is_job)):
            return task_in(jobs, wanted)
        if not is_job and len(wanted) != ID_LENGTH:  # a whole id may be of a job that was just submitted
            remedy = "`convoy jobs` lists the jobs, and `convoy tasks JOB` their tasks"
            argument = "TASK" if prefers_task else "job"
            raise BadInput(argument, f"there is no job or task {wanted!r}", remedy)
    return await find_job(projection, wanted), None


def is_ticket(job: JobState) -> bool:
    """Return whether a job works on a labelled issue, or on the pull request of one."""
    return job.spec is not None and job.spec.issue is not None


async def require_started_job(projection: Jobs, wanted: str | None) -> None:
    """Raise `BadInput` if no id is given, and the default job is one of `convoy tickets`.

    Commands that change something call this, since a ticket has to be named by its id.
    """
    if wanted is None and is_ticket(job := await find_job(projection, None)):
        remedy = f"To act on the latest ticket, give its id: {job.job_id[:SHORT_ID]}. `convoy jobs` lists all"
        raise BadInput("job", "you have started no job, and a ticket has to be named by its id", remedy)


async def default_jobs(projection: Jobs) -> Sequence[JobState]:
    """Return the jobs that a command without an id may mean, the latest first.

    Those are the user's jobs for the branch that is checked out. If there are none, it is the user's latest
    job, which on a deployed fleet must be for this clone's repository: see `meant_clone`. The jobs of tickets
    count only if the user has no other job.

    Raises:
        BadInput: the user has no job yet, or all jobs for the branch are somebody else's.
    """
    if not (job_ids := await projection.find([SUMMARY], 2)):
        raise BadInput("job", "there is no job yet", _SEE_JOBS)
    owner = current_owner()
    is_only_choice = len(job_ids) == 1 and not load_settings().names_fleet
    if is_only_choice and (own := own_jobs(await projection.load(job_ids), owner)):
        return own
    here = USER_DIRECTORY.get() or Path.cwd()
    jobs = await jobs_in_view(projection, here)
    if own_jobs(started := [job for job in jobs if not is_ticket(job)], owner):
        jobs = started
    on_branch = await asyncio.to_thread(jobs_of_current_branch, jobs, here)
    if own := own_jobs(on_branch, owner):
        return [job for job in own if job.setup is None] or own  # found settings hide no result
    if on_branch:  # the user may have run it with `--owner` or another login, and does not mean an older job
        latest = on_branch[0]
        reason = f"the latest job for this branch belongs to {latest.owner!r}, not to {owner!r}"
        raise BadInput("job", reason, f"Give its id, {latest.job_id[:SHORT_ID]}, or set CONVOY_OWNER")
    if (clone := meant_clone(here)) is not None:
        jobs = await asyncio.to_thread(clone.select_jobs, jobs)
    if own := own_jobs(jobs, owner):
        return own[:1]
    if clone is not None:
        raise BadInput("job", NO_JOB_IN_CLONE, NAME_OTHER_JOB)
    for job_id, summary in (await projection.summaries()).items():
        if summary.owner in (owner, "") and (older := await projection.load([job_id])):
            return older
    raise BadInput("job", f"no job has the owner {owner!r}", JOB_ID_REMEDY)


async def find_job(projection: Jobs, wanted: str | None) -> JobState:
    """Return the only job whose id begins with `wanted`; for None, the first of `default_jobs`.

    The id of a goal or a task means the latest job that has worked on that goal, and `GROUP:ROW` means the
    current job of that target. A job that was just submitted may not be in Redis yet, so a whole id is looked
    up again for `SETTLE_SECONDS`.

    Raises:
        BadInput: nothing matches, or there are several matches.
    """
    if wanted is None:
        return (await default_jobs(projection))[0]
    if not wanted.strip():
        raise BadInput("job", "it is empty", JOB_ID_REMEDY)
    wanted = await resolve_row(projection, wanted)
    clock = asyncio.get_running_loop().time
    deadline = clock() + (SETTLE_SECONDS if len(wanted) == ID_LENGTH else 0)
    while True:
        if (exact := await projection.job(wanted)) is not None:
            return exact
        if clock() >= deadline:
            break
        await asyncio.sleep(POLL_SECONDS)
    jobs = await jobs_matching(projection, wanted)
    matches = [job for job in jobs if job.job_id.startswith(wanted)]
    if not matches and any(task_id.startswith(wanted) for job in jobs for task_id in job.tasks):
        goal_id = task_in(jobs, wanted)[1].task.goal_id
        return next(job for job in jobs if any(state.task.goal_id == goal_id for state in job.tasks.values()))
    if not matches:
        raise BadInput("job", f"there is no job {wanted!r}", _SEE_JOBS)
    if len(matches) > 1:
        raise BadInput("job", f"{len(matches)} ids begin with {wanted!r}", "Use more characters of the id")
    return matches[0]


def find_earlier_turns(task: Task, family: Sequence[JobState]) -> list[GoalTask]:
    """Return the tasks of earlier jobs whose conversation `task` continues, the oldest first."""
    return [
        GoalTask(job, job.tasks[task_id])
        for task_id in reversed(task.continues)
        for job in family
        if task_id in job.tasks
    ]
