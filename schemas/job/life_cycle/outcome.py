"""Decides whether a job has succeeded. Every front end, and the job's last event, show this decision.

A job has succeeded if all requested work is done, and every check that applies has passed.

Suppose that a job has the goals A and B, and A is done. If the agent of B declares a part as missing, B's
changes stay on the result, and the job is partial. If the user stops B instead, B is no longer requested, and
neither are the goals that need it: the job succeeds.
"""

from enum import StrEnum

from codeconvoy.schemas.job.branch.carrying import own_units
from codeconvoy.schemas.job.state import JobState, Stage, TaskState, TaskStatus, Unit
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import RevertWork


class UnitOutcome(StrEnum):
    """What has become of the work that a goal or a file asks for."""

    OPEN = "open"
    """The unit has not ended."""
    DONE = "done"
    INCOMPLETE = "incomplete"
    """Its changes have landed, if it has any, but its agent's last report declares a part as missing."""
    FAILED = "failed"
    """It has failed, has reached a limit, or was skipped because a goal that it needs has failed."""
    GIVEN_UP = "given_up"
    """A user has stopped or dropped it, or it was skipped only for goals that a user has given up."""


def outcome_of(job: JobState | Step, unit: Unit) -> UnitOutcome:
    """Return the outcome of one unit. Old logs know neither incomplete units nor given-up ones."""
    if not unit.stage.ended:
        return UnitOutcome.OPEN
    if unit.stage is Stage.DONE:
        return UnitOutcome.INCOMPLETE if incomplete_authors(job, unit) else UnitOutcome.DONE
    if _judges_outcomes(job) and _is_given_up(job, unit):
        return UnitOutcome.GIVEN_UP
    return UnitOutcome.FAILED


def status_of_work(job: JobState | Step) -> JobStatus:
    """Return the status that the job's own units have earned. A check or the publication can lower it."""
    units = own_units(job)
    outcomes = {outcome_of(job, unit) for unit in units}
    if outcomes == {UnitOutcome.GIVEN_UP}:
        return JobStatus.CANCELLED
    if outcomes <= {UnitOutcome.DONE, UnitOutcome.GIVEN_UP}:
        return JobStatus.SUCCEEDED
    has_work = any(unit.stage is Stage.DONE or _left_changes(job, unit) for unit in units)
    if has_work or any(state.question for state in job.tasks.values()):
        return JobStatus.PARTIAL
    return JobStatus.CANCELLED if is_all_work_stopped(job) else JobStatus.FAILED


def incomplete_authors(job: JobState | Step, unit: Unit) -> list[TaskState]:
    """Return the authors of a unit that have ended with a part of their goal missing."""
    authors = (job.tasks[task_id] for task_id in unit.authors)
    return [state for state in authors if state.is_incomplete and _judges_outcomes(job)]


def is_all_work_stopped(job: JobState | Step) -> bool:
    """Return whether users have stopped each of the job's own tasks, or a task that it needs."""
    states = (job.tasks[task_id] for unit in own_units(job) for task_id in unit.tasks)
    started = [state for state in states if state.status is not TaskStatus.SKIPPED]
    return bool(started) and all(state.is_stopped_by_user for state in started)


def _judges_outcomes(job: JobState | Step) -> bool:
    return (job.job if isinstance(job, Step) else job).switches.judges_outcomes


def _is_given_up(job: JobState | Step, unit: Unit) -> bool:
    """Return whether users have given up each author of a failed unit, or all that a skipped one lacks."""
    pending = list(unit.authors or (unit.tester,))
    seen = set(pending)
    while pending:
        state = job.tasks[pending.pop()]
        if state.is_stopped_by_user or state.is_dropped:
            continue
        if state.status is not TaskStatus.SKIPPED:
            return False
        failed = {need for need in state.needs if job.units[job.tasks[need].unit].stage is Stage.FAILED}
        pending += failed - seen
        seen |= failed
    return True


def _left_changes(job: JobState | Step, unit: Unit) -> bool:
    """Return whether a failed unit has changed files, and has not reverted all of them."""
    states = [job.tasks[task_id] for task_id in (*unit.authors, *unit.tasks)]
    for state in states:
        if state.status is TaskStatus.DONE and isinstance(state.task.work, RevertWork):
            return isinstance(state.result, Worked) and bool(state.result.stayed)
    return any(state.changed for state in states)
