"""Makes goals of issues. The job holds the text, so later edits of an issue reach no agent."""

import asyncio
import os
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from codeconvoy.orchestrator.actions.pull_requests.trust import TrustedUsers
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import PullRequestSpec
from codeconvoy.workers.git.forge.connect import open_forge, require_host
from codeconvoy.workers.git.forge.protocol import Forge
from codeconvoy.workers.git.remote_access import read_transport
from codeconvoy.workers.git.remotes import find_target
from codeconvoy.workers.git.source import open_source, ref_name

MAX_ISSUE_BYTES = 100_000


@dataclass(frozen=True, slots=True)
class IssueGoal:
    """The goal that an issue gives."""

    number: int
    author: str
    text: str
    doubt: str
    """Why the user must read the issue first; empty if its author is trusted."""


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
    """Read the title and the text of each issue, but not the comments, which anybody can add.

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
        text = visible_text("\n\n".join(filter(None, (issue.title.strip(), issue.body.strip()))))
        if (size := len(text.encode())) > MAX_ISSUE_BYTES:
            reason = f"it has {size:,} bytes, more than {MAX_ISSUE_BYTES:,}"
            raise BadInput(f"--issue {number}", reason, "Give a summary of it as a goal")
        goals.append(IssueGoal(number, issue.author, text, await users.doubt_about(issue.author)))
    return goals


def visible_text(text: str) -> str:
    """Drop the characters that a terminal would not show, so that the agent gets what its user has read."""
    characters = (" " if c.isspace() and c not in "\n\t" else c for c in text.replace("\r\n", "\n"))
    spaced = "".join(characters)
    return "".join(
        c for c in spaced if (c.isprintable() or c in "\n\t") and not "\U000e0100" <= c <= "\U000e01ef"
    )
