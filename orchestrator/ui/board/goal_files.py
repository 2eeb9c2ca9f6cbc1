"""Chooses the pictures and the other attachments that a page shows with a goal. Pure."""

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from codeconvoy.schemas.parts.attachments import Attachment, joined
from codeconvoy.schemas.parts.messages import files_of_comments
from codeconvoy.schemas.parts.reports import AgentReport
from codeconvoy.schemas.tasks import Task


@dataclass(frozen=True, slots=True)
class GoalFiles:
    """The files that a page shows with a goal: the user's attachments, and the agent's pictures.

    Files attached to a review comment are left out, since they are shown with that comment.
    """

    given: Sequence[Attachment]
    current: Sequence[Attachment]
    """The pictures of the agent's current report."""
    earlier: Sequence[Attachment]
    """The agent's pictures from before a follow-up, which may no longer be true."""

    @property
    def of_agent(self) -> tuple[Attachment, ...]:
        """All pictures by the goal's agent, oldest first, for the images in its report.

        The earlier ones are included, since the report after a follow-up begins with the old report.
        """
        return (*self.earlier, *self.current)

    @property
    def unambiguous(self) -> tuple[Attachment, ...]:
        """The agent's pictures whose path occurs only once, for the images in its older messages.

        If a path has several versions, an older message could mean any of them.
        """
        versions = Counter(picture.name for picture in self.of_agent)
        return tuple(picture for picture in self.of_agent if versions[picture.name] == 1)


def gather_files(authors: Iterable[Task], report: AgentReport | None) -> GoalFiles:
    tasks = list(authors)
    comments = (comment for task in tasks for message in task.messages for comment in message.comments)
    in_comments = files_of_comments(comments)
    given = joined(*(task.attachments for task in tasks))
    sent = (file for task in tasks for file in task.all_attachments if file not in in_comments)
    current = report.pictures if report else ()
    earlier = (picture for task in tasks for picture in task.pictures if picture not in current)
    return GoalFiles(joined(given, sent), current, joined(earlier))
