"""Finds what waits for a person: questions, split votes, conflicts and failed tasks."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from codeconvoy.orchestrator.board.visit import Visit
from codeconvoy.orchestrator.views.conflicts import OpenConflict, conflict_of, waits
from codeconvoy.orchestrator.views.decisions import OpenDecision, open_decisions
from codeconvoy.orchestrator.views.drafts import rescue_id
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.tasks import EditWork

MAX_FAILED = 5
"""Failed tasks that are listed for one job."""


@dataclass(frozen=True, slots=True)
class JobNeeds:
    """What one job needs of a person."""

    job: JobState
    questions: Sequence[TaskState]
    decisions: Sequence[OpenDecision]
    conflicts: Sequence[OpenConflict]
    failed: Sequence[TaskState]
    rescuable: Collection[str]
    """The ids of the failed tasks whose agents leave drafts."""
    is_stranded: bool
    """The job has ended with work left, though none of its tasks has failed."""

    def __len__(self) -> int:
        return sum(map(len, (self.questions, self.decisions, self.conflicts, self.failed))) + self.is_stranded


def can_rescue(visit: Visit, state: TaskState) -> bool:
    """Return whether a task has ended in a way that may have left a draft."""
    role = visit.fleet.roles.get(state.task.role)
    leaves_drafts = isinstance(state.task.work, EditWork) and (role is None or not role.needs_path)
    return leaves_drafts and state.status in (TaskStatus.FAILED, TaskStatus.CANCELLED)


async def is_rescued(visit: Visit, state: TaskState) -> bool:
    """Return whether a person has landed the draft of a task."""
    if not can_rescue(visit, state):
        return False
    answer = (await visit.fleet.workspaces().round(state.task.workspace, rescue_id(state.task))).answer
    return answer is not None and answer.kind is AnswerKind.LANDED


async def needs_of_job(visit: Visit, job: JobState, continued: Collection[str]) -> JobNeeds:
    """Return what a job needs. `continued` are the jobs and tasks that later jobs have taken over."""
    is_settled = job.job_id in continued or job.status in (JobStatus.SUCCEEDED, JobStatus.CANCELLED)
    states = [] if is_settled else [one for one in job.tasks.values() if one.task.task_id not in continued]
    # A failed reviewer needs nobody: either the others decide, or the author's task fails.
    failed = [one for one in states if one.status is TaskStatus.FAILED and not (one.question or one.author)]
    checked = [one for one in failed[: 4 * MAX_FAILED] if not await is_rescued(visit, one)]
    has_failures = any(one.status is TaskStatus.FAILED and not one.author for one in job.tasks.values())
    return JobNeeds(
        job,
        questions=[one for one in states if one.question],
        decisions=open_decisions(job),
        conflicts=[conflict_of(job, one) for one in states if waits(one)],
        failed=[*checked, *failed[4 * MAX_FAILED :]],
        rescuable={one.task.task_id for one in checked if can_rescue(visit, one)},
        is_stranded=job.ended and not (is_settled or has_failures),
    )
