"""Continues a stopped or failed task while its job runs, and with it the tasks that were skipped for it."""

from collections.abc import Iterator

from msgspec.structs import replace

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import Stage, TaskEvent, TaskState, TaskStatus, Unit
from codeconvoy.schemas.job.step import Step


def resume_task(step: Step, state: TaskState) -> None:
    """Give an author all of its rounds and its limit of cost again. One that is at work stays as it is.

    Raises:
        BadInput: the task can't be continued now.
    """
    task_id = state.task.task_id
    unit = step.units[state.unit]
    if state.status.is_open and not state.is_stopped:
        return
    _check_resumable(state, unit)
    state = replace(state, control=state.control.updated(stop_reason="", nano_usd=0))
    if state.is_blocked:
        wait_again(step, state)
    else:
        step.send_again(replace(state, extra_rounds=state.extra_rounds.updated(free=state.task.round)), None)
        _reopen(step, unit)
    if state.unread and task_id not in step.job.inbox.addressed:
        step.change(inbox=step.job.inbox.updated(addressed=(*step.job.inbox.addressed, task_id)))
    pending = [unit]
    while pending:
        for skipped in _skipped_for(step, pending.pop()):
            wait_again(step, skipped)
            pending.append(step.units[skipped.unit])


def _check_resumable(state: TaskState, unit: Unit) -> None:
    task = f"task {state.task.task_id}"
    if state.status.is_open:
        raise BadInput("task_id", f"{task} is still being stopped", "Try again in a moment")
    if state.status is TaskStatus.DONE:
        raise BadInput("task_id", f"{task} is done", "`convoy tell` asks its agent for more")
    if state.status is TaskStatus.SKIPPED:
        raise BadInput(
            "task_id", f"{task} was skipped: {state.reason}", "Retry that task, and this one follows"
        )
    if not _can_reopen(unit):
        raise BadInput("task_id", f"the file of {task} is being reviewed or tested", "Try again after that")


def _can_reopen(unit: Unit) -> bool:
    return unit.stage.ended or unit.stage is Stage.GENERATE


def _skipped_for(step: Step, unit: Unit) -> Iterator[TaskState]:
    """Yield the skipped tasks that need a task of this unit."""
    for own in filter(None, (*unit.authors, unit.tester)):
        for task_id in step.tasks[own].dependencies.dependants:
            state = step.tasks[task_id]
            if state.status is TaskStatus.SKIPPED and _can_reopen(step.units[state.unit]):
                yield state


def wait_again(step: Step, state: TaskState) -> None:
    """Let a task that has never started wait for its needs. It is skipped again if another one has failed."""
    step.suspend(state, TaskEvent.BLOCKED, reason="")
    step.affected.append(state.task.task_id)
    _reopen(step, step.units[state.unit])


def _reopen(step: Step, unit: Unit) -> None:
    stage = Stage.TEST if unit.is_test else Stage.GENERATE
    tasks = (unit.tester,) if unit.is_test else unit.authors
    step.put_unit(unit, stage=stage, tasks=tasks, visits=unit.visits + 1, reason="")
