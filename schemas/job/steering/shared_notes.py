"""Passes on what one step of a plan learns. `JobState.notes` has all of it, also from earlier jobs.

A user's message or answer to one step is a decision, which may concern any step. So it reaches the other open
steps as a rule does: an agent that has missed it gets another round. See `user_rules`.

An agent's note is only a hint. It is never among a task's messages, so it starts no turn and no round.
"""

from collections.abc import Iterable

from msgspec.structs import replace

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.plan_outline import is_in_outline, name_step
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.job.steering.conversations import (
    FINISH,
    NO_ANSWER,
    TRY_AGAIN,
    on_message,
    with_message,
)
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job.user_rules import with_instructions
from codeconvoy.schemas.job_facts import MessageSent, NoteShared
from codeconvoy.schemas.parts.messages import UserMessage
from codeconvoy.schemas.parts.step_notes import MAX_DECISIONS_BYTES, MAX_NOTE_BYTES, StepNote, StepNotes
from codeconvoy.schemas.tasks import EditWork
from codeconvoy.schemas.text.excerpts import both_ends

MAX_DECISION_CHARS = 4_000
"""The other steps get only both ends of a longer message or question, such as a pasted log."""


def on_shared_message(step: Step, state: TaskState, sent: MessageSent) -> None:
    """Give a user's message to a task and, if the task is a step of a plan, to the other open steps too.

    Raises:
        BadInput: the task can't take it, or the shared messages would not fit into the records of tasks.
    """
    notes = _with_decisions(step.job.notes, step.job, state, with_message(state, sent).task.messages[-1:])
    is_new = notes != step.job.notes
    if is_new and sum(len(str(note).encode()) for note in notes.of_users) > MAX_DECISIONS_BYTES:
        reason = f"the messages that the plan's steps share would exceed {MAX_DECISIONS_BYTES:,} bytes"
        raise BadInput("text", reason, "Shorten it, or send it when the job has ended")
    on_message(step, state, sent)
    if not is_new:
        return
    step.change(notes=notes)
    for other in list(step.tasks.values()):
        is_under_way = other.status.is_open and other.status is not TaskStatus.WAITING
        if is_under_way and isinstance(other.task.work, EditWork):  # the others get it with their dispatch
            step.put_task(with_instructions(step.job, other))


def on_note(step: Step, shared: NoteShared) -> None:
    state = step.tasks.get(shared.task_id)
    if state is not None and is_in_outline(step.spec, state.task):
        note = _note_on(state, shared.text[:MAX_NOTE_BYTES])
        step.change(notes=step.job.notes.with_note(replace(note, is_by_agent=True)))


def carry_notes(job: JobState, states: Iterable[TaskState]) -> StepNotes:
    """Return what a plan's steps have shared, for a new job that continues the tasks `states`.

    That includes the messages that users have sent to unfinished steps after `job` had ended.
    """
    notes = job.notes
    for state in states:
        if (ended := job.tasks.get(state.task.task_id)) is not None and ended.status.is_unfinished:
            late = (message for message in state.task.messages if message.number > ended.task.last_message)
            notes = _with_decisions(notes, job, state, late)
    return notes


def _with_decisions(
    notes: StepNotes, job: JobState, state: TaskState, messages: Iterable[UserMessage]
) -> StepNotes:
    is_step = job.spec and isinstance(state.task.work, EditWork) and is_in_outline(job.spec, state.task)
    for message in messages if is_step and job.switches.shares_messages else ():
        # Review comments are about the lines of one step, and ask its agent for answers.
        if not (message.comments or message.text in (NO_ANSWER, TRY_AGAIN, FINISH)):
            note = _note_on(state, both_ends(message.text, MAX_DECISION_CHARS))
            question = both_ends(message.question, MAX_DECISION_CHARS)
            notes = notes.with_note(replace(note, question=question, by=message.by))
    return notes


def _note_on(state: TaskState, text: str) -> StepNote:
    return StepNote(goal_id=state.task.goal_id, step=name_step(state.name, state.task.goal), text=text)
