"""Decides whether a comment is meant for an agent. Pure."""

import re
from collections.abc import Collection

from codeconvoy.workers.git.forge.protocol import CommentKind, ForgeComment

COMMAND = "/convoy"
TICKET_MARKER = re.compile(
    r"^<!-- convoy:ticket (?P<key>[\w-]+)(?: (?P<event>\d{1,19}) (?P<digest>\w+))? -->\s*\Z", re.MULTILINE
)
"""Matches the end of the intake's own comments on an issue."""
_COMMAND = re.compile(rf"(?<!\S){COMMAND}\s+(?=\S)")
_MERGE = re.compile(rf"\s*{COMMAND}:?\s+merge[.!]?\s*", re.IGNORECASE)
_QUOTED = re.compile(
    r"^ *```.*?(?:^ *```|\Z)|`[^`\n]+`|^ *>[^\n]*|<!--.*?(?:-->|\Z)", re.DOTALL | re.MULTILINE
)
_MACHINE_NAME = re.compile(
    r"convoy|(?<![a-z])(?:(?:ro)?bot|ci|agents?|fleet|automation|service|svc)(?![a-z])", re.IGNORECASE
)


def mention_name(login: str, people: Collection[str]) -> str:
    """Return the name that addresses the fleet; empty if its account may also be a person's.

    No forge tells a machine's ordinary account from a person's, so the name decides. `people` are the logins
    that have written a comment by hand.
    """
    if login in people or not _MACHINE_NAME.search(login):
        return ""
    return login.removesuffix("[bot]")


def is_merge_command(comment: ForgeComment) -> bool:
    """Return whether a comment is a bare `/convoy merge`. "/convoy merge both helpers" is for an agent."""
    return _MERGE.fullmatch(comment.body) is not None


def is_for_agent(comment: ForgeComment, name: str) -> bool:
    """Return whether a comment is part of a review, has the command, or mentions the fleet's `name`."""
    if comment.kind is not CommentKind.CONVERSATION and not comment.has_approval:
        return True
    words = own_words(comment.body)
    if name and re.search(rf"(?<![\w/])@{re.escape(name)}(?![\w/-]|\.\w)", words, re.IGNORECASE):
        return True
    if comment.has_approval:  # its request usually follows some praise
        return _COMMAND.search(words) is not None
    return re.search(rf"^ *{_COMMAND.pattern}", words, re.MULTILINE) is not None


def own_words(body: str) -> str:
    """Return a text without its quotes, code and hidden parts."""
    return _QUOTED.sub("…", body)


def without_command(body: str) -> str:
    if command := _COMMAND.match(body.lstrip()):
        return body.lstrip()[command.end() :]
    return body
