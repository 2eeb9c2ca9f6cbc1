"""What users and agents write to each other during a task: messages and questions."""

from collections.abc import Iterable

import msgspec

from codeconvoy.schemas.parts.attachments import Attachment, joined

MAX_MESSAGE_BYTES = 50_000
MAX_UNREAD_BYTES = 200_000
"""The size of all messages that wait for one agent. They travel in the record of its task."""
MAX_RULES_BYTES = 20_000
"""The size of all rules of a job, which travel in the record of each task."""
MAX_QUESTION_CHARS = 4_000
MAX_QUESTIONS = 3
"""Questions that the agent of one task may ask."""


class ReviewComment(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A reviewer's comment on a goal, or on a line of its diff.

    For a comment on a forge, this record has only the number. The text stays on the forge.
    """

    number: int = 0
    """The number under which the agent answers the comment; 0 until it is sent."""
    id: str = ""
    """Chosen by the sender. A comment that the task has already is not sent again."""
    text: str = ""
    path: str = ""
    """The file; empty for a comment on the whole goal."""
    line: int = 0
    """The line's number in the new file, or in the old one if it was removed."""
    quote: str = ""
    """The line as in a diff, with its sign."""
    workspace: str = ""
    change: int = 0
    """The last change of the workspace that the reviewer has seen."""
    attachments: tuple[Attachment, ...] = ()
    """The files of its message that belong to this comment."""

    @property
    def is_on_removed_line(self) -> bool:
        return self.quote.startswith("-")

    def __str__(self) -> str:
        """Return the comment as agents get it: its place, its text, and its files."""
        parts = [self.text, *(f"Attached: {file.unique_name}" for file in self.attachments)]
        if self.path:
            which = "the removed line" if self.is_on_removed_line else "line"
            parts.insert(0, f"About {which} {self.line} of `{self.path}`:\n\n    {self.quote[1:].strip()}")
        return "\n\n".join(parts)


def comment_label(number: int) -> str:
    """Return the line above a review comment in an agent's prompt, such as `(Comment 2)`.

    It must not look like the label of an answer, since an agent's program may print its prompt.
    """
    return f"(Comment {number})\n"


def files_of_comments(comments: Iterable[ReviewComment]) -> tuple[Attachment, ...]:
    return joined(*(comment.attachments for comment in comments))


def size_of_comments(comments: Iterable[ReviewComment]) -> int:
    return sum(len(msgspec.json.encode(comment)) for comment in comments)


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
    comments: tuple[ReviewComment, ...] = ()
    """If the message is a review, the comments that its text asks the agent to answer."""
    interrupts: bool = False
    """A running agent is stopped for the message, also in the middle of a command or a reply."""
    is_relayed: bool = False
    """The message went to another step of the plan, which its text names. It counts as a rule."""
    is_from_planner: bool = False
    """The job's planner has sent the message, and not the user."""

    @property
    def sender(self) -> str:
        return "the planner" if self.is_from_planner else self.by or "convoy"

    @property
    def title_text(self) -> str:
        """The text from which a title for this message is derived.

        For a review, that is the first comment's own text, without its label or its file and line.
        """
        if not self.comments:
            return self.text
        first = self.comments[0]
        return first.text or self.text.removeprefix(comment_label(first.number))

    def __str__(self) -> str:
        """Return the message as agents and reviewers get it."""
        if self.is_relayed:
            return self.text
        if self.is_rule:
            return f"A rule from the user, for all tasks of this job:\n{self.text}"
        if self.is_from_planner:
            return f"A message from the agent that has planned your task:\n{self.text}"
        if self.comments:
            return f"Comments from the review of your work:\n{self.text}"
        if self.question:
            return f"The agent asked the user: {self.question}\n\nThe user's answer:\n{self.text}"
        return f"A message from the user:\n{self.text}"


def new_rule(text: str, by: str = "") -> UserMessage:
    """Return a user's rule for all agents as a message. Its number is 0 until a task takes it."""
    return UserMessage(number=0, text=text, by=by, is_rule=True)


class TaskAnswer(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The last message of a finished task's agent, as it is passed to the tasks that need that task."""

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
