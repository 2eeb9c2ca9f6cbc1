"""Limits how many agents work for a job at once.

A round over the limit is not dispatched: its task waits, without a deadline of its own, until another agent
is done. A task that waits for a merge or for a person occupies no agent. Nor does one in the gate's queue,
unless the limit is one: then each agent builds on the work of the one before it.
"""

from bisect import insort

from codeconvoy.schemas.job.parts import AgentSlots
from codeconvoy.schemas.job.state import SERVICE_ROLES, TaskEvent, TaskStatus
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.tasks import MergeWork, Task

_AT_WORK = (TaskStatus.DISPATCHED, TaskStatus.LAST_CALL, TaskStatus.VOIDED)


def limit_agents(step: Step) -> None:
    """Queue the rounds that this step would dispatch to agents, and dispatch as many as the job allows."""
    if not step.spec.parallel:
        return
    queue = list(step.job.slots.queue)
    for task_id in step.take_dispatched(starts_agent):
        step.suspend(step.tasks[task_id], TaskEvent.BLOCKED)
        insort(queue, task_id, key=lambda one: -step.tasks[one].task.priority)
    at_work = (*_AT_WORK, TaskStatus.QUEUED) if step.spec.parallel == 1 else _AT_WORK
    working = [task_id for task_id in step.job.slots.working if step.tasks[task_id].status in at_work]
    is_ending = step.job.ends_as is not None
    while queue and (is_ending or len(working) < step.spec.parallel):
        count = len(queue) if is_ending else step.spec.parallel - len(working)
        for task_id in queue[:count]:
            if is_ending:
                step.abandon(task_id)
            elif (state := step.tasks[task_id]).status is TaskStatus.WAITING:
                step.resume(state)
                working.append(task_id)
        queue = queue[count:]
    step.change(slots=AgentSlots(queue=tuple(queue), working=tuple(working)))


def starts_agent(task: Task) -> bool:
    """Return whether a dispatch has an agent work on a round."""
    return not (task.role in SERVICE_ROLES or task.is_last_call or isinstance(task.work, MergeWork))
