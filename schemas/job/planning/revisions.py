"""Applies a planner's answer to its running plan.

The steps went on while the planner worked, so its answer may be late. If it rewrites a step that has started
meanwhile, that step's agent gets the new goal as a message. Any other change that no longer fits is left out,
and the planner sees the step's real state in its next turn.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence

from msgspec.structs import replace

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.plan_outline import MAX_PLANNED_TASKS, digests_of, make_outline
from codeconvoy.schemas.job.reviews.stages import advance, start_goal
from codeconvoy.schemas.job.scheduling.plan_steps import PlanStep, steps_of
from codeconvoy.schemas.job.scheduling.together import (
    join_again,
    join_set,
    list_failed_sets,
    open_members,
    return_set,
)
from codeconvoy.schemas.job.state import TaskEvent, TaskState, TaskStatus
from codeconvoy.schemas.job.steering.added_goals import replace_goals
from codeconvoy.schemas.job.steering.conversations import send_planners_message
from codeconvoy.schemas.job.steering.resuming import wait_again
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job_spec import RetriedTask, TaskSpec
from codeconvoy.schemas.parts.plan_records import PlanChanges, PlanRevision, StepState
from codeconvoy.schemas.results import Planned
from codeconvoy.schemas.tasks import EditWork
from codeconvoy.schemas.text.excerpts import MAX_REASON_CHARS

WITHDRAWN = "the planner has withdrawn it"


def on_revised(step: Step, answer: Planned, changes: PlanChanges) -> None:
    """Change the plan as the planner has answered, and record that as a revision."""
    if step.job.ends_as is not None:
        return
    before = {one.id: one for one in steps_of(step)}
    withdrawn = [name for name in changes.withdrawn if name in before and before[name].state.can_be_withdrawn]
    open_to_change = {name: one for name, one in before.items() if name not in withdrawn}
    rewrites = {task.id: task for task in answer.tasks if task.id in open_to_change}
    rewritten = [name for name in rewrites if _can_start_anew(before[name])]
    late = {name: _late_rewrite(task) for name, task in rewrites.items() if name not in rewritten}
    added = list(_new_tasks(step, answer.tasks, before))[: max(0, MAX_PLANNED_TASKS - len(before))]

    specs = [
        _rewritten(one.spec, rewrites[name]) if name in rewritten else one.spec
        for name, one in before.items()
    ]
    replace_goals(step, (*specs, *added))
    for name in withdrawn:
        withdraw_step(step, before[name])
    for name in rewritten:
        _create_step(step, before[name].number, before[name].task)
    for number in range(len(before) + 1, len(before) + len(added) + 1):
        _create_step(step, number)
    _link_steps(step)
    _renew_outline(step, answer.contract)
    messages = {name: _joined(late, changes.messages, name) for name in (*late, *changes.messages)}
    messaged = _send_messages(step, messages)

    revision = PlanRevision(
        number=len(step.job.planning.revisions) + 1,
        reason=answer.summary[:MAX_REASON_CHARS],
        added=tuple(one.id for one in steps_of(step)[len(before) :]),
        rewritten=tuple(rewritten),
        withdrawn=tuple(withdrawn),
        messaged=tuple(messaged),
    )
    if revision.added or revision.rewritten or revision.messaged:
        _clear_further_work(step)
    _record(step, revision, answer)


def _clear_further_work(step: Step) -> None:
    """Remove the findings that the planner has acted on. Screens would still show them as missing."""
    for one in steps_of(step):
        task = one.task.task
        was_seen = step.job.planning.seen_rounds.get(task.task_id) == task.round
        if was_seen and isinstance(task.work, EditWork) and task.report and task.report.further_work:
            work = replace(task.work, report=replace(task.report, further_work=()))
            step.put_task(replace(one.task, task=replace(task, work=work)))


def _record(step: Step, revision: PlanRevision, answer: Planned) -> None:
    planning = step.job.planning
    planning = planning.updated(written=(*planning.written, *digests_of(answer.tasks, answer.contract)))
    starts_work = bool(revision.added or revision.rewritten or revision.messaged)
    if starts_work:
        planning = planning.updated(is_final=False, marks=(*planning.marks, planning.turn_mark))
    if starts_work or revision.withdrawn or answer.contract:
        planning = planning.updated(revisions=(*planning.revisions, revision))
    step.change(planning=planning)


def _can_start_anew(one: PlanStep) -> bool:
    """Return whether no agent has worked on a step, also in the job that a retry continues."""
    return one.state.can_be_rewritten and not one.task.task.continues


def _late_rewrite(task: TaskSpec) -> str:
    return f"Your task has changed, and is now:\n{task.goal}"


def _joined(first: Mapping[str, str], second: Mapping[str, str], name: str) -> str:
    return "\n\n".join(filter(None, (first.get(name), second.get(name))))


def _rewritten(old: TaskSpec, new: TaskSpec) -> TaskSpec:
    """Return a step with the planner's new text. Its agent, model and effort may be the user's choice."""
    return replace(old, goal=new.goal, needs=new.needs, writes=new.writes, together=new.together)


def _new_tasks(step: Step, tasks: Sequence[TaskSpec], before: Mapping[str, PlanStep]) -> Iterator[TaskSpec]:
    """Yield the tasks that are no step yet, without those that repeat a step which the user has declined."""
    taken = {*before, *(status.id for status in step.job.planning.earlier_steps)}
    declined = {one.spec.goal for one in before.values() if one.state is StepState.DECLINED}
    return (task for task in tasks if task.id not in taken and task.goal not in declined)


def _renew_outline(step: Step, contract: str) -> None:
    """Store the list of steps and the contract that agents get from now on."""
    done_earlier = (status for status in step.job.planning.earlier_steps if status.state is StepState.DONE)
    specs = [TaskSpec(role="", id=status.id, goal=status.title) for status in done_earlier]
    specs += [one.spec for one in steps_of(step) if one.state is not StepState.WITHDRAWN]
    spec = replace(step.spec, contract=contract or step.spec.contract)
    step.change(spec=replace(spec, outline=make_outline(spec, specs)))


def _create_step(step: Step, number: int, old: TaskState | None = None) -> None:
    """Create the task of a step, and have it wait for its needs. It replaces an `old` one that never ran."""
    spec = step.job.listed_tasks[number - 1]
    messages = old.task.messages if old else ()
    task_id = start_goal(step, spec, number, RetriedTask(index=number - 1, messages=messages))
    step.take_dispatched(lambda task: task.task_id == task_id)
    state = join_set(step, replace(step.tasks[task_id], name=spec.id), spec.together)
    if old is not None:
        state = replace(state, task=state.task.with_choice(old.task.choice), commands=old.commands)
    step.suspend(state, TaskEvent.BLOCKED, dependencies=state.dependencies.updated(is_blocked=True))
    _leave_queue(step, [task_id])


def _leave_queue(step: Step, task_ids: Collection[str]) -> None:
    """Keep tasks that have waited for a free agent from getting one."""
    slots = step.job.slots
    step.change(slots=slots.updated(queue=tuple(queued for queued in slots.queue if queued not in task_ids)))


def _link_steps(step: Step) -> None:
    """Give each step its needs anew, without the withdrawn ones. `follow_needs` then starts or skips it."""
    steps = [one for one in steps_of(step) if one.state is not StepState.WITHDRAWN]
    task_ids = {one.spec.id: one.task_id for one in steps}
    needs = {one.task_id: [task_ids[name] for name in one.spec.needs if name in task_ids] for one in steps}
    for one in steps:
        dependants = tuple(other for other, needed in needs.items() if one.task_id in needed)
        dependencies = one.task.dependencies.updated(needs=tuple(needs[one.task_id]), dependants=dependants)
        state = replace(one.task, dependencies=dependencies)
        step.put_task(state)
        if one.state is StepState.SKIPPED:
            wait_again(step, state)
        step.affected.append(one.task_id)


def _send_messages(step: Step, messages: Mapping[str, str]) -> list[str]:
    """Deliver the planner's messages, and return the ids of the steps that have got one."""
    addressed = [one for one in steps_of(step) if one.id in messages]
    failed_sets = [failed for failed in list_failed_sets(step) if failed.name in step.job.planning.seen_sets]
    members = {task_id for failed in failed_sets for task_id in failed.task_ids}
    advised = [one for one in addressed if one.task_id in members and one.task.waits_for_set]
    told = [one for one in addressed if one not in advised and _tell(step, one, messages[one.id])]
    for failed in failed_sets:
        if advice := {one.task_id: messages[one.id] for one in advised if one.task_id in failed.task_ids}:
            return_set(step, failed.name, advice)
        elif any(not member.waits_for_set for member in open_members(step, failed.name)):
            join_again(step, failed.name)
    return [one.id for one in (*advised, *told)]


def _tell(step: Step, one: PlanStep, text: str) -> bool:
    """Give a step's agent a message from the planner. Return False if the step can't take it."""
    # Only the user may continue a step that has reached its limit of cost.
    if not one.state.takes_messages or one.task.is_stopped:
        return False
    try:
        send_planners_message(step, step.tasks[one.task_id], text)
    except BadInput:
        return False
    return True


def withdraw_step(step: Step, one: PlanStep) -> None:
    """Withdraw a plan's step that has not started, or has ended undone. Its landed changes stay."""
    state = one.task
    task = state.task
    if isinstance(task.work, EditWork) and task.work.report is not None and state.is_incomplete:
        # The step counts as done, since the planner answers for its missing part from now on.
        report = replace(task.work.report, is_incomplete=False)
        step.put_task(replace(state, task=replace(task, work=replace(task.work, report=report))))
        return
    state = replace(state, control=state.control.updated(is_withdrawn=True, dropped_round=task.round))
    if state.status is TaskStatus.WAITING:
        step.move(state, TaskEvent.CANCELLED, reason=WITHDRAWN)
        _leave_queue(step, [task.task_id])
        advance(step, state.unit)
    else:
        step.put_task(state)
