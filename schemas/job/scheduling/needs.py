"""Starts a task only after the tasks that it needs.

A need is met when the needed task's unit is done, so its change has passed its reviews and tests. Tasks of
one file share a unit, and there it is enough that the needed task has landed. If a need fails, the task is
skipped, and so are its own dependants. Otherwise it gets the answers of its needs.
"""

from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from codeconvoy.schemas.job.reviews.stages import advance, edit_unit_id
from codeconvoy.schemas.job.scheduling.need_answers import answers_for, with_answers
from codeconvoy.schemas.job.scheduling.together import join_set
from codeconvoy.schemas.job.state import JobState, Stage, TaskEvent, TaskState, TaskStatus
from codeconvoy.schemas.job.state_parts.features import Dependencies
from codeconvoy.schemas.job.step import Dispatch, Step
from codeconvoy.schemas.job_spec import TaskKind, TaskSpec
from codeconvoy.schemas.parts.messages import TaskAnswer


def order_tasks(step: Step, specs: Sequence[TaskSpec]) -> None:
    """Copy `id`, `needs`, `together` and `priority` from `specs` to the tasks that were just created.

    A task with `needs` is then held back, and the others are dispatched in the order of their priorities.
    """
    carried: dict[int, list[TaskAnswer]] = {}
    for earlier_answer in step.spec.retry.answers:
        for index in earlier_answer.tasks:
            carried.setdefault(index, []).append(earlier_answer.answer)
    is_ordered = any(spec.id or spec.needs or spec.together or spec.priority is not None for spec in specs)
    if not (carried or is_ordered):
        return
    positions = dict(_created_tasks(step, specs))
    listed = {task_id: specs[index] for task_id, index in positions.items()}
    named = {spec.id: task_id for task_id, spec in listed.items()}
    needs: dict[str, tuple[str, ...]] = {}
    dependants: dict[str, list[str]] = {task_id: [] for task_id in listed}
    priorities: dict[str, int] = {}  # by unit, so that the tasks of one file keep their order
    for task_id, spec in listed.items():
        needs[task_id] = tuple(named[need] for need in dict.fromkeys(spec.needs) if need in named)
        for need in needs[task_id]:
            dependants[need].append(task_id)
        unit = step.tasks[task_id].unit
        own = step.spec.priority if spec.priority is None else spec.priority
        priorities[unit] = max(own, priorities.get(unit, own))
    for task_id, spec in listed.items():
        state = with_answers(step.tasks[task_id], carried.get(positions[task_id], ()))
        state = join_set(step, state, spec.together)
        dependencies = Dependencies(
            needs=needs[task_id],
            dependants=tuple(dependants[task_id]),
            is_blocked=bool(needs[task_id]) and state.status.is_open,
        )
        task = replace(state.task, priority=priorities[state.unit])
        step.put_task(replace(state, task=task, name=spec.id, dependencies=dependencies))
    for task_id in step.by_priority(step.take_dispatched(lambda task: task.task_id in listed)):
        if step.tasks[task_id].is_blocked:
            step.suspend(step.tasks[task_id], TaskEvent.BLOCKED)
        else:
            step.commands.append(Dispatch(step.tasks[task_id].task))


def _created_tasks(step: Step, specs: Sequence[TaskSpec]) -> Iterator[tuple[str, int]]:
    """Yield each task's id with its spec's index. Tests that an earlier job has finished have no task."""
    authors = {unit.unit_id: iter(unit.authors) for unit in step.units.values()}
    testers = (unit.tester for unit in step.units.values() if unit.is_test)
    for number, spec in enumerate(specs, 1):
        candidates = testers if spec.kind is TaskKind.TEST else authors[edit_unit_id(spec, number)]
        if task_id := next(candidates):
            yield task_id, number - 1


def follow_needs(step: Step) -> None:
    if step.job.ends_as is None:
        while step.affected:
            affected = step.affected
            step.affected = []
            for task_id in step.by_priority(dict.fromkeys(affected)):
                _start_or_skip(step, step.tasks[task_id])
    elif step.before.ends_as is None:
        for state in list(step.tasks.values()):
            if state.waits_for_needs:
                step.abandon(state.task.task_id)


def _start_or_skip(step: Step, state: TaskState) -> None:
    if not state.waits_for_needs:
        return
    unmet = unmet_needs(step, state)
    if not unmet:
        state = with_answers(state, answers_for(step, state))
        step.resume(replace(state, dependencies=state.dependencies.updated(is_blocked=False)))
    elif failed := next((need for need in unmet if _has_ended(step, state, need)), None):
        outcome = "was skipped" if failed.status is TaskStatus.SKIPPED else "failed"
        outcome = "was stopped" if failed.is_stopped else outcome
        step.move(state, TaskEvent.SKIPPED, reason=f"it needs {failed.name!r}, which {outcome}")
        advance(step, state.unit)


def unmet_needs(job: JobState | Step, state: TaskState) -> Sequence[TaskState]:

    def is_met(need: TaskState) -> bool:
        if need.unit == state.unit:
            return need.status is TaskStatus.DONE
        return job.units[need.unit].stage is Stage.DONE

    return [need for task_id in state.needs if not is_met(need := job.tasks[task_id])]


def _has_ended(step: Step, state: TaskState, need: TaskState) -> bool:
    if need.unit == state.unit:
        return not need.status.is_open
    return step.units[need.unit].stage.ended
