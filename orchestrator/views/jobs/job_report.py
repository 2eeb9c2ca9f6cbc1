"""A job as plain values, for programs and for agents that have handed work to the fleet."""

from collections.abc import Iterator
from dataclasses import dataclass

from codeconvoy.orchestrator.views.jobs.campaign import CampaignView
from codeconvoy.orchestrator.views.jobs.goals import GoalStatus, GoalView
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.jobs.plan import PlanView, describe_revision, plan_of
from codeconvoy.orchestrator.views.jobs.public_states import GoalState, goal_state_of
from codeconvoy.orchestrator.views.needs_person.conflicts import awaits_resolution
from codeconvoy.orchestrator.views.needs_person.decisions import OpenDecision
from codeconvoy.orchestrator.views.pull_requests.pull_status import PullStatus
from codeconvoy.orchestrator.views.results.inbox import BranchInbox, goals_now
from codeconvoy.orchestrator.views.results.read_first import PointKind
from codeconvoy.orchestrator.views.results.summary import summarize_job
from codeconvoy.orchestrator.views.results.undone import PARTLY_UNDONE
from codeconvoy.orchestrator.views.titles import job_title, reason_for_programs, short_goal
from codeconvoy.schemas.job.cost import shown_cost
from codeconvoy.schemas.job.state_parts.campaign_progress import Pilot
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.next_step import NextStep
from codeconvoy.schemas.parts.plan_records import PlanRevision
from codeconvoy.schemas.parts.reports import AgentReport


@dataclass(frozen=True, slots=True)
class GoalReport:
    """One goal of a job, as it is now: after later jobs, and on your branch."""

    task_id: str
    """The id that `tell`, `cancel` and `retry` take; empty until the job has created the task."""
    title: str
    state: GoalState
    reason: str
    """A phrase that includes the state, such as `landed, 2 files`."""
    answer: str
    """The agent's final message, if that answers the goal or explains why nothing was edited."""
    goal_id: str = ""
    """The id that the goal keeps through retries, follow-ups and updates. All methods take it, too."""
    report: AgentReport | None = None
    """The agent's `did`, `tested`, `caveats`, `notes` and `is_incomplete`; None if it has no report."""
    blocker: str = ""
    """The agent's words, if it is blocked. A message to the goal continues it."""


@dataclass(frozen=True, slots=True)
class OpenQuestion:
    """A question of an agent that has no answer."""

    task_id: str
    number: int
    """Counts the task's questions from 1."""
    text: str
    preamble: str
    """The end of the agent's message before the question."""
    is_about_plan: bool = False
    """The job's plan waits for `convoy approve`. An answer only has the planner revise it."""


@dataclass(frozen=True, slots=True)
class JobReport:
    """A job at one moment. Its texts may come from agents, and are not escaped."""

    job_id: str
    title: str
    status: JobStatus
    has_ended: bool
    reason: str
    """Why the job has ended or is paused."""
    branch: str
    """The branch that gets the job's work; empty until its workspace is chosen."""
    usd: float
    """The cost so far, in dollars."""
    files: tuple[str, ...]
    """The files that its agents have changed."""
    goals: tuple[GoalReport, ...]
    """The job's own goals, and the earlier goals that it has rebased because your branch has moved."""
    questions: tuple[OpenQuestion, ...]
    """The agents' questions that have no answer."""
    decisions: tuple[OpenDecision, ...]
    """The split votes that wait for a person."""
    conflicts: tuple[str, ...]
    """The ids of the tasks whose conflicts wait for a person."""
    campaign: CampaignView | None
    """The progress of a campaign; None for other jobs."""
    warnings: tuple[str, ...]
    """Weakened tests, work that was altered or left out, doubts about the check, and causes of delays."""
    undone: str = ""
    """`undone` or `partly undone` if `convoy undo` has taken back changes of the job."""
    ceiling: str = ""
    """The operator's setting at whose limit the job has ended, if any. No budget lifts that."""
    pull_status: PullStatus | None = None
    """What its pull request waits for. If CI is the last check, `status` does not include CI's verdict."""
    dropped_output: tuple[str, ...] = ()
    """The ignored paths whose new or changed files were not kept. Most are caches and build output."""
    next_step: NextStep | None = None
    """The job's next step, and after its end that of the work applied with it. None in the list of `jobs`."""
    plan: PlanView | None = None
    """The plan's `steps`, `revisions` and `verdict`, as in `planning` of the JSON; None without a plan."""

    @property
    def has_succeeded(self) -> bool:
        """Whether the job has ended, and all of its work is on its branch."""
        return self.status is JobStatus.SUCCEEDED

    @property
    def requests(self) -> frozenset[str]:
        """A key for each question, vote, conflict or pilot that waits for a person."""
        has_pilot = self.campaign is not None and self.campaign.pilot is Pilot.WAITING
        pilot_keys = [f"pilot {self.job_id}"] if has_pilot else []
        return frozenset(
            (
                *(f"question {question.task_id} {question.number}" for question in self.questions),
                *(f"vote {decision.task_id}" for decision in self.decisions),
                *(f"conflict {task_id}" for task_id in self.conflicts),
                *pilot_keys,
            )
        )


@dataclass(frozen=True, slots=True)
class JobEvent:
    """An event of a watched job. `str` gives it as one line.

    Either one goal has changed, or the plan, or the job's status, its requests to a person, or its count of
    problems.
    """

    job: JobReport
    goal: GoalReport | None = None
    """The goal that has changed; None if the event is about the whole job."""
    revision: PlanRevision | None = None
    """The planner's new revision of the plan, if the event is about one."""

    def __str__(self) -> str:
        if self.goal is not None:
            return f"{short_goal(self.goal.title)}: {self.goal.reason}"
        if self.revision is not None:
            return describe_revision(self.revision)
        job = self.job
        campaign = self.job.campaign
        count = f", {campaign.left} problems left" if campaign and campaign.is_counted else ""
        return (
            f"job {job.status}{count}"
            + (", needs you" if job.requests else "")
            + (f": {job.reason}" if job.reason else "")
            + (f"; pull request: {job.pull_status.phrase}" if job.pull_status else "")
        )


def report_of(
    view: JobView, now: int, next_step: NextStep | None = None, inbox: BranchInbox | None = None
) -> JobReport:
    """Convert a job's view into the `JobReport` that programs get.

    `now` is in milliseconds since the epoch. `inbox` is the result that the job is part of, if known.
    """
    job = view.job
    undo_status = view.undone.status if view.undone else ""
    return JobReport(
        job_id=job.job_id,
        title=job_title(job),
        status=job.status,
        has_ended=job.ended,
        reason=reason_for_programs(job) or job.pause_reason(now),
        branch=view.branch,
        usd=shown_cost(job),
        files=tuple(sorted(set().union(*view.files_changed.values()))),
        goals=tuple(_goal_report(goal, job.job_id) for goal in goals_now(view, inbox)),
        questions=tuple(
            OpenQuestion(
                task_id,
                question.number,
                question.text,
                question.preamble,
                is_about_plan=bool(job.tasks[task_id].waiting_plan),
            )
            for task_id, question in view.questions.items()
        ),
        decisions=tuple(view.decisions),
        conflicts=tuple(task_id for task_id, state in job.tasks.items() if awaits_resolution(state)),
        campaign=view.campaign,
        dropped_output=tuple(view.dropped_output),
        warnings=tuple(_warnings(view, now)),
        undone=undo_status,
        ceiling=job.closing.ceiling,
        pull_status=view.pull_status,
        next_step=next_step,
        plan=plan_of(job),
    )


def events_between(before: JobReport | None, after: JobReport) -> Iterator[JobEvent]:
    """Yield what has changed between two reports of a job. The job's own event comes last."""
    known_revisions = len(before.plan.revisions) if before and before.plan else 0
    for revision in after.plan.revisions[known_revisions:] if after.plan else ():
        yield JobEvent(after, revision=revision)
    known = set(before.goals if before else ())
    yield from (JobEvent(after, goal) for goal in after.goals if goal.task_id and goal not in known)
    if before is None or (str(JobEvent(before)), before.requests) != (str(JobEvent(after)), after.requests):
        yield JobEvent(after)


def _goal_report(goal: GoalView, job_id: str) -> GoalReport:
    own = [task for task in goal.all_authors if task.job.job_id == job_id]
    task_id = own[0].state.task.task_id if own else ""
    answer = next((task.answer for task in own if task.answer), "")
    state = goal_state_of(goal)
    reason = goal.reason
    if goal.status is GoalStatus.READY:
        reason = f"{state}, {PARTLY_UNDONE if goal.is_partly_undone else goal.detail}"
    elif state is GoalState.LANDED:
        reason = f"{state}, {reason}"
    elif state is GoalState.UNDONE and not goal.detail:
        reason = state.value
    return GoalReport(task_id, goal.title, state, reason, answer, goal.goal_id, goal.report, goal.blocker)


def _warnings(view: JobView, now: int) -> Iterator[str]:
    for point in summarize_job(view, None, now).points:
        if point.kind in (PointKind.WARNING, PointKind.NETWORK):
            yield point.text
        elif point.kind.is_warning and not point.kind.is_state:
            subject = f" by “{short_goal(point.goal.title)}”" if point.goal else ""
            yield f"{point.kind}{subject}: {point.text}"
    if view.job.status is not JobStatus.SUCCEEDED:
        yield from map(str, view.troubles)
