"""Addresses messages and answers to tasks, which later jobs may have continued."""

from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from codeconvoy.orchestrator.job_file.task_commands import check_text
from codeconvoy.orchestrator.views.lookup import continuing_jobs, latest_task
from codeconvoy.schemas.commands import AnswerCommand, TellCommand
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.follow_up import follow_up
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.schemas.job.talk import with_message
from codeconvoy.schemas.job.task_commands import takes_messages
from codeconvoy.schemas.job_facts import MessageSent
from codeconvoy.schemas.job_spec import JobSpec


def message_command(
    state: TaskState, text: str, by: str, *, is_answer: bool = False
) -> TellCommand | AnswerCommand:
    """Return the command that sends a text to a task.

    Raises:
        BadInput: the text is empty or too long, or the task can't take it.
    """
    check_text(text)
    job_id, task_id = state.task.job_id, state.task.task_id
    question = (state.question.number if state.question else 1) if is_answer else 0
    with_message(state, MessageSent(task_id=task_id, text=text, by=by, question=question))
    if is_answer:
        return AnswerCommand(job_id=job_id, task_id=task_id, text=text, by=by, question=question)
    return TellCommand(job_id=job_id, task_id=task_id, text=text, by=by)


def plan_follow_up(
    jobs: Sequence[JobState], texts: Mapping[str, str], by: str, usd: float | None = None
) -> JobSpec:
    """Return one job in which each of some finished tasks gets a message, in its stored conversation.

    Args:
        jobs: all jobs of the fleet.
        texts: the message for each task id. The new job has the settings of the latest of their jobs.
        by: the sender's name.
        usd: the new job's budget; None: the same amount again.

    Raises:
        BadInput: a task is unknown, still running, or can't take its message.
    """
    states: dict[str, TaskState] = {}
    sources: list[JobState] = []
    for task_id, text in texts.items():
        check_text(text)
        job, state = latest_task(jobs, task_id)
        if takes_messages(job) or state.status.is_open:
            raise BadInput(
                "TASK", f"job {job.job_id} has not ended", f"Wait for it: convoy watch {job.job_id}"
            )
        sent = MessageSent(task_id=state.task.task_id, text=text, by=by)
        states[sent.task_id] = with_message(states.get(sent.task_id, state), sent)
        sources.append(job)
    if len({job.spec.repository for job in sources if job.spec}) != 1:
        raise BadInput("TASK", "a follow-up needs tasks of exactly one repository", "Start one for each")
    told = list(states.values())
    spec = follow_up(max(sources, key=lambda job: job.submitted_at), told, len(continuing_jobs(jobs, told)))
    return spec if usd is None else replace(spec, budget=replace(spec.budget, usd=usd))
