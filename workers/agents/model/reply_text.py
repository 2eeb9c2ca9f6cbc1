"""Finds the answer in a model's reply: without its reasoning, quotes and drafts.

Reasoning is skipped, as are drafts and examples that are quoted in a code fence beside the answer. A file's
content may contain the same tags and fences. So the reply is read in one pass from the top, and the format's
own reader consumes each block or JSON object as a whole.
"""

import re
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from itertools import groupby, islice
from json import JSONDecoder

_WORD = (
    r"(?:[a-z]+:)?(?:think(?:ing)?|thoughts?|reason(?:ing)?|reflection|analysis|scratch_?pad|draft|"
    r"(?:inner_?)?monologue|antthinking|cot)"
)
_OPEN = re.compile(
    rf"\s*(?:<(?P<tag>{_WORD})(?:\s[^<>]*)?(?<!/)>"
    r"|\[(?P<bracket>think(?:ing)?)\](?!\()"
    rf"|◁(?P<triangle>{_WORD})▷"
    rf"|<\|(?:begin_of_|start_)?(?P<token>{_WORD})\|>"
    r"|(?:<\|start\|>assistant)?<\|channel\|?>(?P<channel>analysis|commentary|thought))",
    re.IGNORECASE,
)
_CLOSE = re.compile(
    rf"</(?P<tag>{_WORD})\s*>"
    r"|\[/(?P<bracket>think(?:ing)?)\]"
    rf"|◁/(?P<triangle>{_WORD})▷"
    rf"|<\|(?:/|end_of_|end_)(?P<token>{_WORD})\|>"
    r"|<\|channel\|>final(?:[^<\n]*)<\|message\|>(?P<channel>)|<channel\|>"
    r"|\[BEGIN FINAL RESPONSE\]|\bassistantfinal",  # the latter: what is left of tokens that were stripped
    re.IGNORECASE,
)
_BY_PROMPT = re.compile(r"(?:[a-z]+:)?(?:think|thought|reason)", re.IGNORECASE)
"""Matches the names of reasoning tags that a prompt may open, so that the reply has only the closing tag."""
_MAX_TAG_CHARS = 60
_MAX_PATH_CHARS = 500
MAX_ITEMS = 500
_FENCE = re.compile(r"\s{0,3}(`{3,}|~{3,})\s*([^`]*)\Z")
_PATH = re.compile(r"[\s*`#]*[^\s*`]*[./]\w[^\s*`]*[\s*`:]*")
_PARTLY_FENCED = "Some of the answer is in a code fence and some is not. Use no code fences."
_CODE = re.compile(r"`[^`]*`")
_OBJECT = re.compile(r"\{(?=\s*(?:\"|\Z))")
_JSON = JSONDecoder()
MAX_OBJECTS = 20
"""The number of JSON objects that may begin on one line."""
SUMMARY = re.compile(r"SUMMARY:\s*(.*)")


@dataclass(frozen=True, slots=True)
class FoundItem[T]:
    """An edit block or a JSON object that was parsed from a model's reply, with the lines that it spans."""

    item: T
    lines: int
    """The number of lines that the item spans."""
    before: str = ""
    """The text before the item on its first line."""
    rest: str = ""
    """The text after the item on its last line."""


@dataclass(frozen=True, slots=True)
class ReplyPart[T]:
    """A line of prose, or an item of the answer."""

    line: str = ""
    """The line of prose before an item, if there is one since the previous item."""
    item: T | None = None
    fence: int = 0
    """The number of the code fence that it is in; 0: none."""


@dataclass(frozen=True, slots=True)
class ReplyAnswer[T]:
    """The parts of a reply that count as its answer."""

    parts: tuple[ReplyPart[T], ...] = ()
    quoted: tuple[ReplyPart[T], ...] = ()
    """Items that are only quoted beside the answer."""
    flaw: str = ""
    """Why the reply can't be taken for an answer."""

    @property
    def items(self) -> tuple[T, ...]:
        return tuple(part.item for part in self.parts if part.item is not None)

    @property
    def summary(self) -> str:
        """The text of the first `SUMMARY:` line, or nothing."""
        matches = (SUMMARY.match(part.line) for part in self.parts if part.item is None)
        return next((match[1].strip() for match in matches if match), "")


type Reader[T] = Callable[[Sequence[str], int], FoundItem[T] | None]
"""Reads the item that begins on a line, if one does."""


def answer_of[T](reply: str, read: Reader[T]) -> ReplyAnswer[T]:
    """Return the parts of a reply that count as its answer."""
    lines = reply.replace("\r\n", "\n").split("\n")
    parts: list[ReplyPart[T]] = []
    names = set[str]()
    fence = 0
    fences = 0
    mark = ""
    label = ""
    items = 0
    i = 0
    while i < len(lines):
        line = lines[i]
        parsed = read(lines, i)
        before = parsed.before if parsed else line
        if opened := _reasoning(before):
            end = _end_of_reasoning(lines, i, opened)
            if end is None:
                return ReplyAnswer(flaw=_unended(opened[0].strip()))
            names.add(_name(opened))
            i = end[0]
            lines[i] = end[1]
        elif (rest := _after_reasoning(before, names)) is not None:
            # It began in the prompt, or in a way that nobody knows: all before it was reasoning.
            parts = []
            items = 0
            fence = 0
            label = ""
            lines[i] = rest + line[len(before) :]
        elif parsed:
            parts.append(ReplyPart(label, parsed.item, fence))
            label = ""
            items = items + 1
            if items > MAX_ITEMS:
                return ReplyAnswer(flaw=f"The reply has over {MAX_ITEMS} blocks.")
            i += parsed.lines
            if parsed.rest:
                i -= 1
                lines[i] = parsed.rest
        else:
            fenced = _FENCE.match(line)
            if fenced and not fence:
                fences += 1
                fence = fences
                mark = fenced[1]
            elif fenced and fenced[1].startswith(mark) and not fenced[2].strip():
                fence = 0
            elif line.strip() and not fenced:
                parts.append(ReplyPart(line, fence=fence))
                label = label if SUMMARY.match(line) else line
            i += 1
    return _without_quotes(parts, fence)


def _reasoning(line: str) -> re.Match[str] | None:
    """Find the tag that begins reasoning. It counts only at the start or the end of a line."""
    if opened := _OPEN.match(line):
        return opened
    if SUMMARY.match(line) or not line.rstrip().endswith((">", "]", "▷")):
        return None
    plain = _CODE.sub(lambda code: " " * len(code[0]), line).rstrip()
    starts = range(max(1, len(plain) - _MAX_TAG_CHARS), len(plain))
    openings = (_OPEN.match(plain, i) for i in starts if not plain[i - 1].isalnum())  # Promise<Draft> is none
    return next((opened for opened in openings if opened and opened.end() == len(plain)), None)


def _end_of_reasoning(lines: Sequence[str], start: int, opened: re.Match[str]) -> tuple[int, str] | None:
    """Return the line on which the reasoning ends, and the rest of that line; None if it never ends."""
    kind = opened.lastgroup or ""
    other = None
    for i in range(start, len(lines)):
        for closed in _CLOSE.finditer(lines[i], opened.end() if i == start else 0):
            end = i, lines[i][closed.end() :]
            if closed.lastgroup == kind and _name(closed) == _name(opened):
                return end
            other = other or end
    return other


def _after_reasoning(line: str, names: Collection[str]) -> str | None:
    """Return the rest of a line that ends reasoning whose start is not in the reply; else None.

    `names` are the tags that began earlier reasoning, which may have mentioned its own end.
    """
    if SUMMARY.match(line) or not _CLOSE.search(line):
        return None
    plain = _CODE.sub(lambda code: " " * len(code[0]), line)
    closed = [
        closing
        for closing in _CLOSE.finditer(plain)
        if not closing.lastgroup or _name(closing) in names or _BY_PROMPT.match(_name(closing) or "think")
    ]
    if not closed or any(_OPEN.match(plain, i) for i in range(closed[-1].start()) if plain[i] in "<[◁"):
        return None
    return line[closed[-1].end() :]


def _name(tag: re.Match[str]) -> str:
    """Return the name of a tag; empty for channels, of which only the last is the answer."""
    if tag.lastgroup in (None, "channel"):
        return ""
    return tag[tag.lastgroup].lower()


def _unended(tag: str) -> str:
    return f"The reply ends inside of its reasoning: {tag} is never closed, and nothing after it counts."


def _without_quotes[T](parts: Sequence[ReplyPart[T]], unclosed: int) -> ReplyAnswer[T]:
    """Return the answer without its quotations.

    If all items are in code fences, they are the answer. If some are not, those in a fence with prose around
    it are quotations, drafts or examples. Any other fenced item, or an unclosed fence, is ambiguous.
    """
    if not any(part.item is not None and not part.fence for part in parts):
        return ReplyAnswer(tuple(parts))
    groups = [(fence, list(group)) for fence, group in groupby(parts, lambda part: part.fence)]
    kept = list[ReplyPart[T]]()
    quoted = list[ReplyPart[T]]()
    for i, (fence, group) in enumerate(groups):
        if not fence:
            kept += group
        elif items := [part for part in group if part.item is not None]:
            beside = (
                *(groups[i - 1][1][-1:] if i else ()),
                *(groups[i + 1][1][:1] if i + 1 < len(groups) else ()),
            )
            if fence == unclosed or not any(part.item is None and _is_talk(part.line) for part in beside):
                return ReplyAnswer(flaw=_PARTLY_FENCED)
            quoted += items
    return ReplyAnswer(tuple(kept), tuple(quoted))


def _is_talk(line: str) -> bool:
    """Return whether a line is neither the summary nor a file's path."""
    return not SUMMARY.match(line) and (len(line) > _MAX_PATH_CHARS or not _PATH.fullmatch(line))


def json_object(lines: Sequence[str], i: int) -> FoundItem[str] | None:
    """Return the JSON object that begins on a line, if one does. For `answer_of`."""
    line = lines[i]
    for at in (match.start() for match in islice(_OBJECT.finditer(line), MAX_OBJECTS)):
        text = "\n".join((line[at:], *lines[i + 1 :]))
        try:
            _, end = _JSON.raw_decode(text)
        except ValueError, RecursionError:
            continue
        size = text.count("\n", 0, end) + 1
        return FoundItem(text[:end], size, line[:at], text[end:].partition("\n")[0])
    return None
