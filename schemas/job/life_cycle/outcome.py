"""Decides whether a job has succeeded. Every front end, and the job's last event, show this decision.

A job has succeeded if all requested work is done, and every check that applies has passed.

Suppose that a job has the goals A and B, and A is done. If the agent of B declares a part as missing, B's
changes stay on the result, and the job is partial. If the user stops B instead, B is no longer requested, and
neither are the goals that need it: the job succeeds.

`status_of_work` decides before the publication, so that a pull request of unfinished work is a draft. A
publication that fails, or a campaign's last count, can still lower the status: see `ending`.
"""

from enum import StrEnum

from codeconvoy.schemas.ids import SHORT_ID
from codeconvoy.schemas.job.branch.carrying import carried_tasks, is_carried, own_units
from codeconvoy.schemas.job.branch.publication import last_check
from codeconvoy.schemas.job.campaign.end import expected_outcome
from codeconvoy.schemas.job.state import JobState, Stage, TaskStatus, Unit
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import RevertWork
from codeconvoy.schemas.text.titles import title_of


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

    @property
    def is_owed(self) -> bool:
        """Whether the unit's work is still expected: it is neither done, nor given up by a user."""
        return self not in (UnitOutcome.DONE, UnitOutcome.GIVEN_UP)


def outcome_of(job: JobState | Step, unit: Unit) -> UnitOutcome:
    """Return the outcome of one unit. Old logs know neither incomplete units nor given-up ones."""
    if not unit.stage.ended:
        return UnitOutcome.OPEN
    if unit.stage is Stage.FAILED:
        is_given_up = _judges_outcomes(job) and _is_given_up(job, unit)
        return UnitOutcome.GIVEN_UP if is_given_up else UnitOutcome.FAILED
    authors = (job.tasks[task_id] for task_id in unit.authors)
    incomplete = [state for state in authors if state.is_incomplete]
    # A carried goal keeps its report, but the job that has carried it was not asked to finish it.
    if not incomplete or is_carried(job, unit) or not _judges_outcomes(job):
        return UnitOutcome.DONE
    return UnitOutcome.GIVEN_UP if all(state.is_dropped for state in incomplete) else UnitOutcome.INCOMPLETE


def status_of_work(step: Step) -> JobStatus:
    """Return whether a job has succeeded, is partial, has failed or is cancelled, judging by its work.

    Call it once all units have ended, and only if the job's last check has not failed.
    """
    status = expected_outcome(step)[0] if step.spec.until else _status_of_units(step)
    if status is JobStatus.SUCCEEDED and list_gaps(step):
        return JobStatus.PARTIAL
    return status


def list_gaps(step: Step) -> list[str]:
    """Describe the reasons, other than its own tasks, why a job can't count as succeeded.

    These are another folder's check that could not start, a request that the planner reports as not met, and
    a goal that has become incomplete while it was carried.
    """
    if not _judges_outcomes(step):
        return []
    checked = last_check(step)
    gaps = [str(check) for check in (checked.uncounted if checked else ()) if not check.has_started]
    gaps += step.job.imported.unusable_checks if step.job.imported else ()
    if (verdict := step.job.planning.verdict) is not None and verdict.missing:
        gaps.append(verdict.gap)
    for state in carried_tasks(step):
        before = state.task.carried.report if state.task.carried else None
        if state.is_incomplete and not (before and before.is_incomplete):
            remedy = f"Continue it: convoy retry {state.task.goal_id[:SHORT_ID]}"
            gaps.append(f"“{title_of(state.task.goal)}” is incomplete since it was carried. {remedy}")
    return gaps


def requested_units(job: JobState | Step) -> list[Unit]:
    """Return the job's own units, without the steps that its planner has withdrawn."""
    return [
        unit
        for unit in own_units(job)
        if not any(job.tasks[task_id].control.is_withdrawn for task_id in unit.authors)
    ]


def _status_of_units(step: Step) -> JobStatus:
    units = requested_units(step)
    outcomes = {outcome_of(step, unit) for unit in units}
    if outcomes == {UnitOutcome.GIVEN_UP}:
        return JobStatus.CANCELLED
    if not any(outcome.is_owed for outcome in outcomes):
        return JobStatus.SUCCEEDED
    has_work = any(unit.stage is Stage.DONE or _left_changes(step, unit) for unit in units)
    if has_work or any(state.question for state in step.tasks.values()):
        return JobStatus.PARTIAL
    return JobStatus.CANCELLED if is_all_work_stopped(step) else JobStatus.FAILED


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
