"""Limits how many agents work for a job at once.

A round over the limit is not dispatched: its task waits, without a deadline of its own, until another agent
is done. A task that waits for a merge or for a person occupies no agent.
"""

import msgspec

from codeconvoy.schemas.job.state import NEVER, SERVICE_ROLES, Happening, TaskStatus
from codeconvoy.schemas.job.step import Command, Dispatch, Step
from codeconvoy.schemas.tasks import MergeWork, Task

_AT_WORK = (TaskStatus.DISPATCHED, TaskStatus.LAST_CALL, TaskStatus.VOIDED)


def limit_agents(step: Step) -> None:
    """Queue the rounds that this step would dispatch to agents, and dispatch as many as the job allows."""
    if not step.spec.parallel:
        return
    queue = step.job.queue + _hold_back(step)
    working = [task_id for task_id in step.job.working if step.tasks[task_id].status in _AT_WORK]
    is_ending = step.job.ends_as is not None
    while queue and (is_ending or len(working) < step.spec.parallel):
        count = len(queue) if is_ending else step.spec.parallel - len(working)
        for task_id in queue[:count]:
            if is_ending:
                _give_up(step, task_id)
            elif _start(step, task_id):
                working.append(task_id)
        queue = queue[count:]
    step.change(queue=queue, working=tuple(working))


def _hold_back(step: Step) -> tuple[str, ...]:
    """Remove the commands that start an agent, and return the ids of their tasks."""
    held: list[str] = []
    others: list[Command] = []
    for command in step.commands:
        if isinstance(command, Dispatch) and _starts_agent(command.task):
            waiting = step.move(step.tasks[command.task.task_id], Happening.HOLD)
            assert waiting is not None, "the task was dispatched in this step"
            step.put_task(msgspec.structs.replace(waiting, deadline=NEVER))
            held.append(command.task.task_id)
        else:
            others.append(command)
    step.commands = others
    return tuple(held)


def _starts_agent(task: Task) -> bool:
    return not (task.role in SERVICE_ROLES or task.is_last_call or isinstance(task.work, MergeWork))


def _start(step: Step, task_id: str) -> bool:
    """Dispatch a task if it still waits. Its agent sees what has landed in the meantime."""
    state = step.tasks[task_id]
    task = msgspec.structs.replace(state.task, after=step.job.change)
    if step.move(state, Happening.START, task=task) is None:
        return False
    step.commands.append(Dispatch(task))
    return True


def _give_up(step: Step, task_id: str) -> None:
    if (voided := step.move(step.tasks[task_id], Happening.GIVE_UP, reason=step.job.reason)) is not None:
        step.void(voided)
