"""Adds a goal to a running job. It shares the job's branch, check, reviewers and budget."""

from msgspec.structs import replace

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.branch.carrying import own_units
from codeconvoy.schemas.job.life_cycle.beginning import unplannable
from codeconvoy.schemas.job.reviews.stages import start_goal
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job_spec import JobMode, TaskSpec
from codeconvoy.schemas.parts.attachments import Attachment


def listed_goals(job: JobState) -> tuple[TaskSpec, ...]:
    """Return a job's list of goals, if a user may add one to it; else empty.

    No goal can be added to a job with tasks on single files, a campaign, or a job that only plans.
    """
    spec = job.spec
    if spec is None or spec.mode != JobMode.GOALS or spec.until or spec.changes_nothing:
        return ()
    return job.listed_tasks


def replace_goals(step: Step, tasks: tuple[TaskSpec, ...]) -> None:
    """Replace the list of tasks in a job's plan, or else in its spec. This dispatches nothing.

    A retry reads that list, and so does a job that has not begun yet.
    """
    if step.job.planned is not None:
        step.change(planned=replace(step.job.planned, tasks=tasks))
    else:
        step.change(spec=replace(step.spec, tasks=tasks))


def add_goal(step: Step, goal: str, attachments: tuple[Attachment, ...] = ()) -> None:
    """Add a goal to a running job. The roles of the job's goals get the added goals in turn.

    Raises:
        BadInput: the job has no list of goals, or the list is full.
    """
    if not (listed := listed_goals(step.job)):
        raise BadInput("job_id", "the job has no list of goals", "Start another job: convoy run GOAL")
    roles = list(dict.fromkeys(task.role for task in listed))
    added = TaskSpec(role=roles[len(listed) % len(roles)], goal=goal, attachments=attachments)
    tasks = (*listed, added)
    if (error := unplannable(tasks)) is not None:
        raise error
    replace_goals(step, tasks)
    if own_units(step):
        start_goal(step, added, len(tasks))
