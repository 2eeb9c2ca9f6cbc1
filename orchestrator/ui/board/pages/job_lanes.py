"""Builds the rows, or lanes, of the timeline on a job's page, each with the history of one task."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial

from codeconvoy.orchestrator.ui.board.visit import Visit
from codeconvoy.orchestrator.views.jobs.attempts import attempts_of
from codeconvoy.orchestrator.views.jobs.goals import GoalView
from codeconvoy.orchestrator.views.jobs.job_view import JobView, read_job_view, with_absent_roles
from codeconvoy.orchestrator.views.results.branch_result import BranchResult
from codeconvoy.orchestrator.views.tasks.task_view import TaskView
from codeconvoy.orchestrator.views.tasks.timeline import Timeline
from codeconvoy.orchestrator.views.tasks.versions import version_seen
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.job.life_cycle.preflight import is_preflight
from codeconvoy.schemas.job.state import GIT_ROLE, JobState, TaskState, TaskStatus
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.results import Found, Planned
from codeconvoy.schemas.tasks import Task


@dataclass(frozen=True, slots=True)
class TimelineLane:
    """A row of the timeline: a task, and the reviews and tests of its work, which are folded under it."""

    task: TaskView
    goal: GoalView | None = None
    """The goal that the row stands for; None for other tasks, and if a goal has several authors."""
    helpers: Sequence[TaskView] = ()
    is_unfolded: bool = False
    is_helper: bool = False
    version: int = 0
    """The version of the author's edits that a helper has seen."""

    @property
    def usd(self) -> float:
        """The cost of the lane's task, plus that of its reviews and tests while those are collapsed."""
        return self.task.usd + (0 if self.is_unfolded else sum(helper.usd for helper in self.helpers))

    @property
    def status(self) -> str:
        return self.goal.label if self.goal else self.task.status

    @property
    def detail(self) -> str:
        if self.goal:
            return self.goal.phrase if self.goal.pending_messages else self.goal.detail
        return self.task.detail

    @property
    def is_open(self) -> bool:
        return self.goal.is_open if self.goal else self.task.state.status.is_open


def lanes_of(view: JobView, page_size: int, result: BranchResult | None = None) -> list[TimelineLane]:
    """Return the rows of a job's timeline, with reviews and tests collapsed under their authors.

    The planner and the preflight come first, then each task that edits for a goal, then other tasks such as
    the final check. If there are more than `page_size` goals, the most urgent ones come first.
    """
    goals = attempts_of(view)
    if len(goals) > page_size:
        goals.sort(key=lambda goal: goal.urgency)
    of_goals = []
    for goal in goals:
        whole_goal = _as_in_result(goal, result) if len(goal.authors) == 1 else None
        for author in goal.authors:
            helpers = goal.helpers if author is goal.authors[-1] else ()
            of_goals.append(TimelineLane(author, whole_goal, helpers))
    own = [task for task in view.tasks if not task.state.unit and _has_lane(task.state)]
    first, last = (
        [TimelineLane(task) for task in own if _is_first(task.state) is wanted] for wanted in (True, False)
    )
    shown = {goal.task_id for goal in goals}
    withdrawn = [
        TimelineLane(task)
        for task in view.tasks
        if task.state.control.is_withdrawn and task.state.task.task_id not in shown
    ]
    return [*first, *of_goals, *withdrawn, *last]


def _as_in_result(goal: GoalView, result: BranchResult | None) -> GoalView:
    """Return a goal as it is now. If its state is the same, the job's own view has more detail."""
    now = result.find_goal(goal.goal_id) if result else None
    return now if now and now.label != goal.label else goal


async def read_lanes(visit: Visit, view: JobView, folded: Sequence[TimelineLane]) -> list[TimelineLane]:
    """Return the rows to draw for the lanes `folded`, each with its task's history.

    The lane whose task id is in the URL's parameter `open` is expanded: a row follows for each of its reviews
    and tests.
    """
    lanes = []
    for lane in folded:
        state = lane.task.state
        is_unfolded = visit.given.get("open") == state.task.task_id
        lanes.append(replace(lane, task=await read_lane(visit, view, state), is_unfolded=is_unfolded))
        for helper in lane.helpers if is_unfolded else ():
            task = await read_lane(visit, view, helper.state)
            version = version_seen(view, helper.state)
            lanes.append(TimelineLane(task, is_helper=True, version=version))
    return lanes


async def read_view(visit: Visit, job: JobState) -> JobView:
    try:
        timeline = await visit.session.timelines.of(job)
    except Unavailable:  # the page reports the broker's absence, and shows what Redis has
        timeline = Timeline(job.job_id)
    return await with_absent_roles(visit.fleet, await read_job_view(visit.fleet, job, timeline))


async def read_lane(visit: Visit, view: JobView, state: TaskState) -> TaskView:
    """Return a task's view for the timeline, with the time at which its running agent started.

    That time is read from the transcript, since the job's records have it only once the round has ended.
    """
    task = state.task
    activity = view.observed.activities.get(state.task.task_id)
    if activity is None:
        return view.task(state)
    version = task.round, bool(activity.step)
    began = await visit.session.cached(("began", task.task_id), version, partial(_began, visit, task))
    return view.task(state, began)


async def _began(visit: Visit, task: Task) -> int:
    entries, _ = await visit.fleet.prompts().transcript(task.workspace, task.task_id)
    return next((entry.at for entry in entries if entry.round == task.round), 0)


def _has_lane(state: TaskState) -> bool:
    """Return whether a task gets a row. Tasks of git and of a finder get one only after a failure."""
    is_routine = state.task.role == GIT_ROLE or kind_of(state.task.work).result is Found
    return not is_routine or bool(state.troubles) or state.status is TaskStatus.FAILED


def _is_first(state: TaskState) -> bool:
    return kind_of(state.task.work).result is Planned or is_preflight(state.task.work)
