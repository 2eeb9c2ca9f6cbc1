"""Passes the answers of finished tasks on to the tasks that need them."""

from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job_spec import CarriedAnswer
from codeconvoy.schemas.parts.messages import TaskAnswer
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import EditWork, TestWork

MAX_ANSWERS_BYTES = 200_000
"""The size of all answers in one task or submission."""
_CUT = "\n[the rest of this answer is left out, because all answers together are too long]"


def answers_for(job: JobState | Step, state: TaskState) -> tuple[TaskAnswer, ...]:
    """Return the answers that a task has been given, and those of its needs that are done."""
    answers = {answer.task: answer for answer in state.task.answers}
    switches = (job.job if isinstance(job, Step) else job).switches
    # The needs of a task that a follow-up has continued are in that job.
    for need in filter(None, map(job.tasks.get, state.needs)):
        if need.status is TaskStatus.DONE and isinstance(need.result, Worked):
            # Without a change, the summary is the agent's whole last message.
            has_news = need.changed or (switches.judges_outcomes and need.is_incomplete)
            report = need.task.report if switches.shares_plans and has_news else None
            if text := "\n\n".join(filter(None, (need.result.summary, str(report or "")))):
                answers[need.name] = TaskAnswer(task=need.name, text=text)
    return tuple(answers.values())


def with_answers(state: TaskState, answers: Sequence[TaskAnswer]) -> TaskState:
    work = state.task.work
    if not answers or not isinstance(work, EditWork | TestWork):
        return state
    return replace(state, task=replace(state.task, work=replace(work, answers=_fitted(answers))))


def carry_answers(job: JobState, states: Iterable[TaskState]) -> tuple[CarriedAnswer, ...]:
    """Return the answers of needed tasks that a retry or a follow-up has to pass on to these tasks.

    Each answer lists the positions in `states` of the tasks that get it.
    """
    readers: dict[TaskAnswer, list[int]] = {}
    for index, state in enumerate(states):
        for answer in answers_for(job, state):
            readers.setdefault(answer, []).append(index)
    return tuple(
        CarriedAnswer(answer=answer, tasks=tuple(indexes))
        for answer, indexes in zip(_fitted(list(readers)), readers.values(), strict=True)
    )


def _fitted(answers: Sequence[TaskAnswer]) -> tuple[TaskAnswer, ...]:
    """Shorten the longest answers until all of them fit."""
    room = MAX_ANSWERS_BYTES
    share = MAX_ANSWERS_BYTES
    for count, size in enumerate(sorted(len(answer.text.encode()) for answer in answers)):
        share = room // (len(answers) - count)
        if size > share:
            break
        room -= size
    fitted = []
    for answer in answers:
        text = answer.text.encode()
        if len(text) > share:
            fitted.append(replace(answer, text=text[:share].decode(errors="ignore") + _CUT))
        else:
            fitted.append(answer)
    return tuple(fitted)
