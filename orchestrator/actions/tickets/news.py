"""Reads what is new on a ticket's issue for a turn of its agent."""

from collections.abc import Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.pull_requests.issue_reader import IssueNews, IssueReader
from codeconvoy.orchestrator.actions.pull_requests.posts import LEFT_OUT_BYTES
from codeconvoy.orchestrator.actions.pull_requests.trust import TrustedUsers
from codeconvoy.orchestrator.actions.tickets.dependencies import split_name
from codeconvoy.orchestrator.actions.tickets.reading import observe_issue
from codeconvoy.schemas.group.record import GroupTarget
from codeconvoy.schemas.parts.attachments import Attachment
from codeconvoy.schemas.parts.ticket_records import IssueReading
from codeconvoy.schemas.text.comment_commands import Verb
from codeconvoy.schemas.ticket.seen import IssueCommand
from codeconvoy.workers.forge.protocol import Forge


@dataclass(frozen=True, slots=True)
class NewsSource:
    """Reads the comments and edits of a ticket's issue that the ticket's agent has not got yet.

    The caller that starts a turn of the agent reads them, and records the returned `reading` with that turn.
    """

    forge: Forge
    users: TrustedUsers
    target: GroupTarget

    async def read(
        self,
        room: int,
        cause: IssueCommand | None = None,
        attached: Sequence[Attachment] = (),
        *,
        is_afresh: bool = False,
    ) -> IssueNews:
        """Return the issue's comments, edits and uploads that the agent has not got, in at most `room` bytes.

        Args:
            room: the size that the turn's message has left.
            cause: the comment that starts the turn. The caller sends its text.
            attached: the files that the message has already.
            is_afresh: a new agent starts, which has only the goal.
        """
        target = self.target
        assert target.issue is not None, "only a ticket with an issue has news"
        last = self._recall_goal() if is_afresh else target.reading
        if room < LEFT_OUT_BYTES:
            full = ("any news of the issue: the message is full",)
            return IssueNews(reading=replace(last, number=last.number + 1, missing_texts=full))
        issue = await self.forge.issue(split_name(target.issue.name)[1])
        reader = IssueReader(self.forge, issue, self.users, last, room - LEFT_OUT_BYTES, attached)
        comments = await self.forge.issue_comments(issue, reader.left_out)
        seen = await observe_issue(self.forge, issue, "", self.users)
        withheld = {command.id for command in seen.commands if not self._was_passed_over(command)}
        for comment in comments:
            if cause is not None and comment.id == cause.id:
                await reader.add_command(comment)
            elif not last.number and comment.id <= target.progress.comment:  # an older log has no digests
                reader.mark_read(comment)
        await reader.add_edit()
        await reader.add_comments(comment for comment in comments if comment.id not in withheld)
        await reader.add_relatives()
        return reader.finish()

    def _was_passed_over(self, command: IssueCommand) -> bool:
        """Return whether a command has words for the agent, and will get no turn of its own any more."""
        has_words = command.verb in (Verb.TELL, Verb.RETRY) and bool(command.text)
        return has_words and command.id <= self.target.progress.comment

    def _recall_goal(self) -> IssueReading:
        latest = self.target.reading
        readings = (job.issue.progress.reading for job in self.target.jobs if job.issue)
        first = next((reading for reading in readings if reading.event == latest.event), latest)
        return replace(first, number=latest.number)
