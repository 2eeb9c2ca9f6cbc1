"""Reads who has accepted a pull request, and words the request to accept it again."""

from typing import NamedTuple

from codeconvoy.orchestrator.actions.pull_requests.addressing import mention_name
from codeconvoy.orchestrator.actions.pull_requests.feedback import OpenFeedback
from codeconvoy.orchestrator.actions.pull_requests.threads import key_of
from codeconvoy.orchestrator.actions.pull_requests.trust import TrustedUsers
from codeconvoy.schemas.parts.queue_records import PullAcceptance
from codeconvoy.schemas.pull_request.base_status import MERGE_COMMAND
from codeconvoy.schemas.pull_request.situation import PullSituation
from codeconvoy.schemas.pull_request.steps import AskAgain
from codeconvoy.workers.forge.markdown import block, inline
from codeconvoy.workers.forge.protocol import Forge, Reviews

_DIFF_CHARS = 20_000
_NAME_CHARS = 200
_MEETINGS_CHARS = 1_000


class WriterOpinions(NamedTuple):
    """The approvals, `/convoy merge` comments and rejections of a pull request by users with write access."""

    acceptances: tuple[PullAcceptance, ...] = ()
    rejecters: tuple[str, ...] = ()
    uncounted: tuple[str, ...] = ()
    """A line for each approval or command that accepts nothing."""
    dismissed: tuple[PullAcceptance, ...] = ()


async def read_opinions(forge: Forge, reviews: Reviews, feedback: OpenFeedback) -> WriterOpinions:
    """Return the approvals, `/convoy merge` comments and rejections that come from users with write access.

    `--trust` does not count here: it lets a user start work, not merge it.

    Raises:
        BadInput, Unavailable: as the forge's calls.
    """
    commands = (comment for comment in feedback.merges if not comment.is_bot)
    given = [*reviews.approvals]
    given += [PullAcceptance(key=key_of(comment), by=comment.author, is_command=True) for comment in commands]
    if not (given or reviews.rejecters or reviews.dismissed):
        return WriterOpinions()
    writers = TrustedUsers(forge, "", (), feedback.write_access)
    own_bot = mention_name(await forge.own_login(), ())
    doubts = {one: await writers.doubt_about(one.by, is_bot=one.by == own_bot) for one in given}
    rejecters = [login for login in reviews.rejecters if await writers.can_write(login) is not False]
    dismissed = [one for one in reviews.dismissed if one.by != own_bot and await writers.can_write(one.by)]
    return WriterOpinions(
        acceptances=tuple(one for one, doubt in doubts.items() if not doubt),
        rejecters=tuple(rejecters),
        dismissed=tuple(dismissed),
        uncounted=tuple(
            dict.fromkeys(f"an acceptance does not count: {why}" for why in doubts.values() if why)
        ),
    )


def word_request(situation: PullSituation, request: AskAgain, diff: str | None, meetings: str) -> str:
    """Return the comment that asks people to approve a pull request again, as after its code has changed.

    `diff` has the edits since their last acceptance. `meetings` names the functions that both the pull
    request and its base have changed.
    """
    people = " ".join(f"@{login}" for login in request.logins)
    base = inline(situation.base_name, _NAME_CHARS)
    ask = "Please approve it again"
    if all(one.is_command for one in situation.memory.last_accepted) and not situation.seen.lacks_approvals:
        ask = f"Please comment `{MERGE_COMMAND}` again"
    ask += ". The fleet then merges it." if situation.merges else "."
    head = situation.seen.head
    if request.head == head:
        return f"{people} {ask}\n\nThe forge dismissed your approval when it processed a push."
    if not request.has_changed:
        verb = "dismissed" if situation.seen.dismissed else "stopped counting"
        reason = f"The forge {verb} your approval when {base} was merged in."
        return f"{people} {ask}\n\n{reason} No agent has changed the code."
    cause = _name_cause(situation)
    if meetings:
        shared = f"Both this pull request and {base} have changed {inline(meetings, _MEETINGS_CHARS)}."
        ask += f"\n\n{shared} Check that both changes work together there."
        cause = "They were merged"
    changes = f"{cause} between {request.head[:12]}, which you accepted, and {head[:12]}"
    if diff is None or len(diff) > _DIFF_CHARS:
        changes += ": see the commits in between."
    elif diff:
        changes += f". These are the edits, without those of {base}:\n\n{block(diff, _DIFF_CHARS, 'diff')}"
    else:
        changes += f": it now has all lines that you accepted and those of {base}, and no further edit."
    return f"{people} {ask}\n\n{changes}"


def _name_cause(situation: PullSituation) -> str:
    record = situation.record
    last = record.jobs[-1]
    if situation.seen.head != record.link.commit or last.is_plain_merge:
        return "The code has changed"
    if last.is_update:
        return "It conflicted or failed with its base, so an agent has adapted it"
    return "An agent has changed the code"
