"""Lists the steps of a running plan, each with its task and its state."""

from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from codeconvoy.schemas.job.reviews.stages import edit_unit_id
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job_spec import TaskSpec
from codeconvoy.schemas.parts.paid_turns import TurnReason
from codeconvoy.schemas.parts.plan_records import EarlierPlan, StepState, StepStatus
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.text.excerpts import both_ends
from codeconvoy.schemas.text.titles import title_of

MAX_DETAIL_CHARS = 4_000
MAX_DETAILS_CHARS = 100_000
"""The length of the details of all steps together. They travel in the record of the planner's task."""


class PlanStep(NamedTuple):
    """A step that has a task in this job."""

    number: int
    """The position of the step in the plan, from 1."""
    spec: TaskSpec
    task: TaskState

    @property
    def id(self) -> str:
        """The step's own id, or else its number, as in `#3`. No id of a user begins with `#`."""
        return self.spec.id or f"#{self.number}"

    @property
    def task_id(self) -> str:
        return self.task.task.task_id

    @property
    def state(self) -> StepState:
        task = self.task
        if task.control.is_withdrawn:
            return StepState.WITHDRAWN
        if task.is_stopped_by_user or task.is_marked_dropped:
            return StepState.DECLINED
        match task.status:
            case TaskStatus.DONE:
                return StepState.INCOMPLETE if task.is_incomplete else StepState.DONE
            case TaskStatus.FAILED | TaskStatus.CANCELLED:
                return StepState.FAILED
            case TaskStatus.SKIPPED:
                return StepState.SKIPPED
            case TaskStatus.ASKING:
                return StepState.ASKING
            case TaskStatus.WAITING if task.task.round == 1:
                return StepState.WAITING
        return StepState.RUNNING

    @property
    def needs_planner(self) -> bool:
        """Whether the step has left work undone, or has found work that no step covers."""
        report = self.task.task.report
        has_found_work = self.state is StepState.DONE and report is not None and bool(report.further_work)
        return self.state.is_undone or has_found_work

    def describe(self, detail_chars: int = 0) -> StepStatus:
        return StepStatus(
            id=self.id,
            title=title_of(self.spec.goal or self.task.task.goal),
            state=self.state,
            needs=self.spec.needs,
            together=self.spec.together,
            detail=both_ends(self._detail, detail_chars) if detail_chars else "",
        )

    @property
    def _detail(self) -> str:
        task = self.task
        if task.waits_for_set or task.joint.work:
            return f"Its agent has ended.\n{task.task.report or ''}".rstrip()
        if self.state is StepState.RUNNING:
            is_mending = task.status is TaskStatus.DISPATCHED and task.paid_turns.reason is TurnReason.CHECK
            return "It has failed the check, and was sent back to its agent." if is_mending else ""
        failure = task.reason if task.status.is_unfinished else ""
        answer = task.result.summary if isinstance(task.result, Worked) and not task.changed else ""
        return "\n".join(filter(None, (failure, answer or str(task.task.report or ""))))


def steps_of(job: JobState | Step) -> list[PlanStep]:
    """Return the steps of a job's plan, in their order; none until their tasks exist."""
    return list(_find_steps(job, (job.job if isinstance(job, Step) else job).listed_tasks))


def _find_steps(job: JobState | Step, specs: Sequence[TaskSpec]) -> Iterator[PlanStep]:
    for number, spec in enumerate(specs, 1):
        if (unit := job.units.get(edit_unit_id(spec, number))) is not None and unit.authors:
            yield PlanStep(number, spec, job.tasks[unit.authors[0]])


def describe_steps(steps: Sequence[PlanStep], with_details: Collection[str]) -> tuple[StepStatus, ...]:
    """Return the state of each step of a plan, for the planner's next turn.

    A step whose task id is in `with_details` also gets its agent's report, or the reason for its failure.
    """
    detail_chars = min(MAX_DETAIL_CHARS, MAX_DETAILS_CHARS // max(1, len(with_details)))
    return tuple(step.describe(detail_chars if step.task_id in with_details else 0) for step in steps)


def plan_for_retry(job: JobState, repeated: Collection[str]) -> EarlierPlan | None:
    """Return the planner and the settled steps of a job's plan, for its retry; None if it has no planner.

    `repeated` has the ids of the tasks that the retry runs again. All other steps are settled.
    """
    if not job.planner:
        return None
    settled = (step.describe() for step in steps_of(job) if step.task_id not in repeated)
    return EarlierPlan(
        planner=job.planner,
        continues=job.planning.turns,
        steps=(*job.planning.earlier_steps, *(replace(status, is_earlier=True) for status in settled)),
        written=job.planning.written,
    )
