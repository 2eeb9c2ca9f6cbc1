"""Splits a job into units, one for each file or goal, and moves each unit through its stages.

    generate ─▶ the stages of `after_landing` ─▶ done
        ▲                   │
        └───────────────────┤ rejected
                            ▼
                         revert ─▶ failed

A unit without a path ends after `generate`: `before_landing` reviews its change before it lands.
"""

from collections.abc import Iterator

import msgspec

from codeconvoy.schemas import ids
from codeconvoy.schemas.job.branch.carrying import after_carrying
from codeconvoy.schemas.job.reviews.after_landing import ReviewedFile, failures_of
from codeconvoy.schemas.job.reviews.review import continue_review, start_review
from codeconvoy.schemas.job.reviews.test_paths import test_path_for
from codeconvoy.schemas.job.state import Stage, Unit
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job_spec import RetriedTask, TaskKind, TaskSpec
from codeconvoy.schemas.proposals import Judged
from codeconvoy.schemas.tasks import EditWork

GOAL = "goal"
"""The prefix of the id of a unit without a path. A number follows it."""
_NEW = RetriedTask(index=-1)
"""A task that no earlier job has worked on."""


def start_units(step: Step, specs: tuple[TaskSpec, ...], files: frozenset[str]) -> None:
    """Create a unit for each file or goal in `specs`, and dispatch the units' first tasks.

    `files` are the job's files that exist in the repository.
    """
    retried = {task.index: task for task in step.spec.retry.tasks}
    edits: dict[str, list[tuple[TaskSpec, RetriedTask]]] = {}
    for number, spec in enumerate(specs, 1):
        if spec.kind is TaskKind.EDIT:
            earlier = after_carrying(step, retried.get(number - 1, _NEW))
            edits.setdefault(edit_unit_id(spec, number), []).append((spec, earlier))
    for unit_id, of_unit in edits.items():
        _start_edits(step, unit_id, of_unit, files)
    for number, spec in enumerate(specs, 1):
        if spec.kind is TaskKind.TEST:
            unit_id = f"{spec.path}#{spec.role}"
            if unit_id in step.units:
                unit_id += f" {number}"
            unit = msgspec.structs.replace(_unit(step, unit_id, spec.path, files), is_test=True)
            if retried.get(number - 1, _NEW).is_done:
                step.put_unit(unit, stage=Stage.DONE)
            else:
                ReviewedFile(step, unit).write_tests(spec.role, spec.goal)


def start_goal(step: Step, spec: TaskSpec, number: int, earlier: RetriedTask = _NEW) -> str:
    """Create the unit of a goal that is added to a running job, and dispatch its agent's task.

    Return the id of that task. `number` is the goal's position among the job's tasks, from 1.
    """
    unit_id = edit_unit_id(spec, number)
    _start_edits(step, unit_id, [(spec, earlier)], frozenset())
    return step.units[unit_id].authors[0]


def edit_unit_id(spec: TaskSpec, number: int) -> str:
    """Return the id of the unit of a task that edits. `number` is the task's position, from 1."""
    return spec.path or f"{GOAL} {number}"


def _unit(step: Step, unit_id: str, path: str, files: frozenset[str]) -> Unit:
    test_path = test_path_for(path, step.spec.test_directory)
    return Unit(
        unit_id=unit_id,
        path=path,
        stage=Stage.GENERATE,
        test_path=test_path,
        has_tests=test_path in files,
    )


def _start_edits(
    step: Step, unit_id: str, specs: list[tuple[TaskSpec, RetriedTask]], files: frozenset[str]
) -> None:
    path = specs[0][0].path
    authors = tuple(
        ids.task_id(step.job.job_id, "edit", spec.role, unit_id, number)
        for number, (spec, _) in enumerate(specs)
    )
    for task_id, (spec, earlier) in zip(authors, specs, strict=True):
        feedback = (earlier.feedback,) if earlier.feedback else ()
        is_first_goal = unit_id == edit_unit_id(spec, 1) and not step.spec.purpose.is_follow_up
        has_script = earlier.has_script if earlier.continues else is_first_goal
        work = EditWork(
            also=spec.also,
            writes=spec.writes,
            prepare=step.spec.prepare,
            feedback=feedback,
            continues=earlier.continues,
            messages=earlier.messages,
            report=earlier.report,
            script=step.spec.script if has_script else "",
        )
        step.send(
            task_id,
            spec.role,
            path,
            work,
            unit=unit_id,
            goal=spec.goal,
            reads=spec.reads,
            earlier=earlier,
            attachments=spec.attachments,
            choice=step.spec.choice_of(spec),
        )
    unit = _unit(step, unit_id, path, files) if path else Unit(unit_id=unit_id, path="", stage=Stage.GENERATE)
    step.put_unit(unit, authors=authors, tasks=authors)
    advance(step, unit_id)  # all its authors may have finished in an earlier job


def advance(step: Step, unit_id: str) -> None:
    unit = step.units.get(unit_id)
    if unit is None or unit.stage.ended or step.job.ends_as is not None:
        return
    # Tasks of one file are done in their order: one that is open is found at the end.
    if any(step.tasks[task_id].status.is_open for task_id in reversed(unit.tasks)):
        return
    states = [step.tasks[task_id] for task_id in unit.tasks]
    match unit.stage:
        case Stage.GENERATE:
            _after_generate(step, unit, failures_of(states))
        case Stage.REVERT:
            ReviewedFile(step, unit).after_revert(states[0])
        case stage:
            continue_review(ReviewedFile(step, unit), stage, states)


def _after_generate(step: Step, unit: Unit, failures: str) -> None:
    if unit.path and any(step.tasks[task_id].changed for task_id in unit.authors):
        _review(step, msgspec.structs.replace(unit, reason=failures))
    else:
        final_stage = Stage.FAILED if failures else Stage.DONE
        step.put_unit(unit, stage=final_stage, reason=failures or unit.reason)


def _review(step: Step, unit: Unit) -> None:
    start_review(ReviewedFile(step, msgspec.structs.replace(unit, reviewed=-1, tested=-1)))


def judgements(unit: Unit) -> Iterator[Judged]:
    """Yield a finished unit's file and its test file, each with the snapshot that was reviewed or tested."""
    judged = [change for change in (unit.reviewed, unit.tested) if change >= 0]
    if unit.stage is Stage.DONE and judged:
        yield Judged(path=unit.path, snapshot=min(judged))
        if unit.tested >= 0:
            yield Judged(path=unit.test_path, snapshot=unit.tested)


def judge_again(step: Step, stale: frozenset[str]) -> None:
    """Repeat the review and the tests of each finished unit that has one of the `stale` files.

    These files have changed since they were reviewed or tested.
    """
    for unit in list(step.units.values()):
        if any(judged.path in stale for judged in judgements(unit)):
            step.count(stale=1)
            _review(step, unit)
