"""Gathers the facts about the project and the other agents that a coding agent gets at its start."""

import re
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress

from msgspec.structs import replace

from codeconvoy.schemas.errors import TornState, Unavailable
from codeconvoy.schemas.job.life_cycle.preflight import is_cleared, preflight_of
from codeconvoy.schemas.job.state import JobState, TaskStatus
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.parts.named_checks import check_commands
from codeconvoy.schemas.parts.project_setup import CheckWrites
from codeconvoy.schemas.results import Checked
from codeconvoy.schemas.roles import RoleKind
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.coding.turns.activities import RedisActivities
from codeconvoy.workers.coding.wording.first_message import (
    MAX_OTHER_GOAL_CHARS,
    MAX_OTHER_GOALS,
    Briefing,
    Network,
)
from codeconvoy.workers.coding.wording.pull_request_form import find_templates
from codeconvoy.workers.ecosystems.catalog import command_for_some_tests
from codeconvoy.workers.ecosystems.project import ProjectFiles
from codeconvoy.workers.job_projection.protocol import Jobs
from codeconvoy.workers.result.directories import borrowed_check
from codeconvoy.workers.tasks.run_while import defer_deadline
from codeconvoy.workers.waiting.backoff import poll

DISPATCH_SECONDS = 2.0
"""The wait for the projection of a task's job, which may lag behind the task."""
PAUSES = (0.02, 0.2)
_WEB_FILE = re.compile(r"(?!docs?/).*\.(?:html?|s?css|[jt]sx|vue|svelte|astro|erb|twig|cshtml|blade\.php)")
_WEB_WORD = re.compile(
    r"\b(?:browser|screenshot|web ?(?:page|site|app)|html|css|front.?end)\b", re.IGNORECASE
)


async def read_own_job(jobs: Jobs, task: Task) -> JobState | None:
    """Return a task's job as soon as the projection has the task, or None during an outage."""

    async def look() -> JobState | None:
        job = await jobs.job(task.job_id)
        return job if job is not None and task.task_id in job.tasks else None

    with suppress(Unavailable, TornState):
        return await poll(look, PAUSES, DISPATCH_SECONDS)
    return None


async def read_jobs(jobs: Jobs, activities: RedisActivities, task: Task) -> list[JobState]:
    """Return the jobs whose coding agents work on a task's workspace, its own first. An outage omits some."""
    job_ids = await activities.join_workspace(task)
    running = list(filter(None, [await read_own_job(jobs, task)]))
    with suppress(Unavailable, TornState):
        for job_id in sorted(job_ids - {task.job_id}):
            if (job := await jobs.job(job_id)) is None or job.ended:
                await activities.leave_workspace(task.workspace, job_id)
            else:
                running.append(job)
    return running


async def wait_for_verdict(
    jobs: Jobs, task: Task, seconds: float, on_look: Callable[[], Awaitable[None]] | None = None
) -> JobState | None:
    """Wait until the preflight lets the changes of a task's job land, and return that job.

    Return None after `seconds`. The task's deadline does not run meanwhile. If the preflight's verdict is
    bad, the job voids the round.
    """

    async def look() -> JobState | None:
        with suppress(Unavailable, TornState):
            if (job := await jobs.job(task.job_id)) is not None and is_cleared(job):
                return job
        defer_deadline(task.deadline_seconds)  # as the job does
        if on_look is not None:
            await on_look()
        return None

    return await poll(look, (0.05, 0.5), seconds)


def briefing_of(
    task: Task, base: Base | None, jobs: Sequence[JobState], files: ProjectFiles, network: Network
) -> Briefing:
    checks = check_commands(base.check) if base and base.check else {}
    project = files.inside(task.directory)
    selections = (command_for_some_tests(command, project) for command in checks.values())
    goals = _other_goals(task, jobs)
    own = next((job for job in jobs if job.job_id == task.job_id), None)
    wanted = own.spec.pull_request if own and own.spec else None
    briefing = Briefing(
        checks=checks,
        some_tests=tuple(dict.fromkeys(filter(None, selections))),
        network=network,
        other_goals=tuple(goal[:MAX_OTHER_GOAL_CHARS] for goal in goals[:MAX_OTHER_GOALS]),
        more_goals=len(goals[MAX_OTHER_GOALS:]),
        has_ci=wanted is not None and wanted.ci is not None,
        has_pull_request=wanted is not None,
        templates=find_templates(files.paths) if wanted else (),
        borrowed_check=borrowed_check(own, base) if own and base else None,
        has_web_pages=bool(_WEB_WORD.search(task.goal)) or any(map(_WEB_FILE.fullmatch, project.paths)),
    )
    return with_findings(briefing, task, jobs)


def with_findings(briefing: Briefing, task: Task, jobs: Sequence[JobState], *earlier: Checked) -> Briefing:
    """Return the briefing with what the preflight has found, such as the check's duration and its writes.

    Until the preflight of one of `jobs` has ended, the result of an `earlier` preflight is used.
    """
    own = next((preflight_of(job) for job in jobs if job.job_id == task.job_id), None)
    preflights = [*filter(None, (_preflight_with(job, briefing.checks) for job in jobs)), *earlier]
    # A script may run the check's own tools, and everything that it writes is meant.
    writes = preflights[0].writes if preflights and not task.script else None
    return replace(
        briefing,
        check_seconds=next((preflight.seconds for preflight in preflights if _is_complete(preflight)), 0.0),
        durations=preflights[0].durations if preflights else {},
        scratch_seconds=preflights[0].scratch_seconds if preflights else 0.0,
        began_green=own is not None and own.passed,
        check_writes=writes or CheckWrites(),
        keeps_rewrites=bool(preflights) and preflights[0].is_red,
        earlier_failure=earlier[0].cause if earlier and own is None else "",
    )


def _preflight_with(job: JobState, checks: dict[str, str]) -> Checked | None:
    if job.spec is not None and check_commands(job.spec.check) == checks:
        return preflight_of(job)
    return None


def _is_complete(preflight: Checked) -> bool:
    return preflight.passed or (preflight.is_red and preflight.executed and not preflight.checks_nothing)


def _other_goals(task: Task, jobs: Sequence[JobState]) -> list[str]:
    """Return the goals of unfinished edits, the started ones first. A campaign's are all alike."""
    states = [
        state
        for job in jobs
        if not (job.job_id == task.job_id and task.terms.quota)
        for state in sorted(job.tasks.values(), key=lambda state: state.number)
        if state.status.is_open and kind_of(state.task.work).agent_kind is RoleKind.EDIT
    ]
    states.sort(key=lambda state: state.status is TaskStatus.WAITING)
    return [goal for goal in dict.fromkeys(state.task.goal for state in states) if goal != task.goal]
