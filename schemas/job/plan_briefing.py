"""Adds the plan to the task of a step's author or judge, at the moment when the task is dispatched.

The planner may revise the plan while a step waits. So the job's state holds no copy of it for each task.
"""

from collections.abc import Iterator
from functools import cached_property

from msgspec.structs import replace

from codeconvoy.schemas.job.plan_outline import UNLISTED, describe_plan, is_in_outline, name_step
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.tasks import AddTestsWork, EditWork, ReviewWork, Task, TestWork


class PlanBriefing:
    """Describes the present plan of one job."""

    def __init__(self, job: JobState, spec: JobSpec) -> None:
        self._job = job
        self._spec = spec

    def add_to(self, task: Task) -> Task:
        """Return a task with the plan, if it writes, tests or reviews a step."""
        work = task.work
        if not isinstance(work, EditWork | TestWork | ReviewWork | AddTestsWork):
            return task
        state = self._job.tasks[task.task_id]
        author = self._author_of(state)
        if not is_in_outline(self._spec, author.task):
            return task
        parts = self._brief_author(state) if author is state else self._brief_judge(task, author)
        if isinstance(work, EditWork):
            work = replace(work, notes=self._job.notes.of_other_agents(task.goal_id))
        return replace(task, work=replace(work, plan="\n\n".join(parts)))

    def _author_of(self, state: TaskState) -> TaskState:
        """Return the task whose change a task judges, or else the task itself."""
        if state.author:
            return self._job.tasks[state.author]
        authors = () if isinstance(state.task.work, EditWork) else self._job.units[state.unit].authors
        return self._job.tasks[authors[0]] if authors else state

    def _brief_author(self, state: TaskState) -> Iterator[str]:
        name = name_step(state.name, state.task.goal)
        yield f"Your task is the step “{name}” of a plan. Do only that step."
        yield from describe_plan(self._spec, state.task)
        if siblings := [other for task_id, other in self._begun.items() if task_id != state.task.task_id]:
            yield f"These steps run at the same time as yours, so your files lack them: {_listed(siblings)}."
        if partners := self._partners_of(state):
            yield (
                f"Your step is checked and merged only together with {_listed(partners)}. Until then, the "
                "project may fail to build, and tests that need those steps can't pass. That is expected: "
                "leave such tests as they are, and end when your own part is written."
            )

    def _brief_judge(self, task: Task, author: TaskState) -> Iterator[str]:
        yield (
            f"The change is the step “{name_step(author.name, author.task.goal)}” of a plan. It must keep "
            "the rules below. The work of other steps may be missing, and that is no fault of this change."
        )
        if partners := self._partners_of(author):
            yield f"It works only together with {_listed(partners)}, so tests that need them can't pass yet."
        # The judges of a file have the job's goal as their own, and the file may have several authors.
        for task_id in () if task.goal.startswith(author.task.goal) else self._job.units[author.unit].authors:
            yield f"The task of its author:\n{self._job.tasks[task_id].task.goal}"
        yield from describe_plan(self._spec, task)
        yield from (str(note) for note in self._job.notes.entries if str(note) not in task.goal)

    @cached_property
    def _begun(self) -> dict[str, str]:
        """The names of the open steps whose needs are met, by the ids of their tasks."""
        if self._spec.outline == UNLISTED:
            return {}
        states = (state for state in self._job.tasks.values() if isinstance(state.task.work, EditWork))
        return {
            state.task.task_id: state.name or name_step("", state.task.goal)
            for state in sorted(states, key=lambda state: state.number)
            if state.status.is_open and not state.is_blocked and is_in_outline(self._spec, state.task)
        }

    def _partners_of(self, state: TaskState) -> list[str]:
        """Return the names of the other steps with the same `together`."""
        steps = self._job.listed_tasks
        tied = [step for step in steps if step.together]
        own = next((step for step in tied if (step.id, step.goal) == (state.name, state.task.goal)), None)
        partners = (step for step in tied if own and step is not own and step.together == own.together)
        return [step.id or name_step("", step.goal) for step in partners]


def _listed(names: list[str]) -> str:
    return ", ".join(f"“{name}”" for name in names)
