"""Restores a job that has ended on another log. Nothing is dispatched for it."""

from collections import Counter

from msgspec.structs import replace

from codeconvoy.schemas import tasks
from codeconvoy.schemas.job.reviews.test_paths import test_path_for
from codeconvoy.schemas.job.state import Stage, Tally, TaskState, TaskStatus, Unit
from codeconvoy.schemas.job.state_parts.features import Closing
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job_facts import JobRestored, TaskRestored, WorkKind, WorkProgress
from codeconvoy.schemas.job_spec import TaskKind
from codeconvoy.schemas.results import Imported, Planned, Published, Reviewed, Tested

_STATUS = {
    WorkProgress.DONE: TaskStatus.DONE,
    WorkProgress.FAILED: TaskStatus.FAILED,
    WorkProgress.UNFINISHED: TaskStatus.CANCELLED,
}
_STAGE = {
    WorkProgress.DONE: Stage.DONE,
    WorkProgress.FAILED: Stage.FAILED,
    WorkProgress.UNFINISHED: Stage.GENERATE,
}


def on_restored(step: Step, fact: JobRestored | TaskRestored) -> None:
    """Restore a job, or one of its tasks. A job that has run on this log stays as it is."""
    job = step.job
    if isinstance(fact, TaskRestored):
        is_restored = job.is_closed and not job.closing.attempts
        if is_restored and fact.task_id not in step.tasks:
            _restore_task(step, fact)
    elif job.spec is None and not job.ended and fact.status.ended:
        step.change(spec=fact.spec, submitted_at=fact.submitted_at, closing=Closing(is_done=True))
        step.change(status=fact.status, ends_as=fact.status, reason=fact.reason)
        step.change(since=max(min(fact.changes, default=0), 1) - 1, change=max(fact.changes, default=0))
        resolved = dict(Counter(map(str, fact.resolved)))
        step.tally = Tally(changes=len(fact.changes), conflicts=fact.conflicts, resolved=resolved)


def _restore_task(step: Step, fact: TaskRestored) -> None:
    spec = fact.spec
    stage = _STAGE[fact.unit_progress]
    unit = step.units.get(fact.unit) or Unit(
        unit_id=fact.unit, path=spec.path, stage=stage, is_test=spec.kind is TaskKind.TEST
    )
    task = tasks.Task(
        task_id=fact.task_id,
        job_id=step.job.job_id,
        workspace=step.spec.workspace,
        role=spec.role,
        path=spec.path,
        round=fact.round,
        goal=spec.goal or step.spec.goal,
        reads=spec.reads,
        work=_work(step, fact, unit),
    )
    state = TaskState(task=task, unit=fact.unit, status=_STATUS[fact.progress], reason=fact.reason)
    step.put_task(replace(state, result=fact.result, changed=fact.changed))
    step.count(reworks=max(fact.round, 1) - 1)
    match task.work, fact.result:
        case tasks.EditWork(), _:
            unit = replace(unit, authors=(*unit.authors, fact.task_id))
        case tasks.TestWork(test_path=path), _:
            unit = replace(unit, tester=fact.task_id, test_path=path, has_tests=bool(fact.changed))
            step.count(tests_written=unit.has_tests)
        case tasks.RevertWork(paths=paths), _ if unit.test_path in paths:
            unit = replace(unit, has_tests=False, untested="they were taken back")
        case _, Reviewed(approved=approved):
            unit = replace(unit, reviewed=step.job.change if stage is Stage.DONE else -1)
            step.count(approvals=approved, rejections=not approved)
        case _, Tested(outcome=outcome):
            step.count(tests_run=outcome != "not_executed")
        case _, Imported():
            step.change(imported=step.job.imported or fact.result)
        case _, Planned():
            step.change(planned=fact.result)
        case _, Published():
            step.change(published=fact.result)
    if fact.unit:
        step.put_unit(unit)


def _work(step: Step, fact: TaskRestored, unit: Unit) -> tasks.Work:
    job = step.job
    spec = step.spec
    match fact.kind:
        case WorkKind.IMPORT:
            return tasks.ImportWork(
                repository=spec.repository,
                ref=spec.ref,
                branch=spec.branch,
                check=spec.check,
                files=spec.files,
                exclude=spec.exclude,
                paths=(),
            )
        case WorkKind.PLAN:
            return tasks.PlanWork(files=(), roles=spec.pipeline.generate)
        case WorkKind.EDIT:
            return tasks.EditWork(also=fact.spec.also)
        case WorkKind.REVIEW:
            return tasks.ReviewWork(since=job.since)
        case WorkKind.TEST:
            return tasks.TestWork(since=job.since, test_path=test_path_for(unit.path, spec.test_directory))
        case WorkKind.RUN:
            return tasks.RunWork(command=spec.test_command, subjects=(unit.path,))
        case WorkKind.REVERT:
            authors = unit.authors if unit.path in fact.changed else (unit.tester,)
            return tasks.RevertWork(job_id=job.job_id, paths=fact.changed, reason=fact.reason, tasks=authors)
        case WorkKind.CHECK:
            return tasks.CheckWork(command=spec.check)
        case WorkKind.PUBLISH:
            return tasks.PublishWork()
