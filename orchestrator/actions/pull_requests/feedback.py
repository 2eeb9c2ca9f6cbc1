"""Reads the open comments of a pull request, and words them for agents.

Each reply ends with a hidden marker that names what it answers. So the forge itself records what is done.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from codeconvoy.orchestrator.actions.pull_requests.addressing import (
    is_for_agent,
    is_merge_command,
    mention_name,
)
from codeconvoy.orchestrator.actions.pull_requests.threads import (
    key_of,
    message_of,
    open_comments,
    replied_to,
    threads_of,
    title_of,
)
from codeconvoy.orchestrator.actions.pull_requests.trust import TrustedUsers
from codeconvoy.schemas.attachments import Upload
from codeconvoy.workers.git.forge.protocol import Forge, ForgeComment, PullRequest


@dataclass(frozen=True, slots=True)
class Feedback:
    """The open comments of a thread, or a failed CI result."""

    key: str
    title: str
    """One line that names it."""
    text: str
    """The message to the agent. Its first line is the commit's title, unless the agent writes one."""
    comment: ForgeComment | None = None
    """The last comment that asks for work; None for a CI result."""
    commit: str = ""
    """The commit that a CI result is about."""
    objector: str = ""
    """The author of the comment, if that reviewer has requested changes."""
    logs: tuple[Upload, ...] = ()
    missing_log: str = ""
    """The reason why a CI result has no log."""


@dataclass(frozen=True, slots=True)
class OpenFeedback:
    """The feedback that has no reply yet."""

    items: Sequence[Feedback]
    ignored: Sequence[str]
    """A line for each comment whose author is not trusted."""
    skipped: Sequence[str] = ()
    """A line for each source of comments that could not be read."""
    answered: Sequence[str] = ()
    """The keys of the feedback that has a reply."""
    comments: Sequence[ForgeComment] = ()
    """All comments, also those that ask for nothing."""
    remarks: Sequence[str] = ()
    """The titles of people's comments that are not addressed to an agent."""


async def read_feedback(
    forge: Forge, pull: PullRequest, trusted: Sequence[str], handled: Sequence[str] = ()
) -> OpenFeedback:
    """Read the comments on a pull request. The keys in `handled` count as answered, even without a reply.

    Raises:
        BadInput, Unavailable: as the forge's calls.
    """
    items = list[Feedback]()
    ignored = list[str]()
    skipped = list[str]()
    remarks = list[str]()
    users = await TrustedUsers.of(forge, trusted)
    comments = await forge.comments(pull, skipped)
    answered = set()
    for comment in comments:
        # Anybody could write a marker, to keep a comment from being handled.
        is_own = comment.author == pull.author or (not users.own_login and comment.author.endswith("[bot]"))
        if (keys := replied_to(comment)) and (is_own or not await users.doubt_about(comment.author)):
            answered.update(keys)
    people = {
        comment.author
        for comment in comments
        if comment.body.strip() and not (comment.is_bot or replied_to(comment))
    }
    name = mention_name(users.own_login or pull.author, people)
    for thread in threads_of(comment for comment in comments if not is_merge_command(comment)):
        unanswered = open_comments(thread, {*answered, *handled})
        asked = [comment for comment in unanswered if is_for_agent(comment, name)]
        if not asked:
            remarks += [title_of(comment) for comment in unanswered if not comment.is_bot]
        doubts = {
            comment: await users.doubt_about(comment.author, is_bot=comment.is_bot) for comment in asked
        }
        requests = [comment for comment, doubt in doubts.items() if not doubt]
        if requests:
            last = requests[-1]
            text = message_of(thread, requests, await forge.hunk_of(last))
            items.append(Feedback(key_of(last), title_of(last), text, last))
        unquoted = (comment for comment in doubts if not requests or comment.id > requests[-1].id)
        ignored += [f"{title_of(comment)}: {doubts[comment]}" for comment in unquoted]
    return OpenFeedback(items, ignored, skipped, sorted(answered), comments, remarks)
