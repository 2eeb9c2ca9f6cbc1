"""Commands about a task or a job, which any program can write to `submissions` as JSON."""

from typing import Annotated

import msgspec

from codeconvoy.schemas.job_facts import (
    AgentChosen,
    CancelRequested,
    CommandAction,
    GoalAdded,
    MessageSent,
    PilotApproved,
    ResumeRequested,
    RuleAdded,
    StopRequested,
    VoteCast,
)
from codeconvoy.schemas.job_spec import TaskSpec
from codeconvoy.schemas.parts.agent_choice import AgentChoice
from codeconvoy.schemas.parts.attachments import Attachment
from codeconvoy.schemas.parts.messages import ReviewComment

_Id = Annotated[str, msgspec.Meta(min_length=1, max_length=100)]


class _Command(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, tag_field="command"):
    """The fields of every command."""

    job_id: _Id
    by: Annotated[str, msgspec.Meta(min_length=1, max_length=200)] = "unknown"
    """The name that is stored with the command. It is not authenticated."""


class _OfTask(_Command, frozen=True, kw_only=True):
    """The fields of every command about one task."""

    task_id: _Id


class TellCommand(_OfTask, frozen=True, kw_only=True, tag="tell"):
    """Send a message to the agent of a task."""

    text: str
    attachments: tuple[Attachment, ...] = ()
    comments: tuple[ReviewComment, ...] = ()
    """If the message is a review, the comments that its text asks the agent to answer."""
    interrupts: bool = False
    """Stop a running agent's present command or reply. Its edits and its conversation are kept."""


class AnswerCommand(_OfTask, frozen=True, kw_only=True, tag="answer"):
    """Answer the open question of a task."""

    question: Annotated[int, msgspec.Meta(ge=1, le=1_000)]
    """The question's number, so that a late answer is not taken for the next question."""
    text: str
    attachments: tuple[Attachment, ...] = ()


class ApproveCommand(_OfTask, frozen=True, kw_only=True, tag="approve"):
    """Accept a change on which the reviewers disagree. The task is the arbiter's."""

    text: str = ""


class RejectCommand(_OfTask, frozen=True, kw_only=True, tag="reject"):
    """Send a change on which the reviewers disagree back to its author. The task is the arbiter's."""

    text: str = ""


class CancelCommand(_Command, frozen=True, kw_only=True, tag="cancel"):
    """Stop one task and keep its draft or, without `task_id`, cancel the job. The text is the reason."""

    task_id: _Id | msgspec.UnsetType = msgspec.UNSET
    text: str = ""


class RetryCommand(_OfTask, frozen=True, kw_only=True, tag="retry"):
    """Continue a stopped or failed task of a running job."""


class ChooseCommand(_OfTask, frozen=True, kw_only=True, tag="choose"):
    """Give a task another agent, model or effort. A running task switches at once."""

    choice: AgentChoice


class RuleCommand(_Command, frozen=True, kw_only=True, tag="rule"):
    """Give a rule to all agents of a running job."""

    text: str
    attachments: tuple[Attachment, ...] = ()


class GoalCommand(_Command, frozen=True, kw_only=True, tag="goal"):
    """Give a running job one more goal, with an agent of its own."""

    text: str
    attachments: tuple[Attachment, ...] = ()


class ProceedCommand(_Command, frozen=True, kw_only=True, tag="proceed"):
    """Let a campaign go on after its pilot, or accept a plan that waits for its user.

    If `goal`, `tasks` or `contract` is set, it replaces that part of the plan.
    """

    question: Annotated[int, msgspec.Meta(ge=0, le=1_000)] | msgspec.UnsetType = msgspec.UNSET
    """The number of the planner's question, so that no revision is accepted unread."""
    goal: str | msgspec.UnsetType = msgspec.UNSET
    tasks: tuple[TaskSpec, ...] | msgspec.UnsetType = msgspec.UNSET
    contract: str | msgspec.UnsetType = msgspec.UNSET


TaskCommand = (
    TellCommand
    | AnswerCommand
    | ApproveCommand
    | RejectCommand
    | CancelCommand
    | RetryCommand
    | RuleCommand
    | GoalCommand
    | ProceedCommand
    | ChooseCommand
)


def action_of(command: TaskCommand) -> CommandAction:
    by = command.by
    match command:
        case ApproveCommand() | RejectCommand():
            approved = isinstance(command, ApproveCommand)
            return VoteCast(task_id=command.task_id, approved=approved, person=by, comment=command.text)
        case CancelCommand():
            if command.task_id is msgspec.UNSET:
                return CancelRequested(requested_by=by, reason=command.text, drops_target=True)
            return StopRequested(task_id=command.task_id, by=by, reason=command.text)
        case RetryCommand():
            return ResumeRequested(task_id=command.task_id, by=by)
        case ChooseCommand():
            return AgentChosen(task_id=command.task_id, by=by, choice=command.choice)
        case RuleCommand():
            return RuleAdded(text=command.text, by=by, attachments=command.attachments)
        case GoalCommand():
            return GoalAdded(text=command.text, by=by, attachments=command.attachments)
        case ProceedCommand():
            return PilotApproved(
                by=by,
                question=command.question or 0,
                goal=command.goal or "",
                tasks=command.tasks or (),
                contract=None if command.contract is msgspec.UNSET else command.contract,
            )
        case _:
            question = command.question if isinstance(command, AnswerCommand) else 0
            return MessageSent(
                task_id=command.task_id,
                text=command.text,
                by=by,
                question=question,
                attachments=command.attachments,
                comments=command.comments if isinstance(command, TellCommand) else (),
                interrupts=isinstance(command, TellCommand) and command.interrupts,
            )
