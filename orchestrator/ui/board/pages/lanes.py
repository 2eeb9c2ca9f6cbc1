"""Reads the views of a job and its tasks with their history, for the lanes of a timeline."""

from functools import partial

from codeconvoy.orchestrator.ui.board.visit import Visit
from codeconvoy.orchestrator.views.job_view import JobView, read_job_view, with_absent_roles
from codeconvoy.orchestrator.views.task_view import TaskView
from codeconvoy.orchestrator.views.timeline import Timeline
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.schemas.tasks import Task


async def read_view(visit: Visit, job: JobState) -> JobView:
    """Read the timeline of a job, and what its agents and workers do now."""
    try:
        timeline = await visit.session.timelines.of(job)
    except Unavailable:  # the page reports the broker's absence, and shows what Redis has
        timeline = Timeline(job.job_id)
    return await with_absent_roles(visit.fleet, await read_job_view(visit.fleet, job, timeline))


async def read_lane(visit: Visit, view: JobView, state: TaskState) -> TaskView:
    """Return a task's view. Until a round has ended, only its transcript has the time of its start."""
    task, activity = state.task, view.observed.activities.get(state.task.task_id)
    if activity is None:
        return view.task(state)
    version = task.round, bool(activity.step)
    began = await visit.session.cached(("began", task.task_id), version, partial(_began, visit, task))
    return view.task(state, began)


async def _began(visit: Visit, task: Task) -> int:
    entries, _ = await visit.fleet.prompts().transcript(task.workspace, task.task_id)
    return next((entry.at for entry in entries if entry.round == task.round), 0)
