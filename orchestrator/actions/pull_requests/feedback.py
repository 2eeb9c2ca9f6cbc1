"""Reads the review comments and failed CI results of a pull request that have no reply yet.

Each reply ends with a hidden marker that names what it answers. So the forge itself records what is done.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from codeconvoy.orchestrator.actions.pull_requests.threads import (
    key_of,
    message_of,
    open_requests,
    replied_to,
    threads_of,
    title_of,
)
from codeconvoy.orchestrator.actions.pull_requests.trust import TrustedUsers
from codeconvoy.schemas.excerpts import last_lines
from codeconvoy.schemas.ids import sha256
from codeconvoy.workers.git.forge.markdown import marker
from codeconvoy.workers.git.forge.protocol import FailedCheck, Forge, ForgeComment, PullRequest

MAX_OUTPUT_CHARS = 12_000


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


@dataclass(frozen=True, slots=True)
class OpenFeedback:
    """The feedback that has no reply yet."""

    items: Sequence[Feedback]
    ignored: Sequence[str]
    """A line for each comment whose author is not trusted."""
    skipped: Sequence[str] = ()
    """A line for each source of feedback that could not be read, or that is not for an agent."""


async def read_feedback(forge: Forge, pull: PullRequest, trusted: Sequence[str]) -> OpenFeedback:
    """Read the feedback on a pull request.

    Raises:
        BadInput, Unavailable: as the forge's calls.
    """
    items = list[Feedback]()
    ignored = list[str]()
    skipped = list[str]()
    users = await TrustedUsers.of(forge, trusted)
    comments = await forge.comments(pull, skipped)
    answered = set()
    for comment in comments:
        # Anybody could write a marker, to keep a comment from being handled.
        is_own = comment.author == pull.author or (not users.own_login and comment.author.endswith("[bot]"))
        if (key := replied_to(comment)) and (is_own or not await users.doubt_about(comment.author)):
            answered.add(key)
    for thread in threads_of(comments):
        asked = open_requests(thread, answered)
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
    checks: dict[str, list[FailedCheck]] = {}  # several workflows may have a job of one name
    for check in await forge.failed_checks(pull, skipped):
        checks.setdefault(_key_of(check), []).append(check)
    items += [await _of_checks(forge, same) for key, same in checks.items() if key not in answered]
    return OpenFeedback(items, ignored, skipped)


def reply_marker(item: Feedback) -> str:
    """Return the last line of the reply to some feedback."""
    return marker("reply", item.key)


def _key_of(check: FailedCheck) -> str:
    return f"ci-{check.commit[:12]}-{sha256(check.name.encode())[:12]}"


async def _of_checks(forge: Forge, checks: Sequence[FailedCheck]) -> Feedback:
    first = checks[0]
    size = MAX_OUTPUT_CHARS // len(checks)
    parts = [f"Fix the failed CI check {first.name!r}"]
    for check in checks:
        parts += [check.summary[:size], last_lines(await forge.output_of(check), 2 * size)]
    text = "\n\n".join(filter(None, parts))
    return Feedback(_key_of(first), f"failed check {first.name}", text, None, first.commit)
