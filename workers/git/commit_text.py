"""Turns a goal, or what an agent has written, into the title and the body of a commit."""

import re
import textwrap
from collections.abc import Iterable, Iterator
from itertools import accumulate

from codeconvoy.schemas.messages import UserMessage
from codeconvoy.schemas.tasks import Task

MAX_TITLE_CHARS = 72
MAX_EXCERPT_CHARS = 500
"""The most characters of a summary that a commit's body quotes."""
MAX_PURPOSE_CHARS = 160
_OPENING_SENTENCES = 4
"""A later request is a detail, which makes no sense alone."""
_MIN_CLAUSE_CHARS = 20
_MAX_WRAPPED_CHARS = 90
_CODE_BLOCK = re.compile(r"^ *(```|~~~).*?(?:^ *\1 *$|\Z)", re.DOTALL | re.MULTILINE)
_HEADING = re.compile(r"#{1,6} +")
_ITEM = re.compile(r" *(?:[-*+]|\d+[.)]) +(?:\[[ xX]\] +)?")
_RULE = re.compile(r" *([-=*_])\1{2,} *")
_LABEL = re.compile(r"(?i)(?:goal|task|title|summary|description)(?::\s*|$)")
_COMMAND = re.compile(r"/(?:[\w-]+:)*([\w-]+)(?:\s+|$)")
_INLINE = re.compile(
    r"`+(?P<code>[^`]+)`+"
    r"|!?\[(?P<link>[^\[\]]+)\]\((?:https?:|[./#])[^()\s]*\)"
    r"|(?<![\w*/(.])(?P<stars>\*{1,3})(?P<emphasis>[\w`][^*]*?)(?<![\s/])(?P=stars)(?![\w*/])"
)
"""Matches Markdown's inline code, links and emphasis. Underscores don't count, because of `__init__`."""
_SENTENCE_END = re.compile(r"(?:(?<=\w\w\w[.?!])|(?<=[\d)'\"][.?!]))\s+(?=[A-Z])")
_REQUEST = re.compile(r"(?i)(?:please )?(?:add(?! tests)|let|make|move|remove|rename|replace) .*[^:]")
_CLAUSE_ENDS = (
    re.compile(r"[;:] | \(| [-–—] |,? (?:so|which|because|but|while|instead|such as) "),
    re.compile(r",? (?:and|that|when|if|with|by) |, "),
)
"""Where a long sentence can be cut, the better places first."""


def title_of(text: str) -> str:
    """Return the beginning of a text as a title: one plain sentence or clause of a usual length."""
    return message_from(text).partition("\n")[0]


def purpose_of(text: str) -> str:
    """Return one sentence of a goal or a commit message that adds to its title; empty if there is none.

    The first one often only describes a problem. So the first request is preferred, if it is in English.
    """
    title, _, body = text.strip().partition("\n")
    lines = [line for line in body.split("\n") if not is_trailer(line)]
    unwrapped = re.sub(r"(?<=[\w,])\n(?=[A-Za-z])", " ", "\n".join(lines))
    paragraphs = _paragraphs(f"{title}\n{unwrapped}")
    sentences = (sentence for paragraph in paragraphs for sentence in _SENTENCE_END.split(paragraph))
    others = [sentence for sentence in sentences if _unpunctuated(sentence) != title_of(text)]
    chosen = next(filter(_REQUEST.fullmatch, others[:_OPENING_SENTENCES]), "".join(others[:1]))
    return textwrap.shorten(chosen.lstrip("-*+ "), MAX_PURPOSE_CHARS, placeholder=" …")


def default_message(task: Task, requests: Iterable[UserMessage] = ()) -> str:
    """Return the message of a commit that no agent describes. `requests` have asked for its change.

    It is only a title: the rest of a goal or a request, like any rule, instructs the agent.
    """
    texts = (request.title_text for request in requests if not (request.is_rule or request.question))
    return task.commit_title or title_of(next(texts, task.goal))


def message_from(text: str) -> str:
    """Return a message for a text of any length and form. Its body is the sentences that follow the title."""
    paragraphs = list(_paragraphs(text))
    if not paragraphs:
        return _shortened(" ".join(text.replace("`", " ").split()))
    sentence, *rest = _SENTENCE_END.split(paragraphs[0], maxsplit=1)
    whole = _ITEM.sub("", sentence, count=1) if _ITEM.match(sentence) else sentence
    title = _shortened(whole)
    if title != _unpunctuated(whole):
        rest = [paragraphs[0]]
    return f"{title}\n\n{_excerpt([*rest, *paragraphs[1:]])}".strip()


def tidy(message: str) -> str:
    """Give a message that was written for a commit a plain title. Nothing of it is lost."""
    first, _, body = message.strip().partition("\n")
    line = _plain(first)
    title = _shortened(line)
    overlong = _wrapped(line) if title != _unpunctuated(line) else ""
    lines = (_wrapped(line) if _is_unwrapped(line) else line for line in body.split("\n"))
    return "\n\n".join(filter(None, (title, overlong, "\n".join(lines).strip("\r\n"))))


def _is_unwrapped(line: str) -> bool:
    """Return whether a line is a whole paragraph. To break a slightly long one would leave a stray word."""
    return len(line) > _MAX_WRAPPED_CHARS and line[0].isalpha() and not is_trailer(line)


def is_trailer(line: str) -> bool:
    return re.match(r"[A-Za-z]+(?:-[A-Za-z]+)+: \S|(?:Closes|Fixes|Refs):? #?\w*-?\d+$", line) is not None


def _paragraphs(text: str) -> Iterator[str]:
    """Yield the prose of a text without Markdown, each paragraph or item of a list as one line."""
    text = _CODE_BLOCK.sub("", text).strip()
    if command := _COMMAND.match(text):
        arguments = text[command.end() :]
        name = re.sub("[-_]", " ", command[1]).capitalize()
        is_sentence = len(arguments.partition("\n")[0].split()) > 2
        text = arguments if is_sentence else f"{name} {arguments}"
    joined: list[str] = []
    is_open = False
    for line in text.splitlines():
        line = "" if _RULE.fullmatch(line) else line.strip().removeprefix("> ")
        if is_open and (line[:1].islower() or line[:1] == "`"):  # the sentence was wrapped
            joined[-1] += f" {line}"
        elif line and not (joined and _HEADING.match(line) and not _LABEL.fullmatch(_plain(joined[-1]))):
            joined.append(line)
        is_open = bool(line) and not _HEADING.match(line)
    for line in map(_plain, joined):
        if line := line[label.end() :] if (label := _LABEL.match(line)) else line:
            yield line


def _plain(line: str) -> str:
    def content(match: re.Match[str]) -> str:
        return match["code"] or _INLINE.sub(content, match["link"] or match["emphasis"])

    line = " ".join(line.split())
    without_heading = line[heading.end() :] if (heading := _HEADING.match(line)) else line
    return _INLINE.sub(content, without_heading)


def _unpunctuated(sentence: str) -> str:
    return re.sub(r"(?<=[^.\s])[.:]$", "", sentence)


def _shortened(sentence: str) -> str:
    """Cut a long sentence after a clause, or else after a word."""
    sentence = _unpunctuated(sentence)
    if len(sentence) <= MAX_TITLE_CHARS:
        return sentence
    for ends in _CLAUSE_ENDS:
        clauses = [sentence[: end.start()] for end in ends.finditer(sentence, 0, 2 * MAX_TITLE_CHARS)]
        for clause in clauses:
            if _MIN_CLAUSE_CHARS <= len(clause) <= MAX_TITLE_CHARS and clause.count("(") == clause.count(")"):
                return clause
    return f"{textwrap.wrap(sentence, MAX_TITLE_CHARS - 1)[0]}…"


def _excerpt(paragraphs: list[str]) -> str:
    """Return the first whole sentences, without one that only announces what is left out."""
    kept = ""
    room = MAX_EXCERPT_CHARS
    for paragraph in paragraphs:
        sentences = _SENTENCE_END.split(paragraph)
        fitting = sum(1 for length in accumulate(map(len, sentences)) if length <= room)
        text = " ".join(sentences[:fitting])
        is_in_list = _ITEM.match(paragraph) and _ITEM.match(kept.rpartition("\n")[2])
        kept += ("\n" if is_in_list else "\n\n") + (text if _ITEM.match(text) else _wrapped(text))
        room -= len(text)
        if fitting < len(sentences):
            break
    kept = kept.strip()
    if kept.endswith(":"):
        return kept.rpartition("\n\n")[0]
    return kept


def _wrapped(line: str) -> str:
    return textwrap.fill(line, MAX_TITLE_CHARS, break_long_words=False, break_on_hyphens=False)
