"""Joins the review comments for each agent into one numbered message, and reads the answer to each comment.

Pass a batch's `messages` and `comments` to `plan_follow_up`. A comment is then known by its task and number.
"""

from collections import Counter
from collections.abc import Mapping

from msgspec.structs import replace

from codeconvoy.schemas.job.state import TaskState
from codeconvoy.schemas.parts.messages import MAX_MESSAGE_BYTES, ReviewComment, comment_label
from codeconvoy.schemas.parts.reports import Section
from codeconvoy.schemas.results import Worked
from codeconvoy.workers.agents.comment_answers import ANSWER_FORM, BatchAnswers, split_answers
from codeconvoy.workers.agents.last_message import NOTHING_TO_DO, read_last_message

_SEPARATOR = "\n\n---\n\n"
_ENDING = _SEPARATOR + ANSWER_FORM
_MAX_BYTES = MAX_MESSAGE_BYTES - len(_ENDING)
_CUT = "\n[The rest is left out.]"


class CommentBatch:
    """Joins review comments into one message for each task's agent.

    A task's comments are numbered from 1. If `last` has a number for that task id, they continue after it.
    """

    def __init__(self, last: Mapping[str, int] | None = None) -> None:
        self.comments: dict[str, tuple[ReviewComment, ...]] = {}
        """The numbered comments for each task id."""
        self._texts: dict[str, str] = {}
        self._last = Counter(last)

    def add(
        self, task_id: str, text: str, *, needs_answer: bool = True, record: ReviewComment | None = None
    ) -> int | None:
        """Append a comment to the message for a task's agent, and return the comment's number.

        Return 0 if the comment needs no answer of its own. Return None, and add nothing, if the message is
        full.
        """
        number = 0
        if needs_answer:
            number = self._last[task_id] + 1
            text = comment_label(number) + text
        joined = _SEPARATOR.join(filter(None, (self._texts.get(task_id), _bounded(text))))
        if len(joined.encode()) > _MAX_BYTES:
            return None
        self._texts[task_id] = joined
        if needs_answer:
            self._last[task_id] = number
            numbered = replace(record or ReviewComment(), number=number)
            self.comments[task_id] = (*self.comments.get(task_id, ()), numbered)
        return number

    @property
    def room(self) -> int:
        """The most bytes that can still be appended to every task's message."""
        return (
            _MAX_BYTES
            - len(_SEPARATOR)
            - max((len(text.encode()) for text in self._texts.values()), default=0)
        )

    @property
    def messages(self) -> dict[str, str]:
        """The text to send to each task's agent, by task id: its comments, and how to format the answers."""
        return {task: text + _ENDING if task in self.comments else text for task, text in self._texts.items()}


def answers_of(state: TaskState) -> BatchAnswers:
    """Return what a task's agent has answered to review comments: by comment number, and in general.

    The answers come from the agent's last message, and from its report, which also covers earlier rounds.
    """
    message = read_last_message(state.result.summary if isinstance(state.result, Worked) else "")
    last = split_answers(message.text(Section.ANSWER) or message.text(None, Section.SUMMARY))
    report = state.task.report  # a model role has none
    recorded = {answer.number: answer.text for answer in report.answers} if report else {}
    return BatchAnswers({**last.by_number, **recorded}, last.general.removeprefix(f"{NOTHING_TO_DO}: "))


def _bounded(text: str) -> str:
    raw = text.replace("\0", "").encode(errors="replace")
    if len(raw) <= _MAX_BYTES:
        return raw.decode()
    return raw[: _MAX_BYTES - len(_CUT)].decode(errors="ignore") + _CUT
