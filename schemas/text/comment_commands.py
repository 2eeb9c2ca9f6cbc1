"""The commands that people write on issues and on pull requests."""

from collections.abc import Iterable
from enum import StrEnum

from codeconvoy.schemas import ids

MAX_ANSWERED_OUTSIDERS = 3
"""Each answer notifies all subscribers, so outsiders must not be able to cause any number of them."""
COMMAND_HELP = (
    "Comment `/convoy` followed by your wish to instruct the agent, `/convoy stop` to stop the work, or "
    "`/convoy retry` to continue after a failure. To accept a pull request, comment `/convoy merge` on it, "
    "with no other text."
)
PASS_ON_ADVICE = "To pass it on, comment `/convoy see above`."
LATE_STOP = "your stop came too late, since the pull request is merged. To undo the work, revert that merge"
OUTSIDER_ADVICE = "Ask somebody with write access to repeat the command."


class Verb(StrEnum):
    """The meaning of a `/convoy` comment."""

    GO = "go"
    RETRY = "retry"
    TELL = "tell"
    MERGE = "merge"
    STOP = "stop"
    HELP = "help"


def select_outsiders(doubts: Iterable[str]) -> dict[str, str]:
    """Choose which untrusted users get an answer to their `/convoy` commands: at most the first three.

    Each of the `doubts` is the reason why a user is not trusted. It names that user, so each user gets only
    one answer. The result has these reasons by a hash.
    """
    first = list(dict.fromkeys(doubts))[:MAX_ANSWERED_OUTSIDERS]
    return {ids.sha256(doubt.encode())[:12]: doubt for doubt in first}
