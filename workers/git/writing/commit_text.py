"""Turns a goal, or what an agent has written, into the title and the body of a commit."""

import re
import textwrap
from collections.abc import Iterable
from itertools import accumulate

from codeconvoy.schemas.parts.messages import UserMessage
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.text.titles import plain_line, prose_lines, title_of

MAX_TITLE_CHARS = 72
MAX_EXCERPT_CHARS = 500
"""The most characters of a summary that a commit's body quotes."""
MAX_PURPOSE_CHARS = 160
_OPENING_SENTENCES = 4
"""A later request is a detail, which makes no sense alone."""
_MIN_CLAUSE_CHARS = 20
_MAX_WRAPPED_CHARS = 90
_ITEM = re.compile(r" *(?:[-*+]|\d+[.)]) +")
_SENTENCE_END = re.compile(r"(?:(?<=\w\w\w[.?!])|(?<=[\d)'\"][.?!]))\s+(?=[A-Z])")
_REQUEST = re.compile(r"(?i)(?:please )?(?:add(?! tests)|let|make|move|remove|rename|replace) .*[^:]")
_CLAUSE_ENDS = (
    re.compile(r"[;:] | \(| [-–—] |,? (?:so|which|because|but|while|instead|such as) "),
    re.compile(r",? (?:and|that|when|if|with|by) |, "),
)
"""Where a long sentence can be cut, the better places first."""


def subject_from(text: str) -> str:
    """Return the title of a text, shortened to the first sentence or clause that fits a commit's subject."""
    return _shortened(_SENTENCE_END.split(title_of(text), maxsplit=1)[0])


def purpose_of(text: str) -> str:
    """Return one sentence of a goal or a commit message that adds to its title; empty if there is none.

    The first sentence often only describes a problem. So an early one that begins with a verb such as "Add"
    or "Remove" is preferred.
    """
    title, _, body = text.strip().partition("\n")
    lines = [line for line in body.split("\n") if not is_trailer(line)]
    unwrapped = re.sub(r"(?<=[\w,])\n(?=[A-Za-z])", " ", "\n".join(lines))
    paragraphs = (line for _, line in prose_lines(f"{title}\n{unwrapped}"))
    sentences = (sentence for paragraph in paragraphs for sentence in _SENTENCE_END.split(paragraph))
    subject = subject_from(text)
    others = [sentence for sentence in sentences if _unpunctuated(sentence) != subject]
    chosen = next(filter(_REQUEST.fullmatch, others[:_OPENING_SENTENCES]), "".join(others[:1]))
    return textwrap.shorten(chosen, MAX_PURPOSE_CHARS, placeholder=" …")


def default_message(task: Task, requests: Iterable[UserMessage] = ()) -> str:
    """Return a commit's title if the agent wrote no message: from the task, a request, or the goal.

    The task's `commit_title` comes first, then the first of the user's `requests` that is neither a rule nor
    a question. There is no body, since the rest of a goal or a request consists of instructions for the
    agent.
    """
    texts = (request.title_text for request in requests if not (request.is_rule or request.question))
    return task.commit_title or subject_from(next(texts, task.goal))


def message_from(text: str) -> str:
    """Return a message for a text of any length and form. Its body is the sentences that follow the title."""
    paragraphs = [mark + line for mark, line in prose_lines(text)]
    sentence, *rest = _SENTENCE_END.split(title_of(text), maxsplit=1)
    subject = subject_from(text)
    if subject != _unpunctuated(sentence):
        rest = paragraphs[:1]
    return f"{subject}\n\n{_excerpt([*rest, *paragraphs[1:]])}".strip()


def tidy(message: str) -> str:
    """Return a commit message with a short title without Markdown, and with long lines wrapped.

    If the title has to be shortened, its whole text becomes the first paragraph of the body.
    """
    first, _, body = message.strip().partition("\n")
    line = plain_line(re.sub("^#{1,6} ", "", first))
    title = _shortened(line)
    overlong = _wrapped(line) if title != _unpunctuated(line) else ""
    lines = (_wrapped(line) if _is_unwrapped(line) else line for line in body.split("\n"))
    return "\n\n".join(filter(None, (title, overlong, "\n".join(lines).strip("\r\n"))))


def _is_unwrapped(line: str) -> bool:
    """Return whether a line is a whole paragraph. To break a slightly long one would leave a stray word."""
    return len(line) > _MAX_WRAPPED_CHARS and line[0].isalpha() and not is_trailer(line)


def is_trailer(line: str) -> bool:
    return re.match(r"[A-Za-z]+(?:-[A-Za-z]+)+: \S|(?:Closes|Fixes|Refs):? #?\w*-?\d+$", line) is not None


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
