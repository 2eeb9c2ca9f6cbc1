"""Marks the syntax of code, and the words in which two lines differ."""

import re
from collections.abc import Iterator, Sequence
from difflib import SequenceMatcher
from functools import lru_cache
from itertools import accumulate, groupby
from operator import itemgetter
from pathlib import PurePosixPath
from typing import Any

from markupsafe import Markup, escape
from pygments.lexers import find_lexer_class_by_name, find_lexer_class_for_filename
from pygments.token import Token
from pygments.util import ClassNotFound

MAX_LEXED_CHARS = 400
"""The longest line that is highlighted. Some lexers take quadratic time."""
MAX_COMPARED_WORDS = 120
_SIMILAR = 0.5
"""The share of their characters that two lines must have in common to count as versions of one line."""
_LOOKAHEAD = 4
_WORD = re.compile(r"\w+|\s+|.")
_CLASSES = (
    (Token.Comment.Preproc, "keyword"),
    (Token.Comment, "comment"),
    (Token.Keyword, "keyword"),
    (Token.Operator.Word, "keyword"),
    (Token.String, "string"),
    (Token.Number, "literal"),
    (Token.Name.Builtin, "literal"),
    (Token.Name.Attribute, "literal"),
    (Token.Name.Function, "name"),
    (Token.Name.Class, "name"),
    (Token.Name.Decorator, "name"),
    (Token.Name.Tag, "name"),
    (Token.Generic.Heading, "name"),
    (Token.Generic.Subheading, "name"),
)

type Tokens = Sequence[tuple[str, str]]
"""The parts of a line, each with its kind; empty for plain text."""
type Ranges = Sequence[range]
"""Positions in a line."""


@lru_cache(1_024)
def language_of(path: str) -> str:
    lexer = find_lexer_class_for_filename(PurePosixPath(path).name)
    return lexer.aliases[0] if lexer is not None and lexer.aliases else ""


def lex(lines: Sequence[str], language: str) -> list[Tokens]:
    """Return the syntax tokens of each of some consecutive lines of code, using Pygments.

    The texts of a line's tokens always add up to that line. A line that is too long becomes one plain token.
    """
    source = "".join(f"{line if len(line) <= MAX_LEXED_CHARS else ''}\n" for line in lines)
    lexed: list[list[tuple[str, str]]] = [[] for _ in lines]
    number = 0
    if (lexer := _lexer(language)) is not None:
        for _, kind, text in lexer.get_tokens_unprocessed(source):
            for index, part in enumerate(text.split("\n")):
                if index:
                    number += 1
                if part and number < len(lines):
                    lexed[number].append((_class_of(kind), part))
    return [
        tokens if "".join(text for _, text in tokens) == line else [("", line)]
        for tokens, line in zip(lexed, lines, strict=True)
    ]


def changed_words(removed: Sequence[str], added: Sequence[str]) -> tuple[list[Ranges], list[Ranges]]:
    """Pair the removed and added lines of a hunk by similarity, and find the words that differ.

    Return the changed ranges of each removed line, and those of each added line. A line without a similar
    counterpart has none.
    """
    old: list[Ranges] = [()] * len(removed)
    new: list[Ranges] = [()] * len(added)
    first = 0
    for index, line in enumerate(removed):
        candidates = range(first, min(len(added), first + _LOOKAHEAD))
        compared = ((*_compare(line, added[other]), other) for other in candidates)
        best = max(compared, key=itemgetter(0), default=None)
        if best is not None and best[0] >= _SIMILAR:
            old[index] = best[1]
            new[best[3]] = best[2]
            first = best[3] + 1
    return old, new


def as_html(tokens: Tokens, changed: Ranges = ()) -> Markup:
    """Return a line as HTML, with its changed parts in `<mark>`."""
    html = []
    for is_changed, parts in groupby(_split(tokens, changed), key=itemgetter(0)):
        inner = ""
        for kind, same in groupby(parts, key=itemgetter(1)):
            text = escape("".join(part[2] for part in same))
            inner += f'<span class="t-{kind}">{text}</span>' if kind else str(text)
        html.append(f"<mark>{inner}</mark>" if is_changed else inner)
    return Markup("".join(html))


def _split(tokens: Tokens, changed: Ranges) -> Iterator[tuple[bool, str, str]]:
    """Cut tokens at the ends of the changed parts."""
    cuts = sorted({end for part in changed for end in (part.start, part.stop)})
    start = 0
    for kind, text in tokens:
        begin = start
        stop = start + len(text)
        for end in (*(cut for cut in cuts if start < cut < stop), stop):
            yield any(begin in part for part in changed), kind, text[begin - start : end - start]
            begin = end
        start = stop


def _compare(old: str, new: str) -> tuple[float, Ranges, Ranges]:
    """Return how similar two lines are, and the parts of each that the other lacks."""
    words = _WORD.findall(old), _WORD.findall(new)
    if max(map(len, words)) > MAX_COMPARED_WORDS:
        return 0.0, (), ()
    at_old, at_new = ([0, *accumulate(map(len, side))] for side in words)
    removed = []
    added = []
    same = 0
    for tag, a, b, c, d in SequenceMatcher(None, *words, autojunk=False).get_opcodes():
        text = old[at_old[a] : at_old[b]]
        # A single space between two changed words would tear their mark apart.
        if tag == "equal" and not (text == " " and a and c and b < len(words[0]) and d < len(words[1])):
            same += len(text.strip())
        else:
            removed.append(range(at_old[a], at_old[b]))
            added.append(range(at_new[c], at_new[d]))
    return same / max(1, min(len(old.strip()), len(new.strip()))), removed, added


@lru_cache(64)
def _lexer(language: str) -> Any:
    try:
        return find_lexer_class_by_name(language)()
    except ClassNotFound:
        return None


@lru_cache(512)
def _class_of(kind: Any) -> str:
    return next((name for parent, name in _CLASSES if kind in parent), "")
