"""What users and agents write to each other during a task: messages and questions."""

import msgspec

from codeconvoy.schemas.attachments import Attachment

MAX_MESSAGE_BYTES = 50_000
MAX_UNREAD_BYTES = 200_000
"""The size of all messages that wait for one agent. They travel in the record of its task."""
MAX_RULES_BYTES = 20_000
"""The size of all rules of a job, which travel in the record of each task."""
MAX_QUESTION_CHARS = 4_000
MAX_QUESTIONS = 3
"""Questions that the agent of one task may ask."""


class UserMessage(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A message to the agent of a task."""

    number: int
    """Counts the task's messages from 1, across the jobs that continue it."""
    text: str
    by: str = ""
    question: str = ""
    """The agent's question, if the message answers one."""
    is_follow_up: bool = False
    """The task was done when the message came, so the message asks for a change of its own."""
    is_rule: bool = False
    """The message went to all agents of the job."""
    attachments: tuple[Attachment, ...] = ()
    """The files that were sent with the message."""

    def __str__(self) -> str:
        """Return the message as agents and reviewers get it."""
        if self.is_rule:
            return f"A rule from the user, for all tasks of this job:\n{self.text}"
        if self.question:
            return f"The agent asked the user: {self.question}\n\nThe user's answer:\n{self.text}"
        return f"A message from the user:\n{self.text}"


def new_rule(text: str, by: str = "") -> UserMessage:
    """Return a rule for all agents. It gets its number from each task that takes it."""
    return UserMessage(number=0, text=text, by=by, is_rule=True)


class TaskAnswer(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The answer of a task, for a task that needs it."""

    task: str
    """The `id` of the task that has answered."""
    text: str

    def __str__(self) -> str:
        """Return the answer as agents get it."""
        return f"Your task builds on the task {self.task!r}, whose agent has answered:\n{self.text}"


class AgentQuestion(msgspec.Struct, frozen=True, kw_only=True):
    """A question of an agent to the user."""

    number: int
    """Counts the task's questions from 1."""
    text: str
    preamble: str = ""
    """The end of what the agent wrote before the question."""
    is_blocker: bool = False
    """The agent is blocked, and the text explains why. No job waits for the answer."""
