"""Finds the unfinished goals, unpublished changes and drafts of a job that has ended."""

import asyncio
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import replace

from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.views.lookup import latest_retry
from codeconvoy.orchestrator.views.titles import goal_title, short_goal
from codeconvoy.schemas.errors import BadInput, ConvoyError
from codeconvoy.schemas.job.branch.carrying import has_all_goals, own_units
from codeconvoy.schemas.job.life_cycle.outcome import UnitOutcome, list_gaps, outcome_of
from codeconvoy.schemas.job.life_cycle.preflight import preflight_of
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus, Unit
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job.stopped_work import find_obstacles
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.next_step import ResultFacts
from codeconvoy.schemas.results import Published
from codeconvoy.workers.result.goals import latest_tasks
lazy from codeconvoy.orchestrator.views.tasks.drafts import command_for_draft

MAX_DRAFTS = 5
DRAFT_SECONDS = 30.0
"""The time limit for stopped agents to store their drafts, and for reading them."""


def unfinished_units(job: JobState) -> list[Unit]:
    return [unit for unit in job.units.values() if outcome_of(job, unit) is not UnitOutcome.DONE]


def has_work_left(job: JobState) -> bool:
    """Return whether a retry of an ended job would do something that the user has not given up."""
    if job.has_dropped_unstarted and has_all_goals(job):
        return False
    is_campaign = job.spec is not None and bool(job.spec.until)  # its failed tasks' problems went to others
    unfinished = {unit.unit_id for unit in unfinished_units(job)}
    if is_campaign or not unfinished or (job.spec and list_gaps(Step(job))):
        return job.status is not JobStatus.SUCCEEDED
    return bool(unfinished - {state.unit for state in job.tasks.values() if state.is_dropped})


def finishing_job(job: JobState, jobs: Sequence[JobState]) -> JobState | None:
    """Return the job that has finished the remaining goals of the ended `job`, such as its retry.

    That is `job` itself if it has succeeded and left nothing. Return None if some of its work may still be
    unfinished.
    """
    job = latest_retry(job, jobs)
    if job.status is JobStatus.SUCCEEDED and not has_work_left(job):
        return job
    if job.spec is None or job.spec.until or not has_all_goals(job):
        return None
    latest = latest_tasks(jobs)
    finishers = []
    for unit in unfinished_units(job):
        for task_id in unit.authors or (unit.tester,):
            if task_id not in latest:
                return None
            later, state = latest[task_id]
            if outcome_of(later, later.units[state.unit]) is UnitOutcome.DONE:
                finishers.append(latest_retry(later, jobs))
            elif not state.is_dropped:
                return None
    last = max(finishers, key=lambda finisher: finisher.submitted_at, default=job)
    return last if last.status is JobStatus.SUCCEEDED else None


def is_fruitless_follow_up(job: JobState) -> bool:
    """Return whether a job is a follow-up that has ended unfinished, without landing a change."""
    states = [state for state in job.tasks.values() if state.unit and state.task.carried is None]
    has_stopped = any(state.status.is_unfinished for state in states)
    return job.purpose.is_follow_up and job.ended and has_stopped and not job.tally.changes


def has_unstarted_goals(job: JobState) -> bool:
    """Return whether a job has ended before it created tasks for its new goals.

    That counts only if the job was cancelled, or has ended while it rebased earlier goals.
    """
    if job.spec is None or not job.ended or job.purpose.is_continuation or own_units(job):
        return False
    if job.status is JobStatus.CANCELLED and job.refusal is None:  # a refused job leaves nothing to continue
        return True
    return bool(job.following.pending or job.following.wave)


def facts_of_ended(job: JobState, continued: Collection[str] = ()) -> ResultFacts:
    """Return the facts about an ended job's unfinished work, from which `decide_step` advises.

    They show no such work if the job is open, or was refused. `continued` has the ids of the tasks that later
    jobs have taken over, whose questions no longer count.
    """
    facts = ResultFacts(stopped_job=job.job_id[:SHORT_ID])
    if not job.ended or job.spec is None or job.refusal is not None:
        return facts
    publishing = [state for state in job.tasks.values() if kind_of(state.task.work).result is Published]
    last = max(publishing, key=lambda state: state.number, default=None)
    if job.tally.changes and (last is None or last.status is not TaskStatus.DONE):
        facts = replace(facts, is_unpublished=True)
    if not has_work_left(job):
        return facts
    if (trial := preflight_of(job)) and not job.membership.group:  # a group's retry takes no options
        facts = replace(facts, has_failed_prepare=trial.has_failed_prepare)
    left = [state for state in job.tasks.values() if state.unit and not state.is_dropped]
    return replace(
        find_obstacles(job, continued).add_to(facts),
        titles={state.task.goal_id[:SHORT_ID]: short_goal(goal_title(state.task)) for state in left},
    )


def may_have_draft(fleet: Fleet, state: TaskState) -> bool:
    """Return whether a task is a coding agent's, and has ended without landing its edits."""
    role = fleet.roles.get(state.task.role)
    leaves_drafts = kind_of(state.task.work).takes_messages and (role is None or not role.needs_path)
    return leaves_drafts and state.status in (TaskStatus.FAILED, TaskStatus.CANCELLED)


async def draft_commands(fleet: Fleet, job: JobState) -> list[tuple[TaskState, str]]:
    """Return up to `MAX_DRAFTS` stopped tasks that have a draft, each with a command to get it.

    The command is `convoy task rescue` or `convoy task show --diff`. Only coding agents leave drafts. Drafts
    that can't be read in time are left out, and `convoy retry` still finds them later.
    """
    stopped = [
        state
        for state in job.tasks.values()
        if may_have_draft(fleet, state)
        and not state.is_dropped
        and not (state.is_blocked or state.queued)  # the gate's summary names the queued ones
    ]
    commands: list[tuple[TaskState, str]] = []
    if not stopped or (job.campaign.curve and not job.campaign.left):
        return commands
    with suppress(TimeoutError, ConvoyError, RedisError):
        async with asyncio.timeout(DRAFT_SECONDS):
            for state in stopped:
                with suppress(BadInput):  # it has no draft
                    if command := await command_for_draft(fleet, state):
                        commands.append((state, command.format(task=state.task.goal_id[:SHORT_ID])))
                if len(commands) == MAX_DRAFTS:
                    break
    return commands
