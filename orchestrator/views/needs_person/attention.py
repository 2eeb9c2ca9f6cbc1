"""Finds the questions, split votes, conflicts and failed goals that wait for a person."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from codeconvoy.orchestrator.views.jobs.goals import GoalStatus, GoalView
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.needs_person.conflicts import OpenConflict, awaits_resolution, conflict_of
from codeconvoy.orchestrator.views.needs_person.decisions import OpenDecision, open_decisions
from codeconvoy.orchestrator.views.results.branch_result import BranchResult
from codeconvoy.orchestrator.views.results.left_work import has_work_left
from codeconvoy.orchestrator.views.titles import reason_of
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.schemas.job.state_parts.campaign_progress import Pilot
from codeconvoy.schemas.job_facts import JobStatus


@dataclass(frozen=True, slots=True)
class Attention:
    """The parts of a job that wait for a person."""

    job: JobState
    result: BranchResult | None
    left: Sequence[GoalView]
    """Its goals that have stopped or ask, and that no later job has taken over."""
    questions: Sequence[TaskState]
    decisions: Sequence[OpenDecision]
    conflicts: Sequence[OpenConflict]
    failed: Sequence[GoalView]
    can_retry: bool
    """A retry of the whole job would do something."""
    has_pilot: bool
    """The job is a campaign that waits for the approval of its pilot."""

    @property
    def is_stranded(self) -> bool:
        """Whether the job needs a retry, although no goal of it is listed as needing the user.

        A job that was cancelled or has succeeded never counts. Nor does one whose failed, asking or
        incomplete goals already show the work that is left.
        """
        is_on_purpose = self.job.status in (JobStatus.CANCELLED, JobStatus.SUCCEEDED)
        is_listed = bool(self.left) and all(goal.is_incomplete and goal.awaits_apply for goal in self.left)
        return self.can_retry and not (is_on_purpose or is_listed or self.failed or self.questions)

    def describe_end(self, count: str = "") -> str:
        """Return why the job has ended, without the goals that were continued or dropped since."""
        left = {goal.task.unit for goal in self.left if goal.goal_id}
        return reason_of(self.job, count, listed=self.job.units.keys() - left if self.result else ())

    def __len__(self) -> int:
        listed = self.questions, self.decisions, self.conflicts, self.failed
        return sum(map(len, listed)) + sum(1 for applies in (self.is_stranded, self.has_pilot) if applies)


def find_attention(job: JobState, result: BranchResult | None, continued: Collection[str]) -> Attention:
    """Return the questions, votes, conflicts and failed goals of a job that wait for a person.

    `result` is the result that the job is part of. `continued` has the ids of the jobs that were retried.
    """
    left = result.list_left(job) if result else []
    is_settled = result is not None and result.is_settled(job)
    is_retried = job.job_id in continued
    units = {goal.task.unit for goal in left if goal.goal_id}
    asking = [task.state for task in JobView(job).tasks if task.question and not is_retried]
    return Attention(
        job,
        result,
        left,
        # A planner asks too, and has no goal.
        questions=[state for state in asking if state.unit in units or not (result and state.unit)],
        decisions=open_decisions(job),
        conflicts=[conflict_of(job, state) for state in job.tasks.values() if awaits_resolution(state)],
        failed=[
            goal
            for goal in left
            if goal.status is GoalStatus.FAILED and job.status is not JobStatus.CANCELLED
        ],
        can_retry=job.ended and has_work_left(job) and not (is_retried or is_settled),
        has_pilot=job.campaign.pilot is Pilot.WAITING and not job.ends_as,
    )
