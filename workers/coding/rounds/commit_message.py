"""Chooses the commit message of a coding agent's work: the one it gives, that of its commits, or a title."""

import re
from collections.abc import Sequence

from codeconvoy.schemas.findings import REASON
from codeconvoy.workers.agents.prompt_parts import INTENDED
from codeconvoy.workers.coding.wording.messages import ANSWER, COMMIT, NOTHING_TO_DO, QUESTION
from codeconvoy.workers.git.commit_text import is_trailer, tidy

_MARKS = "|".join((f"{COMMIT}:", f"{ANSWER}:", f"{QUESTION}:", f"{REASON}:", INTENDED, NOTHING_TO_DO))
_GIVEN = re.compile(
    rf"(?:^```\w*\n)?^[ #]*(?P<markup>[*_`]*){COMMIT}(?:[*_`]*:|[*_`]*$)(?:(?P=markup)(?=\s))?\s*"
    rf"(?:```\w*\n)?(?P<message>.*?)(?:^```$\n?|(?=^[ #*_`]*(?:{_MARKS}))|\Z)",
    re.DOTALL | re.MULTILINE,
)
"""Models like to write the mark in bold, or to put the message into a code block."""


def split_off_commit(text: str) -> tuple[str, str]:
    """Return the commit message that an agent's final message holds, if any, and the rest of that."""
    if not (matches := list(_GIVEN.finditer(text))):
        return "", text
    last = matches[-1]
    title, newline, body = last["message"].strip().partition("\n")
    if title.count(last["markup"]) % 2:  # the whole line is bold
        title = title.removesuffix(last["markup"])
    return f"{title}{newline}{body}", f"{text[: last.start()]}{text[last.end() :]}".strip()


def commit_message(fallback: str, own: Sequence[str], earlier: str = "", given: str = "") -> str:
    """Return the message. Several commits are joined as by a squash, so the first one gives the title.

    Args:
        fallback: the message if the agent has written none.
        own: the messages of the agent's commits, the oldest first.
        earlier: the message of the draft that the agent has continued.
        given: the agent's message for its whole change. It replaces the others, except their trailers.
    """
    if earlier == fallback:
        earlier = ""
    if given:
        lines = (line for message in (earlier, *own) for line in message.splitlines()[1:])
        trailers = dict.fromkeys(line for line in lines if is_trailer(line) and line not in given)
        return "\n\n".join(filter(None, (tidy(given), "\n".join(trailers))))
    new = (message for message in dict.fromkeys(map(tidy, own)) if f"\n{message}\n" not in f"\n{earlier}\n")
    return "\n\n".join(filter(None, (earlier, *new))) or fallback
