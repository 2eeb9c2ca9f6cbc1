"""Commands about a task, which any program can write to `submissions` as JSON."""

from typing import Annotated

import msgspec

from codeconvoy.schemas.job_facts import MessageSent, VoteCast

_Id = Annotated[str, msgspec.Meta(min_length=1, max_length=100)]


class _Command(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, tag_field="command"):
    """The fields of every command."""

    job_id: _Id
    task_id: _Id
    by: Annotated[str, msgspec.Meta(min_length=1, max_length=200)] = "unknown"
    """The name that is stored with the command. It is not authenticated."""


class TellCommand(_Command, frozen=True, kw_only=True, tag="tell"):
    """Send a message to the agent of a task."""

    text: str


class AnswerCommand(_Command, frozen=True, kw_only=True, tag="answer"):
    """Answer the open question of a task."""

    question: Annotated[int, msgspec.Meta(ge=1, le=1_000)]
    """The question's number, so that a late answer is not taken for the next question."""
    text: str


class ApproveCommand(_Command, frozen=True, kw_only=True, tag="approve"):
    """Accept a change on which the reviewers disagree. The task is the arbiter's."""

    text: str = ""


class RejectCommand(_Command, frozen=True, kw_only=True, tag="reject"):
    """Send a change on which the reviewers disagree back to its author. The task is the arbiter's."""

    text: str = ""


TaskCommand = TellCommand | AnswerCommand | ApproveCommand | RejectCommand


def action_of(command: TaskCommand) -> MessageSent | VoteCast:
    """Return a command as the log of its job stores it."""
    if isinstance(command, ApproveCommand | RejectCommand):
        approved = isinstance(command, ApproveCommand)
        return VoteCast(task_id=command.task_id, approved=approved, person=command.by, comment=command.text)
    question = command.question if isinstance(command, AnswerCommand) else 0
    return MessageSent(task_id=command.task_id, text=command.text, by=command.by, question=question)
