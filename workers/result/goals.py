"""Gives each goal one record, across the jobs that retry it, follow it up and carry it."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

from codeconvoy.schemas.job.state import JobState, Stage, TaskState, TaskStatus
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.runtime.projection.protocol import Change, WorkspaceView
from codeconvoy.workers.runtime.projection.undoes import undone_by_path


class GoalTask(NamedTuple):
    """A task that has worked on a goal, with its job."""

    job: JobState
    state: TaskState


@dataclass(frozen=True)
class GoalRecord:
    """One goal with all tasks that have worked on it, the oldest first: retries, follow-ups and carries.

    A task that only serves another task, such as a review, has a record of its own.
    """

    goal_id: str
    tasks: Sequence[GoalTask]

    @cached_property
    def conversation(self) -> GoalTask:
        """The goal's task that has the current conversation with its agent, which a follow-up resumes."""
        holder = self.tasks[0]
        for task in self.tasks[1:]:
            state = task.state
            if state.task.carried is None or _takes_over(state, holder.state):
                holder = task
            elif holder.state.task.carried and state.status is TaskStatus.DONE:
                # git has carried the goal after all, so its author's earlier try is obsolete.
                holder = self.last_author(state.task.continues) or holder
        return holder

    @property
    def finished(self) -> GoalTask | None:
        """The last task that has succeeded. Its conversation knows all of the goal's changes."""
        return next((task for task in reversed(self.tasks) if task.state.status is TaskStatus.DONE), None)

    @property
    def carrier(self) -> JobState | None:
        """The last job that has carried the goal onto a newer commit of the user's branch, if any."""
        for job, state in reversed(self.tasks):
            if state.task.carried and state.status is TaskStatus.DONE:
                return job
        return None

    @property
    def wording(self) -> tuple[bool, str, str] | None:
        """A key by which a goal that the user has typed again is recognised: (is a test goal, file, text).

        It is None if the task only serves another task, as a review does.
        """
        job, state = self.tasks[0]
        unit = job.units.get(state.unit)
        if unit is None or state.task.task_id != next(iter(unit.authors), unit.tester):
            return None
        return unit.is_test, unit.path, state.task.goal

    def has_stopped_before(self, later: JobState) -> bool:
        """Return whether the goal's last attempt before the job `later` has ended without success.

        A goal that the user has dropped does not count.
        """
        tries = [task for task in self.tasks if task.job.submitted_at <= later.submitted_at]
        if not tries or tries[-1].job is later:
            return False
        job, state = tries[-1]
        stage = job.units[state.unit].stage
        is_over = job.ended or stage is Stage.FAILED or state.status.is_unfinished
        return is_over and stage is not Stage.DONE and not state.is_dropped

    def last_author(self, continued: Sequence[str]) -> GoalTask | None:
        """Return the first of the goal's tasks in `continued` that an agent has done, not the git worker.

        `continued` are task ids, the latest first.
        """
        authors = {
            task.state.task.task_id: task
            for task in self.tasks
            if kind_of(task.state.task.work).takes_messages
        }
        return next((authors[task_id] for task_id in continued if task_id in authors), None)


def goal_records(jobs: Iterable[JobState]) -> Mapping[str, GoalRecord]:
    """Return the goals of some jobs, by the id of each of their tasks."""
    by_goal: dict[str, list[GoalTask]] = {}
    for job in sorted(jobs, key=lambda job: job.submitted_at):
        for state in job.tasks.values():
            by_goal.setdefault(state.task.goal_id, []).append(GoalTask(job, state))
    records: dict[str, GoalRecord] = {}
    for goal_id, tasks in by_goal.items():
        task_ids = (task_id for _, state in tasks for task_id in (state.task.task_id, *state.task.continues))
        ordered = in_order_of_work(tasks, lambda task: [task.state.task])
        records |= dict.fromkeys(task_ids, GoalRecord(goal_id, ordered))
    return records


def in_order_of_work[Part](parts: Iterable[Part], tasks_of: Callable[[Part], Sequence[Task]]) -> list[Part]:
    """Sort the tasks of one goal, or groups of them, so that each comes after those on which it builds.

    `parts` are given in the order of their jobs, and `tasks_of` returns the tasks of a part. The two orders
    differ if jobs overlap. Suppose that job 2 lands a goal and ends. Job 1 still runs, moves the result to a
    new workspace, and carries that goal. Then the task of job 1 is the goal's last one.
    """

    def builds_on(later: Part, earlier: Part) -> bool:
        return any(
            before.task_id in task.continues or before.workspace in left_workspaces([task])
            for task in tasks_of(later)
            for before in tasks_of(earlier)
        )

    ordered: list[Part] = []
    for part in parts:
        place = len(ordered)
        for index in reversed(range(len(ordered))):
            if builds_on(part, ordered[index]):
                break
            if builds_on(ordered[index], part):
                place = index
        ordered.insert(place, part)
    return ordered


def left_workspaces(tasks: Iterable[Task]) -> set[str]:
    """Return the workspaces out of which these tasks carry work into another one."""
    return {
        task.carried.workspace for task in tasks if task.carried and task.carried.workspace != task.workspace
    }


def repeated_goals(jobs: Iterable[JobState]) -> Mapping[str, str]:
    """Map the id of each goal that repeats an unfinished goal word for word to the first goal's id."""
    first_ids: dict[str, str] = {}
    latest: dict[tuple[bool, str, str], GoalRecord] = {}
    for task_id, goal in goal_records(jobs).items():
        if task_id != goal.goal_id or (wording := goal.wording) is None:
            continue
        earlier = latest.get(wording)
        if earlier is not None and earlier.has_stopped_before(goal.tasks[0].job):
            first_ids[goal.goal_id] = first_ids.get(earlier.goal_id, earlier.goal_id)
        latest[wording] = goal
    return first_ids


def latest_tasks(jobs: Iterable[JobState]) -> Mapping[str, GoalTask]:
    """Map each task's id to the task that holds its conversation now."""
    return {task_id: goal.conversation for task_id, goal in goal_records(jobs).items()}


def authors_of_changes(jobs: Iterable[JobState]) -> Mapping[str, TaskState]:
    """Map each task id under which a change can land to the task of the change's author.

    A change of a tester counts as that of the task whose work it tests.
    """
    authors: dict[str, TaskState] = {}
    for job in jobs:
        for task_id, state in job.tasks.items():
            if state.unit and (of_unit := job.units[state.unit].authors):
                author = state if task_id in of_unit else job.tasks[of_unit[0]]
                authors |= dict.fromkeys((task_id, state.task.rescue_id), author)
    return authors


def agents_of_changes(jobs: Collection[JobState]) -> Mapping[str, GoalTask]:
    """Map each task id under which a change can land to the task whose agent gets comments on that change.

    If git has carried a change, that is the agent of its goal. A person's commit belongs to no goal, even if
    an agent has adapted it.
    """
    goals = goal_records(jobs)
    agents = {}
    for task_id, author in authors_of_changes(jobs).items():
        task = author.task
        if task.origin_job_id and (agent := goals[task.task_id].last_author((task.task_id, *task.continues))):
            agents[task_id] = agent
    return agents


def find_goal_task_ids(authors: Mapping[str, TaskState], goal_id: str) -> set[str]:
    """Return the task ids that a goal's changes can have, given the result of `authors_of_changes`."""
    return {task_id for task_id, author in authors.items() if author.task.goal_id == goal_id}


def origins_of(view: WorkspaceView, changes: Sequence[Change], jobs: Sequence[JobState]) -> list[JobState]:
    """Return the jobs whose goals are pending in a workspace or were carried into it, the oldest first.

    A goal that was undone before it was applied does not count.
    """
    undone = undone_by_path(changes)
    unapplied = [change for change in changes if not change.commit and change.number not in view.applied]
    kept = {
        change.task_id
        for change in unapplied
        if any(change.number not in undone.get(file.path, ()) for file in change.files)
    }
    dropped = {change.task_id for change in unapplied} - kept
    tasks = (state.task for job in jobs for state in job.tasks.values() if state.task.workspace == view.name)
    job_ids = {
        task.origin_job_id
        for task in tasks
        if kept & {task.task_id, task.rescue_id} or (task.carried and task.task_id not in dropped)
    }
    return sorted((job for job in jobs if job.job_id in job_ids), key=lambda job: job.submitted_at)


def _takes_over(carrying: TaskState, before: TaskState) -> bool:
    """Return whether a task that carries a goal has its conversation. It never hides a stopped follow-up."""
    if not kind_of(carrying.task.work).takes_messages:
        return False
    return carrying.status.is_open or before.status is TaskStatus.DONE or before.task.carried is not None
