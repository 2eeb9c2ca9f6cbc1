"""Makes goals of issues. The job holds the text, so later edits of an issue reach no agent."""

import asyncio
import os
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from codeconvoy.orchestrator.actions.pull_requests.addressing import TICKET_MARKER
from codeconvoy.orchestrator.actions.pull_requests.issue_pictures import read_pictures
from codeconvoy.orchestrator.actions.pull_requests.trust import TrustedUsers
from codeconvoy.schemas.attachments import Attachment
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import PullRequestSpec
from codeconvoy.workers.git.forge.api import skipping
from codeconvoy.workers.git.forge.connect import open_forge, require_host
from codeconvoy.workers.git.forge.protocol import Forge, ForgeIssue
from codeconvoy.workers.git.remote_access import read_transport
from codeconvoy.workers.git.remotes import find_target
from codeconvoy.workers.git.source import open_source, ref_name

MAX_ISSUE_BYTES = 100_000
MAX_LEFT_OUT = 20
_LEFT_OUT = "You don't have these parts of the issue. If you need one, say so, and don't guess its content:"


@dataclass(frozen=True, slots=True)
class IssueGoal:
    """The goal that an issue gives."""

    number: int
    author: str
    text: str
    doubt: str
    """Why the user must read the issue first; empty if its author is trusted."""
    pictures: tuple[Attachment, ...] = ()
    left_out: tuple[str, ...] = ()
    """The comments and files that the agent does not get, each with the reason. `text` ends with them."""


def read_issue_goals(
    repository: str, numbers: Sequence[int], remote: str, trusted: Sequence[str], cache: Path
) -> list[IssueGoal]:
    source = open_source(repository, "HEAD", cache)
    url = find_target(source, ref_name(source, "HEAD"), PullRequestSpec(remote=remote)).base_url
    host = require_host(url, os.environ, read_transport(source, follows_user=True).host_name)

    async def read() -> list[IssueGoal]:
        async with open_forge(host, url) as forge:
            return await read_issues(forge, numbers, trusted)

    return asyncio.run(read())


async def read_issues(forge: Forge, numbers: Sequence[int], trusted: Sequence[str]) -> list[IssueGoal]:
    """Read each issue with the comments of trusted users, and with the pictures in these texts.

    Raises:
        BadInput: a number names no open issue, or its text is too long.
        Unavailable: the forge can't be reached.
    """
    users = await TrustedUsers.of(forge, trusted)
    goals = []
    for number in dict.fromkeys(numbers):
        try:
            issue = await forge.issue(number)
        except BadInput as error:
            raise BadInput(f"--issue {number}", error.reason, error.remedy) from error
        if issue.is_pull_request:
            raise BadInput(
                f"--issue {number}", f"{issue.url} is a pull request", "Give the number of an issue"
            )
        if not issue.is_open:
            raise BadInput(
                f"--issue {number}", f"{issue.url} is closed", "Reopen it, or give its text as a goal"
            )
        goals.append(await read_goal(forge, issue, users, f"--issue {number}"))
    return goals


async def read_goal(forge: Forge, issue: ForgeIssue, users: TrustedUsers, field: str) -> IssueGoal:
    """Return the goal of one issue. Raise `BadInput` for `field` if its text is too long."""
    text = visible_text("\n\n".join(filter(None, (issue.title.strip(), issue.body.strip()))))
    if (size := len(text.encode())) > MAX_ISSUE_BYTES:
        reason = f"it has {size:,} bytes, more than {MAX_ISSUE_BYTES:,}"
        raise BadInput(field, reason, "Give a summary of it as a goal")
    left_out: list[str] = []
    texts = [text]
    with skipping("the comments", left_out):
        texts += await _read_comments(forge, issue, users, MAX_ISSUE_BYTES - len(text.encode()), left_out)
    pictures = await read_pictures(forge, issue, texts, left_out)
    parts = [" ".join(visible_text(part).split()) for part in dict.fromkeys(left_out)]
    if len(parts) > MAX_LEFT_OUT:
        parts[MAX_LEFT_OUT:] = [f"{len(parts) - MAX_LEFT_OUT} more comments or files"]
    if parts:
        texts.append("\n* ".join((_LEFT_OUT, *parts)))
    doubt = await users.doubt_about(issue.author)
    return IssueGoal(issue.number, issue.author, "\n\n".join(texts), doubt, pictures, tuple(parts))


async def _read_comments(
    forge: Forge, issue: ForgeIssue, users: TrustedUsers, room: int, left_out: list[str]
) -> list[str]:
    """Return the comments of trusted users that fit into `room` bytes. Add the others to `left_out`."""
    texts = []
    for comment in await forge.issue_comments(issue, left_out):
        if TICKET_MARKER.search(comment.body):  # it may quote an outsider
            continue
        text = visible_text(f"{comment.author} has commented:\n\n{comment.body.strip()}")
        if doubt := await users.doubt_about(comment.author, is_bot=comment.is_bot):
            left_out.append(f"the comments of {comment.author or 'a deleted user'}: {doubt}")
        elif len(text.encode()) > room:
            left_out.append(f"the comment {comment.url}: the goal would exceed {MAX_ISSUE_BYTES:,} bytes")
        else:
            texts.append(text)
            room -= len(text.encode())
    return texts


def visible_text(text: str) -> str:
    """Drop the characters that a terminal would not show, so that the agent gets what its user has read."""
    characters = (" " if c.isspace() and c not in "\n\t" else c for c in text.replace("\r\n", "\n"))
    spaced = "".join(characters)
    return "".join(
        c for c in spaced if (c.isprintable() or c in "\n\t") and not "\U000e0100" <= c <= "\U000e01ef"
    )
