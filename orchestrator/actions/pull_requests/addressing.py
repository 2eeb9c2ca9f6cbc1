"""Parses the commands in the comments of issues and pull requests, as people type them. Pure."""

import re
from collections.abc import Collection
from typing import NamedTuple

from codeconvoy.schemas.text.comment_commands import Verb
from codeconvoy.workers.forge.protocol import ForgeComment

COMMAND = "/convoy"
TICKET_MARKER = re.compile(
    r"^<!-- convoy:ticket (?P<key>[\w-]+)(?: (?P<event>\d{1,19}) (?P<digest>\w+))? -->\s*\Z", re.MULTILINE
)
"""Matches the end of the intake's own comments on an issue."""
_COMMAND = rf"{COMMAND}(?:[:,]|[.!?]*(?!\S))"
_OLD_MERGE = re.compile(rf"\s*{COMMAND}:?\s+merge[.!]?\s*", re.IGNORECASE)
_COURTESY = re.compile(r"\b(?:hi|hey|please|pls|thanks|thank you|thx|now|ok|okay|yes|lgtm)\b|:[\w+]+:")
_OBJECT = r"(?: (?:it|this|that|(?:the |this )?(?:work|job|ticket|pr|mr|pull request|merge request)))?"
_BARE_FORMS = {
    Verb.STOP: rf"(?:stop working(?: on)?|stop|cancel|abort){_OBJECT}",
    Verb.GO: r"go(?: ahead| on| for it)?|proceed|continue",
    Verb.RETRY: rf"retry{_OBJECT}|try{_OBJECT} again|resume",
    Verb.MERGE: rf"(?:go ahead and )?merge{_OBJECT}",
    Verb.HELP: rf"help|status|merge{_OBJECT} (?:when|once|if|after) .*",  # no condition can be followed
}
_CLAUSE_END = re.compile(r"[-,.!\N{EN DASH}\N{EM DASH}]\s")
_RETRY = re.compile(r"(?:please\s+)?retry(?![\w-])[,:.!]?", re.IGNORECASE)
_QUOTED = re.compile(
    r"^ *```.*?(?:^ *```|\Z)|`[^`\n]+`|^ *>[^\n]*|<!--.*?(?:-->|\Z)", re.DOTALL | re.MULTILINE
)
_THANKS = r"(?:many )?(?:thanks?(?: you)?|thx|ty|cheers)(?: a lot| (?:so|very) much| again)?|🙏"
_PRAISE = r"(?:that |this |it )?(?:looks (?:good|great)|works)(?: to me| now)?|lgtm|[👍🎉👌❤]|:\+1:"
_ADJECTIVE = r"(?:great|nice|perfect|awesome|excellent|(?:much )?better)(?: work| job)?"
_MACHINE_NAME = re.compile(
    r"convoy|(?<![a-z])(?:(?:ro)?bot|ci|agents?|fleet|automation|service|svc)(?![a-z])", re.IGNORECASE
)


class ParsedCommand(NamedTuple):
    verb: Verb
    text: str = ""
    """The words for the agent."""


def mention_name(login: str, people: Collection[str]) -> str:
    """Return the name whose @mention counts like `/convoy`: the fleet's `login`, if that looks like a bot's.

    Return an empty text if the account may also be a person's. No forge marks a machine's ordinary account,
    so its name decides, as in `ci-bot`. `people` are the logins that have written a comment by hand.
    """
    if login in people or not _MACHINE_NAME.search(login):
        return ""
    return login.removesuffix("[bot]")


def parse_command(comment: ForgeComment, name: str, *, is_old: bool = False) -> ParsedCommand | None:
    """Return the command that a comment gives with `/convoy` or an @mention; None if it gives none.

    `/convoy stop` is the verb STOP, while `/convoy stop using floats` is a message for the agent.

    Args:
        comment: a comment that the fleet has not written.
        name: the account whose mention counts as the command; empty if there is none.
        is_old: version 0.6 may have passed the comment over, so only the spellings of that version count.
    """
    body = comment.body
    if is_old and _OLD_MERGE.fullmatch(body):
        return ParsedCommand(Verb.MERGE)
    words = _QUOTED.sub(lambda quoted: "…" * len(quoted[0]), body)  # keeps the positions
    start = r"(?<!\S)" if comment.has_approval else r"^[ \t]*"  # an approval usually begins with praise
    spelling = rf"{COMMAND}(?=\s+\S)" if is_old else f"(?i:{_COMMAND})"
    found = re.search(start + spelling, words, re.MULTILINE)
    if found is None and name:
        mention = rf"(?<![\w/])@{re.escape(name)}(?![\w/-]|\.\w)[,:]?(?:\s+{_COMMAND})?"
        found = re.search(mention, words, re.IGNORECASE)
        if found and _strip_courtesy(words[: found.start()].rpartition("\n")[2]):
            return ParsedCommand(Verb.TELL, body.strip())  # "Why did @bot stop?" has no verb
    if found is None:
        return None
    command = _interpret(body[: found.start()].strip(), body[found.end() :].strip())
    return None if is_old and command.verb in (Verb.MERGE, Verb.HELP) else command


def _interpret(before: str, after: str) -> ParsedCommand:
    """Interpret the texts on both sides of the command's word."""
    whole = f"{before}\n{after}".strip()
    if not re.search(r"\w", whole):
        return ParsedCommand(Verb.HELP)
    line, _, below = after.partition("\n")
    other_lines = f"{before}\n{below}".strip()
    clauses = filter(None, map(_strip_courtesy, _CLAUSE_END.split(line)))
    if re.fullmatch(_BARE_FORMS[Verb.STOP], next(clauses, "")):  # "please stop, we don't need this"
        return ParsedCommand(Verb.STOP)
    bare = _strip_courtesy(line)
    verb = next((verb for verb, form in _BARE_FORMS.items() if re.fullmatch(form, bare)), Verb.TELL)
    if verb is Verb.MERGE and ("?" in line or _strip_courtesy(own_words(other_lines))):
        return ParsedCommand(Verb.HELP)  # the other words may be a condition, and a merge is final
    if verb is Verb.RETRY:
        return ParsedCommand(verb, other_lines)
    if retry := _RETRY.match(after):
        return ParsedCommand(Verb.RETRY, f"{before}\n{after[retry.end() :]}".strip())
    return ParsedCommand(verb, whole if verb in (Verb.TELL, Verb.GO) else "")


def _strip_courtesy(text: str) -> str:
    """Return the words that matter, in lower case. A word in backticks names code, so those stay."""
    return " ".join(re.findall(r"[\w`]+", _COURTESY.sub(" ", text.lower())))


def is_courtesy(body: str, *, may_agree: bool) -> bool:
    """Return whether a comment only thanks or praises. Any unknown word makes it a request.

    Where a comment `may_agree` to a question or a proposal, "Perfect" and "OK, thanks" may mean yes.
    """
    kind = _THANKS if may_agree else rf"(?:ok(?:ay)?\W+)?(?:{_THANKS}|{_PRAISE}|{_ADJECTIVE})"
    words = re.sub(r"(?m)^ *>.*|@[\w-]+|:\)|[🏻-🏿\N{VARIATION SELECTOR-16}]", " ", body.lower())
    rest, count = re.subn(rf"(?<!\w)(?:{kind})(?: for (?:the (?:quick )?fix|fixing it))?(?!\w)", "", words)
    return count > 0 and not rest.strip(" \r\n.,!")


def own_words(body: str) -> str:
    """Return a text without its quotes, code and hidden parts."""
    return _QUOTED.sub("…", body)


def without_command(body: str) -> str:
    return re.sub(rf"(?i)\A\s*{_COMMAND}\s*(?=\S)", "", body)
