"""Reads the review comments and failed CI results of a pull request that have no reply yet.

Each reply ends with a hidden marker that names what it answers. So the forge itself records what is done.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass

from codeconvoy.orchestrator.actions.pull_requests.trust import TrustedUsers
from codeconvoy.schemas.excerpts import last_lines
from codeconvoy.schemas.ids import sha256
from codeconvoy.workers.git.forge.markdown import marker
from codeconvoy.workers.git.forge.protocol import CommentKind, FailedCheck, Forge, ForgeComment, PullRequest

COMMAND = "/convoy"
"""Begins a comment in the conversation that is meant for an agent."""
MAX_OUTPUT_CHARS = 12_000
_HUNK_CHARS = 1_000
_REPLY = re.compile(r"(?m)^<!-- convoy:reply (\S+) -->\s*\Z")
_COMMAND = re.compile(rf"\s*{COMMAND}\s+(?=\S)")


@dataclass(frozen=True, slots=True)
class Feedback:
    """A comment or a failed CI result."""

    key: str
    title: str
    """One line that names it."""
    text: str
    """The message to the agent. Its first line is the commit's title, unless the agent writes one."""
    comment: ForgeComment | None = None
    """None for a CI result."""
    commit: str = ""
    """The commit that a CI result is about."""


@dataclass(frozen=True, slots=True)
class OpenFeedback:
    """What has no reply yet."""

    items: Sequence[Feedback]
    ignored: Sequence[str]
    """A line for each comment whose author is not trusted."""


async def read_feedback(forge: Forge, pull: PullRequest, trusted: Sequence[str]) -> OpenFeedback:
    """Read the feedback on a pull request.

    Raises:
        BadInput, Unavailable: as the forge's calls.
    """
    users, comments = await TrustedUsers.of(forge, trusted), await forge.comments(pull)
    answered = set()
    for comment in comments:
        # Anybody could write a marker, to keep a comment from being handled.
        is_own = comment.author == pull.author or (not users.own_login and comment.author.endswith("[bot]"))
        if (found := _REPLY.search(comment.body)) and (is_own or not await users.doubt_about(comment.author)):
            answered.add(found[1])
    items, ignored = [], []
    for comment in comments:
        if _asks_for_work(comment) and (item := _of_comment(comment)).key not in answered:
            if doubt := await users.doubt_about(comment.author):
                ignored.append(f"{item.title}: {doubt}")
            else:
                items.append(item)
    checks = {_key_of(check): check for check in await forge.failed_checks(pull.commit)}
    items += [
        _of_check(check, await forge.output_of(check)) for key, check in checks.items() if key not in answered
    ]
    return OpenFeedback(items, ignored)


def reply_marker(item: Feedback) -> str:
    """Return the last line of the reply to some feedback."""
    return marker("reply", item.key)


def _asks_for_work(comment: ForgeComment) -> bool:
    if comment.is_settled or not comment.body.strip() or _REPLY.search(comment.body):
        return False
    return comment.kind is not CommentKind.CONVERSATION or _COMMAND.match(comment.body) is not None


def _of_comment(comment: ForgeComment) -> Feedback:
    body, key = comment.body.replace("\r\n", "\n"), f"{comment.kind}-{comment.id}"
    if command := _COMMAND.match(body):
        body = body[command.end() :]
    if (at := comment.location) is None:
        title = f"{'review' if comment.kind is CommentKind.REVIEW else 'comment'} of {comment.author}"
        return Feedback(key, title, f"Address the {title} on the pull request\n\n{body}", comment)
    title = f"comment of {comment.author} on {at.path}" + f":{at.line}" * bool(at.line)
    text = f"Address the {title}\n\n{body}"
    if comment.hunk:
        hunk = last_lines(comment.hunk, _HUNK_CHARS)
        text += f"\n\nIt was written below this diff. The file may have changed since.\n\n{hunk}"
    return Feedback(key, title, text, comment)


def _key_of(check: FailedCheck) -> str:
    return f"ci-{check.commit[:12]}-{sha256(check.name.encode())[:12]}"


def _of_check(check: FailedCheck, output: str) -> Feedback:
    parts = (
        f"Fix the failed CI check {check.name!r}",
        check.summary[:MAX_OUTPUT_CHARS],
        last_lines(output, 2 * MAX_OUTPUT_CHARS),
    )
    return Feedback(
        _key_of(check), f"failed check {check.name}", "\n\n".join(filter(None, parts)), None, check.commit
    )
