"""Finds the questions, split votes, conflicts and failed tasks that wait for a person."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.views.jobs.campaign import campaign_of
from codeconvoy.orchestrator.views.needs_person.conflicts import OpenConflict, awaits_resolution, conflict_of
from codeconvoy.orchestrator.views.needs_person.decisions import OpenDecision, open_decisions
from codeconvoy.orchestrator.views.results.left_work import has_work_left, may_have_draft
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.job.state_parts.campaign_progress import Pilot
from codeconvoy.schemas.job_facts import JobStatus

MAX_FAILED = 5
"""The number of failed tasks that are listed for one job."""


@dataclass(frozen=True, slots=True)
class Attention:
    """The parts of a job that wait for a person."""

    job: JobState
    questions: Sequence[TaskState]
    decisions: Sequence[OpenDecision]
    conflicts: Sequence[OpenConflict]
    failed: Sequence[TaskState]
    rescuable: Collection[str]
    """The ids of the failed tasks whose agents leave drafts."""
    is_stranded: bool
    """The job has ended with work left, though none of its tasks has failed."""
    has_pilot: bool = False
    """The job is a campaign that waits for the approval of its pilot."""

    def __len__(self) -> int:
        listed = self.questions, self.decisions, self.conflicts, self.failed
        return sum(map(len, listed)) + sum(1 for applies in (self.is_stranded, self.has_pilot) if applies)


async def is_rescued(fleet: Fleet, state: TaskState) -> bool:
    """Return whether a person has landed the draft of a task."""
    if not may_have_draft(fleet, state):
        return False
    answer = (await fleet.workspaces().round(state.task.workspace, state.task.rescue_id)).answer
    return answer is not None and answer.kind is AnswerKind.LANDED


async def read_attention(fleet: Fleet, job: JobState, continued: Collection[str]) -> Attention:
    is_settled = job.job_id in continued or job.status in (JobStatus.SUCCEEDED, JobStatus.CANCELLED)
    if is_settled:
        states = []
    else:
        states = [state for state in job.tasks.values() if state.task.task_id not in continued]
    # A failed reviewer needs nobody: either the others decide, or the author's task fails.
    failed = [
        state
        for state in states
        if state.status is TaskStatus.FAILED and not (state.open_question or state.author or state.is_dropped)
    ]
    if campaign := campaign_of(job):  # it hands the problems of a failed task out again, or reports them
        failed = []
    checked = [state for state in failed[: 4 * MAX_FAILED] if not await is_rescued(fleet, state)]
    has_failures = not campaign and any(
        state.status is TaskStatus.FAILED and not state.author for state in job.tasks.values()
    )
    return Attention(
        job,
        questions=[state for state in states if state.open_question and not state.is_dropped],
        decisions=open_decisions(job),
        conflicts=[conflict_of(job, state) for state in states if awaits_resolution(state)],
        failed=[*checked, *failed[4 * MAX_FAILED :]],
        rescuable={state.task.task_id for state in checked if may_have_draft(fleet, state)},
        is_stranded=job.ended and has_work_left(job) and not (is_settled or has_failures),
        has_pilot=campaign is not None and campaign.pilot is Pilot.WAITING,
    )
