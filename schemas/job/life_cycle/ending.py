"""The end of a job. Every job ends, with a status and a reason.

When all its units have ended, a job is closed: nothing of it lands any more. If a file has changed since its
review or tests, these are repeated first, a bounded number of times. Then its check runs, the workspace is
published, and the job finishes. If it is cancelled or out of time, its open rounds are voided, and what has
landed by then is published. If its budget is used up, nothing more is dispatched; the tasks in flight, which
are paid for, end first.

    status            when
    succeeded         every unit is done or was given up by a user, and every check passed: see `outcome`
    partial           some units failed, others are done or left changes; or a goal is incomplete; or
                      another folder's check could not start; or files changed faster than they
                      could be reviewed and tested; or a question has no answer
    failed            no unit is done, or the check failed, or the job could not begin
    cancelled         a user has cancelled the job, or has stopped all of its work
    timed_out, budget_exhausted   the job was stopped for that reason

A campaign is judged by its count instead of its units: see `campaign.end`.
"""

from collections.abc import Callable, Collection, Sequence

from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.job.branch.carrying import carried_tasks, describe_lacking, own_units
from codeconvoy.schemas.job.branch.publication import (
    last_check,
    publication_failure,
    start_check,
    start_publication,
)
from codeconvoy.schemas.job.campaign.end import campaign_outcome, expected_outcome, start_last_count
from codeconvoy.schemas.job.life_cycle.outcome import (
    UnitOutcome,
    list_gaps,
    outcome_of,
    requested_units,
    status_of_work,
)
from codeconvoy.schemas.job.reviews.stages import judge_again, judgements
from codeconvoy.schemas.job.reviews.written_tests import kept_tests
from codeconvoy.schemas.job.scheduling.membership import on_target_changed
from codeconvoy.schemas.job.state import JobState, Stage, TaskEvent, TaskState, TaskStatus, Unit
from codeconvoy.schemas.job.state_parts.campaign_progress import Pilot
from codeconvoy.schemas.job.state_parts.delay_causes import most_frequent
from codeconvoy.schemas.job.state_parts.features import NEVER
from codeconvoy.schemas.job.step import MAX_END_CHARS, Propose, Say, Step
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_facts import CancelRequested, CloseAnswered, JobFinished, JobStatus, TargetChanged
from codeconvoy.schemas.parts.group_records import TargetRequest
from codeconvoy.schemas.proposals import Close
from codeconvoy.schemas.results import Checked
from codeconvoy.schemas.text.excerpts import MAX_REASON_CHARS


def end_if_over(step: Step) -> None:
    """If no task is open, take the next step of a job's end: close it, check it, publish it, or finish it."""
    job = step.job
    if step.open_tasks or (job.ends_as is None and (step.open_units or job.campaign.pilot is Pilot.WAITING)):
        return
    if not job.is_closed:
        if job.closing.deadline == NEVER:
            closing = job.closing.updated(attempts=job.closing.attempts + 1)
            step.change(status=JobStatus.ENDING, closing=closing)
            ask_to_close(step)
    elif not start_check(step):
        if job.ends_as is None:
            _decide_outcome(step)
        if not (start_publication(step) or start_last_count(step)):
            _finish(step)


def give_up(step: Step, status: JobStatus, reason: str) -> None:
    """End the job early with `status`: void its open rounds, except those that publish its work.

    The job finishes only after the workspace has answered these voids.
    """
    step.ends(status, reason)
    if step.job.status is JobStatus.RUNNING:
        step.change(status=JobStatus.ENDING)
    _void(step, reason, [s for s in step.tasks.values() if not kind_of(s.task.work).survives_cancel])


def on_cancel_requested(step: Step, request: CancelRequested) -> None:
    step.change(is_cancel_requested=True)
    if request.drops_target:
        on_target_changed(step, TargetChanged(request=TargetRequest.DROP))
    reason = f"cancelled by {request.requested_by}"
    full_reason = f"{reason}: {request.reason}" if request.reason else reason
    give_up(step, JobStatus.CANCELLED, full_reason)


def end_by_failed_check(step: Step, failed: Checked, reason: str) -> None:
    """Decide that a job fails, because its last check has failed.

    The job is partial instead if the project was red before, the plan has landed changes, and its verdict
    names what is still missing.
    """
    verdict = step.job.planning.verdict
    if verdict is not None and verdict.missing and step.tally.changes and not failed.needs_pass:
        step.ends(JobStatus.PARTIAL, "; ".join((reason, *list_gaps(step))))
    else:
        step.ends(JobStatus.FAILED, reason)


def end_by_budget(step: Step, reason: str, ceiling: str = "", group_usd: float = 0.0) -> None:
    """End the job once its tasks in flight have ended. No person is waited for."""
    if step.job.ends_as is None:
        step.change(closing=step.job.closing.updated(ceiling=ceiling, group_usd=group_usd))
    step.ends(JobStatus.BUDGET_EXHAUSTED, reason)
    _void(step, reason, [state for state in step.tasks.values() if state.status is TaskStatus.HUMAN])


def _void(step: Step, reason: str, states: Sequence[TaskState]) -> None:
    for state in states:
        voided = step.move(state, TaskEvent.GIVEN_UP, reason=reason)
        if voided is not None:
            step.void(voided)


# Closing ------------------------------------------------------------------------------------------


def ask_to_close(step: Step) -> None:
    """Write `Close` to the topic `proposals`, so that no further change of the job lands.

    The workspace refuses that if a file has changed since it was reviewed or tested.
    """
    job = step.job
    # The versions that were judged in another workspace have no number in this one.
    has_moved = bool(job.following.imports and job.following.wave)
    units = () if job.ends_as is not None or has_moved else step.units.values()
    judged = tuple(judgement for unit in units for judgement in judgements(unit))
    close = Close(number=job.closing.attempts, judged=judged, tasks=tuple(step.tasks.frozen()))
    step.change(closing=job.closing.updated(deadline=step.no_deadline_yet))
    step.commands.append(Propose("", 0, close))


def on_close_answered(step: Step, fact: CloseAnswered) -> None:
    """Mark the job as closed if its workspace has agreed, or else review and test the changed files again."""
    job = step.job
    answer = fact.answer
    if fact.number != job.closing.attempts or job.closing.deadline == NEVER:
        return
    closing = job.closing.updated(deadline=NEVER, is_done=answer.kind is AnswerKind.CLOSED)
    step.change(closing=closing, change=max(job.change, answer.change))
    if closing.is_done:
        return
    if job.ends_as is None and job.closing.attempts <= step.spec.max_rounds:
        step.change(status=JobStatus.RUNNING)
        judge_again(step, frozenset(answer.stale))
    else:
        step.ends(JobStatus.PARTIAL, answer.reason)


# The outcome --------------------------------------------------------------------------------------


def _decide_outcome(step: Step) -> None:
    remarks = list_gaps(step)
    if step.spec.until:
        _, why_left = expected_outcome(step)
        step.ends(status_of_work(step), "; ".join(filter(None, (why_left, *remarks))))
        return
    if step.spec.purpose.is_update:
        _end_update(step, remarks)
        return
    tests = kept_tests(unit for unit in own_units(step) if not unit.is_test)
    if tests.missing:
        remarks.append(f"tests: {tests}"[:MAX_REASON_CHARS])
    summary = count_of_done(step) + describe_undone_units(step)
    step.ends(status_of_work(step), "; ".join((summary, *remarks)))
    step.change(closing=step.job.closing.updated(remarks=tuple(remarks)))


def count_of_done(job: JobState | Step, left_out: Collection[str] = ()) -> str:
    """Return the start of a job's final reason, such as `2 of 3 tasks done`, without the `left_out` units."""
    units = [unit for unit in requested_units(job) if unit.unit_id not in left_out]
    done = [unit for unit in units if outcome_of(job, unit) in (UnitOutcome.DONE, UnitOutcome.OPEN)]
    what = "tasks" if any(unit.is_test or not unit.path for unit in units) else "files"
    return f"{len(done)} of {len(units)} {what} done"


def describe_undone_units(
    job: JobState | Step,
    title_of: Callable[[Unit], str] = lambda unit: unit.unit_id,
    left_out: Collection[str] = (),
) -> str:
    """Return the part of the reason that follows the count, as in `, 1 skipped; goal 2 and 1 more: CAUSE`.

    `title_of` is called for a goal that has neither a path nor a name.
    The units in `left_out` are omitted.
    """
    return _describe_failed(job, title_of, left_out) + _describe_incomplete(job, title_of)


def _describe_incomplete(job: JobState | Step, title_of: Callable[[Unit], str]) -> str:
    incomplete = [unit for unit in own_units(job) if outcome_of(job, unit) is UnitOutcome.INCOMPLETE]
    if not incomplete:
        return ""
    unit = incomplete[0]
    name = _name_of(job, unit) or title_of(unit)
    others = f" and {len(incomplete) - 1} more are" if incomplete[1:] else " is"
    reports = filter(None, (job.tasks[task_id].task.report for task_id in unit.authors))
    caveats = "; ".join(caveat for report in reports if report.is_incomplete for caveat in report.caveats)
    return f"; {name}{others} incomplete: {caveats}".removesuffix(": ")[:MAX_REASON_CHARS]


def _describe_failed(job: JobState | Step, title_of: Callable[[Unit], str], left_out: Collection[str]) -> str:
    units = (unit for unit in requested_units(job) if unit.unit_id not in left_out)
    failed = [unit for unit in units if unit.stage is Stage.FAILED]
    if not failed:
        return ""
    started = [unit for unit in failed if not _was_skipped(job, unit)]
    skipped = len(failed) - len(started)
    skipped_note = f", {skipped} skipped" if skipped else ""
    cause, count = most_frequent(unit.reason for unit in started or failed)
    first = next(unit for unit in failed if unit.reason == cause)
    name = _name_of(job, first) or title_of(first)
    others = f" and {count - 1} more" if count > 1 else ""
    failure = f"{name}{others}: {cause}"[:MAX_REASON_CHARS]
    return f"{skipped_note}; {failure}"


def _end_update(step: Step, remarks: list[str]) -> None:
    carried = count_carried(step)
    ref = step.spec.ref
    if (checked := last_check(step)) is not None and checked.is_ref_red:
        remarks.append(f"the result breaks nothing further, but {ref} fails by itself: {checked.reason}")
    if carried or describe_lacking(step):
        goals = "1 goal" if carried == 1 else f"{carried} goals"
        step.ends(status_of_work(step), "; ".join((f"{goals} carried onto {ref}", *remarks)))
        step.change(closing=step.job.closing.updated(remarks=tuple(remarks)))
    else:
        step.ends(status_of_work(step), "; ".join((f"up to date with {ref}", *remarks)))


def count_carried(job: JobState | Step) -> int:
    return len([state for state in carried_tasks(job) if state.status is TaskStatus.DONE])


def _was_skipped(job: JobState | Step, unit: Unit) -> bool:
    return {job.tasks[task_id].status for task_id in unit.tasks} == {TaskStatus.SKIPPED}


def _name_of(job: JobState | Step, unit: Unit) -> str:
    return unit.path or next((job.tasks[task_id].name for task_id in unit.authors), "")


def _finish(step: Step) -> None:
    """End the job: its work is on its branch, or could not be put there."""
    job = step.job
    assert job.ends_as is not None, "finished once the end is decided"
    published = job.published
    status = job.ends_as
    reason = job.reason
    if step.job.membership.request is TargetRequest.DROP and status is JobStatus.SUCCEEDED:
        status = JobStatus.CANCELLED
        reason = f"{reason}; its target was dropped".removeprefix("; ")
    if failure := publication_failure(step):
        status = JobStatus.FAILED
        reason = f"{reason}; {failure}".removeprefix("; ")[: 2 * MAX_END_CHARS]
        _add_remark(step, failure[:MAX_END_CHARS])
    status, reason = campaign_outcome(step, status, reason)
    if job.switches.follows_ref and (lacking := describe_lacking(step)):
        status = JobStatus.PARTIAL if status is JobStatus.SUCCEEDED else status
        reason = f"{reason}; {lacking}"
        _add_remark(step, lacking)
    branch = published.branch[:MAX_END_CHARS] if published else ""
    commit = published.job_commit[:MAX_END_CHARS] if published else ""
    finished = JobFinished(
        status=status,
        reason=reason,
        branch=branch,
        commit=commit,
    )
    step.change(status=status, ends_as=status, reason=reason)
    step.commands.append(Say(finished))


def _add_remark(step: Step, remark: str) -> None:
    closing = step.job.closing
    if closing.remarks is not None:
        step.change(closing=closing.updated(remarks=(*closing.remarks, remark)))
