"""Gives a goal of a running job to another agent, model or effort.

The task keeps its id, and with it its draft and its messages. If an agent is at work, its round is voided,
and the next one is free. If the change has landed first, only a later message gets the new choice.
"""

from msgspec.structs import replace

from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import TaskEvent, TaskState, TaskStatus
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job_facts import ModelCalled
from codeconvoy.schemas.parts.agent_choice import AgentChoice
from codeconvoy.schemas.tasks import EditWork


def switch_agent(step: Step, state: TaskState, choice: AgentChoice) -> None:
    """Give a task's next round to `choice`, or raise `BadInput` if the task is no author."""
    task = state.task
    if not isinstance(task.work, EditWork):
        raise BadInput("task_id", f"no agent edits for task {task.task_id}", "Name the task of a goal")
    state = replace(state, task=task.with_choice(choice))
    if choice.agent not in step.spec.added_roles:
        step.change(spec=replace(step.spec, added_roles=(*step.spec.added_roles, choice.agent)))
    is_at_work = state.status in (TaskStatus.DISPATCHED, TaskStatus.LAST_CALL)
    if is_at_work and step.job.ends_as is None and str(choice) != str(task.choice):
        state = replace(state, task=replace(state.task, switched_round=task.round))
        if voided := step.move(state, TaskEvent.GIVEN_UP, reason=f"it goes on with {choice}"):
            step.void(voided)
    else:
        step.put_task(state)


def was_switched(step: Step, state: TaskState, answer: Answer) -> bool:
    """Return whether a round was voided because the user has chosen another agent, model or effort."""
    is_switched = state.task.switched_round == state.task.round
    return is_switched and answer.kind is AnswerKind.VOID and step.job.ends_as is None


def on_model_called(step: Step, fact: ModelCalled) -> None:
    """Store the model and the effort that a task's agent has really requested. Only views read them."""
    if (state := step.tasks.get(fact.task_id)) is not None:
        step.put_task(replace(state, control=state.control.updated(called=fact)))
