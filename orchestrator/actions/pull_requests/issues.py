"""Reads issues from a forge, and turns each into the text and the attachments of a goal."""

import asyncio
import os
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from codeconvoy.orchestrator.actions.pull_requests.issue_reader import IssueReader, issue_text
from codeconvoy.orchestrator.actions.pull_requests.trust import TrustedUsers
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import PullRequestSpec
from codeconvoy.schemas.parts.attachments import Attachment
from codeconvoy.schemas.parts.ticket_records import IssueReading
from codeconvoy.workers.forge.api import skipping
from codeconvoy.workers.forge.connect import open_forge, require_host
from codeconvoy.workers.forge.protocol import Forge, ForgeIssue
from codeconvoy.workers.git.remote.access import read_transport
from codeconvoy.workers.git.remote.remotes import find_target
from codeconvoy.workers.git.source import open_source, ref_name

MAX_ISSUE_BYTES = 100_000


@dataclass(frozen=True, slots=True)
class IssueGoal:
    number: int
    author: str
    text: str
    doubt: str
    """Why the user must read the issue first; empty if its author is trusted."""
    files: tuple[Attachment, ...] = ()
    reading: IssueReading = IssueReading()  # noqa: RUF009 - it is frozen

    @property
    def left_out(self) -> tuple[str, ...]:
        """The texts and files that the agent does not get, each with the reason. `text` ends with them."""
        return self.reading.left_out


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
    """Read each issue with the comments of trusted users, and with the uploads in these texts.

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
    if (size := len(issue_text(issue).encode())) > MAX_ISSUE_BYTES:
        reason = f"it has {size:,} bytes, more than {MAX_ISSUE_BYTES:,}"
        raise BadInput(field, reason, "Give a summary of it as a goal")
    reader = IssueReader(forge, issue, users, IssueReading(), MAX_ISSUE_BYTES)
    await reader.add_first_text(await users.doubt_about(issue.author, is_bot=issue.is_by_bot))
    with skipping("the comments", reader.left_out):
        await reader.add_comments(await forge.issue_comments(issue, reader.left_out))
    await reader.add_relatives()
    news = reader.finish()
    return IssueGoal(
        issue.number, issue.author, news.text, await users.doubt_about(issue.author), news.files, news.reading
    )
