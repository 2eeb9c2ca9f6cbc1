"""Decides when a planner gets a further turn, and when its plan has ended.

While steps are open, the planner gets a turn if a step has failed, is incomplete or has found further work,
if a set of steps fails its check, or if the user has sent a message to the job. All that happens during a
turn shares the next one.

When no step is left, the check runs, and the planner gets a final turn. Its answer is the verdict, unless it
changes the plan, or other work has begun meanwhile. A plan whose only step is complete needs no final turn.
"""

from collections.abc import Sequence

from codeconvoy.schemas import ids
from codeconvoy.schemas.job.branch.publication import last_check_work
from codeconvoy.schemas.job.planning.revisions import withdraw_step
from codeconvoy.schemas.job.scheduling.plan_steps import PlanStep, describe_steps, steps_of
from codeconvoy.schemas.job.scheduling.together import FailedSet, list_failed_sets, return_set
from codeconvoy.schemas.job.state import RUNNER_ROLE, TaskState
from codeconvoy.schemas.job.state_parts.planning import ProgressMark
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.parts.plan_records import CheckState, PlanProgress, PlanVerdict, StepState
from codeconvoy.schemas.results import Checked, Planned
from codeconvoy.schemas.tasks import PlanWork
from codeconvoy.schemas.text.excerpts import MAX_REASON_CHARS, last_lines

MAX_TURNS = 50
"""The most further turns of a planner in one job. A job without a budget ends at this limit."""
MAX_FRUITLESS_REVISIONS = 2
MAX_OUTPUT_CHARS = 8_000


def follow_plan(step: Step) -> None:
    """Give the planner a turn if one is due, or record the verdict on its plan."""
    job = step.job
    if not job.planner or job.ends_as is not None or job.status is not JobStatus.RUNNING:
        return
    planning = job.planning
    has_new_message = len(job.inbox.rules) > planning.seen_rules
    if (step.open_units or has_new_message) and (planning.is_final or planning.verdict):
        step.change(planning=planning.updated(is_final=False, verdict=None))
    turn = _last_turn(step)
    if (turn is not None and turn.status.is_open) or not (steps := steps_of(step)):
        return
    if step.open_units:
        has_step_news = any(one.needs_planner for one in _newly_ended(step, steps))
        if (has_new_message or has_step_news or list_failed_sets(step)) and not _reached_limit(step):
            _start_turn(step, steps)
    elif not step.open_tasks and step.job.planning.verdict is None:
        _conclude(step, steps)


def return_failed_sets(step: Step) -> None:
    """Send the tasks of each set that has failed the check back to their agents.

    A set is a group of tasks that land together. If the job's planner is going to choose which of them repair
    the failure, the set waits for that.
    """
    turn = _last_turn(step)
    if step.job.planner and turn is not None and turn.status.is_open:
        return
    seen_sets = step.job.planning.seen_sets
    for failed in list_failed_sets(step):
        if not step.job.planner or failed.name in seen_sets or _reached_limit(step):
            return_set(step, failed.name, {})
    if seen_sets:
        step.change(planning=step.job.planning.updated(seen_sets=()))


def _conclude(step: Step, steps: Sequence[PlanStep]) -> None:
    """Take the next step towards the verdict: the check, the final turn, or the verdict itself."""
    if all(one.state is StepState.DECLINED for one in steps) or _start_check(step):
        return
    if step.job.planning.is_final:
        verdict = _take_verdict(step, steps)
    elif _is_plainly_met(step, steps):
        verdict = PlanVerdict()
    elif limit := _reached_limit(step):
        verdict = PlanVerdict(missing=limit)
    else:
        _start_turn(step, steps)
        return
    step.change(planning=step.job.planning.updated(verdict=verdict))


def _is_plainly_met(step: Step, steps: Sequence[PlanStep]) -> bool:
    """Return whether one agent has done the whole request, so that the planner has nothing to compare."""
    job = step.job
    is_as_planned = not (job.planning.turn_count or job.inbox.rules or job.purpose.is_retry)
    is_one_complete_step = len(steps) == 1 and not steps[0].needs_planner
    return is_as_planned and is_one_complete_step and not _failed_check(step)


def _take_verdict(step: Step, steps: Sequence[PlanStep]) -> PlanVerdict:
    """Return the verdict of the final turn, in which the planner has started no further work."""
    turn = _last_turn(step)
    assert turn is not None, "the final turn was dispatched"
    answer = turn.result
    if not isinstance(answer, Planned) or answer.changes is None:
        return PlanVerdict(missing=f"the planner has given no verdict: {turn.reason}"[:MAX_REASON_CHARS])
    remarks = answer.summary[:MAX_REASON_CHARS]
    if answer.changes.missing:
        return PlanVerdict(missing=answer.changes.missing[:MAX_REASON_CHARS], remarks=remarks)
    if _failed_check(step):
        return PlanVerdict(missing="the check fails, and the planner has added no step", remarks=remarks)
    has_result = any(one.state in (StepState.DONE, StepState.INCOMPLETE) for one in steps)
    if answer.changes.is_met and has_result:
        for undone in (one for one in steps if one.state.is_undone):
            withdraw_step(step, undone)
    return PlanVerdict(remarks=remarks)


def _reached_limit(step: Step) -> str:
    """Return why the planner gets no further turn now; empty if it may have one."""
    planning = step.job.planning
    if planning.turn_count >= MAX_TURNS:
        return f"the planner has had its {MAX_TURNS} turns"
    marks = planning.marks[-MAX_FRUITLESS_REVISIONS:]
    if len(marks) == MAX_FRUITLESS_REVISIONS and not _mark_now(step).is_ahead_of(marks[0]):
        return f"{MAX_FRUITLESS_REVISIONS} revisions of the plan in a row have brought no progress"
    return ""


def _mark_now(step: Step) -> ProgressMark:
    failed = _failed_check(step)
    passing = failed.counts.passed if failed and failed.counts else None
    return ProgressMark(changes=step.tally.changes, rules=len(step.job.inbox.rules), passing=passing)


# The planner's turn -------------------------------------------------------------------------------


def _last_turn(step: Step) -> TaskState | None:
    turns = step.job.planning.turns
    return step.tasks.get(turns[0]) if turns else None


def _newly_ended(step: Step, steps: Sequence[PlanStep]) -> list[PlanStep]:
    """Return the steps that have ended since the planner's last turn began."""
    seen = step.job.planning.seen_rounds
    ended = (one for one in steps if not one.task.status.is_open)
    return [one for one in ended if seen.get(one.task_id) != one.task.task.round]


def _start_turn(step: Step, steps: Sequence[PlanStep]) -> None:
    job = step.job
    planning = job.planning
    is_final = not step.open_units
    ended = _newly_ended(step, steps)
    unsettled = (one for one in steps if one.needs_planner or one.state is StepState.RUNNING)
    with_details = {one.task_id for one in (*ended, *unsettled)}
    checked = _checked(step) if is_final else None
    failed_sets = list_failed_sets(step)
    progress = PlanProgress(
        steps=(*planning.earlier_steps, *describe_steps(steps, with_details)),
        is_final=is_final,
        checks=(_state_of(checked),) if checked else tuple(_state_of_set(one, steps) for one in failed_sets),
        contract=step.spec.contract,
        notes=tuple(map(str, (*job.rules, *job.notes.entries))),
        written=planning.written,
    )
    work = PlanWork(
        files=(),
        roles=tuple(dict.fromkeys(step.spec.pipeline.generate)),
        prepare=step.spec.prepare,
        continues=planning.turns,
        progress=progress,
    )
    task_id = ids.task_id(job.job_id, "plan", job.planner, "", planning.turn_count + 1)
    step.send(task_id, job.planner, "", work)
    planning = planning.updated(
        turns=(task_id, *planning.turns)[:MAX_TURNS],
        turn_count=planning.turn_count + 1,
        is_final=is_final,
        turn_mark=_mark_now(step),
        seen_rules=len(job.inbox.rules),
        seen_sets=tuple(failed.name for failed in failed_sets),
        seen_rounds={**planning.seen_rounds, **{one.task_id: one.task.task.round for one in ended}},
    )
    step.change(planning=planning)


# The check of the result --------------------------------------------------------------------------


def _check_id(step: Step) -> str:
    return ids.task_id(step.job.job_id, "plan check", RUNNER_ROLE, "", step.tally.changes)


def _start_check(step: Step) -> bool:
    """Dispatch the check of the result, unless it has run since the last change. Return whether it was."""
    task_id = _check_id(step)
    if not step.spec.check or task_id in step.tasks:
        return False
    step.send_to_service(task_id, last_check_work(step))
    step.change(planning=step.job.planning.updated(check=task_id))
    return True


def _checked(step: Step) -> Checked | None:
    """Return the check's run on the result as it is now; None if there is none."""
    state = step.tasks.get(_check_id(step))
    return state.result if state is not None and isinstance(state.result, Checked) else None


def _failed_check(step: Step) -> Checked | None:
    checked = _checked(step)
    return checked if checked is not None and not checked.passed else None


def _state_of_set(failed: FailedSet, steps: Sequence[PlanStep]) -> CheckState:
    members = tuple(one.id for one in steps if one.task_id in failed.task_ids)
    return CheckState(passed=False, output=last_lines(failed.output, MAX_OUTPUT_CHARS), steps=members)


def _state_of(checked: Checked) -> CheckState:
    output = "" if checked.passed else last_lines(checked.detail, MAX_OUTPUT_CHARS)
    return CheckState(passed=checked.passed, output=output, counts=checked.counts)
