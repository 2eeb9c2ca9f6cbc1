"""Describes a plan: to its user, and to the agents that write or judge one of its steps."""

from collections.abc import Sequence
from itertools import accumulate

from msgspec.structs import replace

from codeconvoy.schemas import ids
from codeconvoy.schemas.job_spec import JobSpec, TaskSpec
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.text.titles import title_of

MAX_PLANNED_TASKS = 200
MAX_SPEC_CHARS = 100_000
"""The length of a plan's goal. It travels whole in the record of each task, so a longer one is refused."""
MAX_CONTRACT_CHARS = 30_000
"""The length of a plan's contract, which travels with its goal."""
UNLISTED = (f"(The plan has more than {MAX_PLANNED_TASKS} steps, so they are not listed.)",)
"""The outline of a job file with very many tasks. All of them are steps."""


def describe_step(number: int, task: TaskSpec) -> str:
    needs = f" (after {', '.join(task.needs)})" if task.needs else ""
    return f"{number}. {name_step(task.id, task.goal)}{needs}"


def name_step(step_id: str, goal: str) -> str:
    return ": ".join(filter(None, (step_id, title_of(goal))))


def has_shared_goal(spec: JobSpec, tasks: Sequence[TaskSpec]) -> bool:
    """Return whether the job's `goal` is a specification that each of these tasks has to follow.

    It is not if it only stands in for a task's missing goal, or only joins the goals of the tasks.
    """
    if not (spec.goal and tasks and all(task.goal for task in tasks)):
        return False
    # The goal of `convoy run A B` only joins A and B. The job may have got further goals since.
    return bool(spec.planner) or spec.goal not in accumulate((task.goal for task in tasks), "{}\n{}".format)


def make_outline(spec: JobSpec, tasks: Sequence[TaskSpec]) -> tuple[str, ...]:
    """Return a line for each step of a plan, such as `2. docs: Describe it (after api)`.

    The result is empty unless the tasks share the job's goal as their specification, or share a contract.
    """
    if not (spec.contract or has_shared_goal(spec, tasks)):
        return ()
    if len(tasks) > MAX_PLANNED_TASKS:
        return UNLISTED
    steps = (replace(task, goal=task.goal or spec.goal) for task in tasks)
    return tuple(describe_step(number, task) for number, task in enumerate(steps, 1))


def digests_of(tasks: Sequence[TaskSpec], contract: str = "") -> tuple[str, ...]:
    """Return a hash of each step of a plan and of its contract, to notice if a planner repeats them."""
    texts = [repr((task.id, task.goal, task.needs, task.writes, task.together)) for task in tasks]
    return tuple(ids.sha256(text.encode())[:16] for text in (*texts, contract) if text)


def is_in_outline(spec: JobSpec, task: Task) -> bool:
    """Return whether a task is a step of the job's plan. A goal that a user has added later is not."""
    if not spec.outline or task.carried:
        return False
    title = title_of(task.goal)
    return spec.outline == UNLISTED or any(title in line for line in spec.outline)


def describe_plan(spec: JobSpec, task: Task) -> list[str]:
    """Return the text about a plan for the agents that write, test or review one of its steps.

    Its paragraphs are the list of steps, the plan's goal and the contract.
    """
    parts = ["\n".join(("The steps of the plan:", *spec.outline))]
    if spec.goal not in ("", task.goal):
        parts.append(f"The plan's goal, whose rules apply to every step:\n{spec.goal}")
    if spec.contract:
        parts.append(f"The contract, which every step must keep:\n{spec.contract}")
    return parts
