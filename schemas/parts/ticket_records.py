"""The issue behind a ticket, as the logs of its jobs hold it."""

import msgspec


class IssueReading(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, order=True):
    """The parts of an issue, such as its text and its comments, that were passed to the ticket's agent.

    Readings are ordered: a later one compares as greater, and replaces the earlier ones.
    """

    event: int = 0
    """The `TicketIssue.event` of the agent's goal."""
    number: int = 0
    """Counts the readings for that goal from 1."""
    digest: str = ""
    """Identifies the title and the text."""
    posts: tuple[str, ...] = ()
    """`KEY:DIGEST` for each comment, and for the parent."""
    missing_texts: tuple[str, ...] = ()
    """The texts that are left out, each with the reason. Each reading tries them again."""
    missing_files: tuple[str, ...] = ()
    """The files that this reading or an earlier one has left out, each with the reason."""

    def has_comment(self, comment_id: int) -> bool:
        return any(post.startswith(f"{comment_id}:") for post in self.posts)

    @property
    def left_out(self) -> tuple[str, ...]:
        return (*self.missing_texts, *self.missing_files)


class IssueProgress(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The last label event and the last comment of an issue that `convoy tickets` has handled.

    Each number only rises, so facts with this record may arrive in any order.
    """

    event: int = 0
    """The id of the last addition of the label that has had its effect."""
    comment: int = 0
    """The id of the last comment that has had its effect."""
    approved: int = 0
    """The `TicketIssue.event` whose text may reach an agent."""
    unblocked: int = 0
    """The `TicketIssue.event` that waits for no other work any more."""
    reading: IssueReading = IssueReading()
    """What the agent has got of the issue."""

    def joined(self, other: IssueProgress) -> IssueProgress:
        return IssueProgress(
            event=max(self.event, other.event),
            comment=max(self.comment, other.comment),
            approved=max(self.approved, other.approved),
            unblocked=max(self.unblocked, other.unblocked),
            reading=max(self.reading, other.reading),
        )


class TicketIssue(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The issue from which a job has its goal."""

    name: str
    """Its repository and number in lower case, as in `acme/shop#12`."""
    event: int
    """The id of the addition of the label that has started the work."""
    labelled_by: str = ""
    digest: str = ""
    """Identifies the title and the text that the goal has."""
    doubt: str = ""
    """The reason why a writer has to approve the text; empty if its author is trusted."""
    depends_on: tuple[str, ...] = ()
    """The names of the issues whose work has to be merged first. A pull request may have `!` for `#`.

    Words that only seem to name such work are in backticks.
    """
    left_out: tuple[str, ...] = ()
    """The comments and files that the goal lacks, each with the reason."""
    progress: IssueProgress = IssueProgress()
    """The event or the comment that has caused this job. One record holds both, so no crash parts them."""
    label: str = ""
    """The label that the issue has to keep; empty on an older log."""
