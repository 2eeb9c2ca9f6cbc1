"""Makes goals of issues. The job holds the text, so later edits of an issue reach no agent."""

from collections.abc import Sequence
from dataclasses import dataclass

from codeconvoy.orchestrator.actions.pull_requests.trust import TrustedUsers
from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.git.forge.protocol import Forge

MAX_ISSUE_BYTES = 100_000


@dataclass(frozen=True, slots=True)
class IssueGoal:
    """The goal that an issue gives."""

    number: int
    author: str
    text: str
    doubt: str
    """Why its user must read it first; empty if its author is trusted."""


async def read_issues(forge: Forge, numbers: Sequence[int], trusted: Sequence[str]) -> list[IssueGoal]:
    """Read the title and the text of each issue, but not the comments, which anybody can add.

    Raises:
        BadInput: a number names no open issue, or its text is too long.
        Unavailable: the forge can't be reached.
    """
    users, goals = await TrustedUsers.of(forge, trusted), []
    for number in dict.fromkeys(numbers):
        try:
            issue = await forge.issue(number)
        except BadInput as bad:
            raise BadInput(f"--issue {number}", bad.reason, bad.remedy) from bad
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
    spaced = "".join(" " if c.isspace() and c not in "\n\t" else c for c in text.replace("\r\n", "\n"))
    return "".join(
        c for c in spaced if (c.isprintable() or c in "\n\t") and not "\U000e0100" <= c <= "\U000e01ef"
    )
