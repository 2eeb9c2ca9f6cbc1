"""Chooses the commit message of a coding agent's work: that of its own commits, else the goal."""

import re
import textwrap
from collections.abc import Sequence

MAX_TITLE_CHARS = 72
_HEADING = re.compile(r"^#+\s+")
_SENTENCE_END = re.compile(r"(?<=\w{3})\.(?:\s+(?=[A-Z])|$)")


def commit_message(goal: str, own: Sequence[str], earlier: str = "") -> str:
    """Return the message. Several commits are joined as by a squash, so the first one gives the title.

    Args:
        goal: the task's goal.
        own: the messages of the agent's commits, the oldest first.
        earlier: the message of the draft that the agent has continued.
    """
    fallback = _from_goal(goal)
    if earlier == fallback:
        earlier = ""
    new = (message for message in dict.fromkeys(own) if f"\n{message}\n" not in f"\n{earlier}\n")
    return "\n\n".join(filter(None, (earlier, *new))) or fallback


def title_of(message: str) -> str:
    return message.partition("\n")[0].strip()


def _from_goal(goal: str) -> str:
    """Take the first sentence as the title. The body holds the goal, unless the title has all of it."""
    goal = goal.strip()
    first, _, rest = goal.partition("\n")
    line = " ".join(_HEADING.sub("", first).split())
    title = _SENTENCE_END.split(line, maxsplit=1)[0]
    if len(title) > MAX_TITLE_CHARS:
        title = f"{textwrap.wrap(title, MAX_TITLE_CHARS - 1)[0]}…"
    body = rest.strip("\r\n") if title == line.removesuffix(".") else goal
    return f"{title}\n\n{body}" if body else title
