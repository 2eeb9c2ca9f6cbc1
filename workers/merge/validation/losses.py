"""Finds the edits of one side that an agent has dropped when it resolved a conflict.

An agent may answer with only its own text or with half of the file, or may put the rest into a comment.
"""

import re
from collections import Counter
from collections.abc import Sequence

lazy from pygments.lexers import get_lexer_for_filename
lazy from pygments.token import Comment, String
lazy from pygments.util import ClassNotFound

from codeconvoy.workers.merge.languages.documents import is_markdown
from codeconvoy.workers.merge.lines.line_diff import hunks
from codeconvoy.workers.merge.lines.regions import BINARY_PROBE, is_binary_to_git
from codeconvoy.workers.merge.validation.duplicate_names import names_in
from codeconvoy.workers.source_code.charset import as_utf_8, is_binary

MAX_LEXED_BYTES = 256 * 1024
"""Larger files are not lexed for comments. This size takes half a second."""
MAX_SHOWN = 200
"""The most characters of a line that a message quotes."""
_WORD = re.compile(r"\w+")
_HTML_COMMENT = re.compile(r"<!--.*?(?:-->|\Z)", re.DOTALL)

type Words = tuple[str, ...]
"""The words of a line. Indentation and punctuation may change when texts are joined."""


def find_loss(
    path: str,
    base: bytes | None,
    side: bytes | None,
    other: bytes | None,
    result: bytes,
    *,
    is_own: bool = False,
) -> str:
    """Describe in one line a change of a side that the result lacks. Return "" if nothing is lost.

    Args:
        path: its suffix selects the syntax of comments.
        base: what both sides started from.
        side: what one side made of it.
        other: what the other side made of it. If both added the same name, one of them may win.
        result: the reconciled file.
        is_own: the agent that reconciles has made this side, and may do it differently, but not leave it out.
    """
    if side is None or side in (base, other, result):
        return ""
    if is_binary(side, BINARY_PROBE):
        return "its binary content"
    before, now, after = (_Lines(path, content or b"") for content in (base, side, result))
    beside = before if other is None else _Lines(path, other)
    may_pick = is_own or bool(
        (names_in(path, side) & names_in(path, other or b"")) - names_in(path, base or b"")
    )
    nothing_held = True
    first = ""
    for hunk in hunks(before.content, now.content):
        added = [number for number in hunk.new if before.lacks(now, number)]
        lost = [number for number in added if not after.holds(now, number, before, beside)]
        removed = [number for number in hunk.old if now.lacks(before, number)]
        all_lost = len(lost) == len(added)
        nothing_held = nothing_held and all_lost
        line = _shown(now.rows[lost[0]]) if lost else ""
        first = first or line
        if removed:  # a line that was changed may be changed again, but not back to what it was
            if all_lost and not any(after.lacks(before, number) for number in removed):
                return line or f"the removal of {_shown(before.rows[removed[0]])}"
        elif lost and (all_lost or not may_pick):
            return line
    if is_own and nothing_held and result == other:
        return first
    return ""


def _shown(row: str) -> str:
    return row.strip()[:MAX_SHOWN]


class _Lines:
    """The lines of a file, and the words of each."""

    def __init__(self, path: str, content: bytes) -> None:
        self.content = as_utf_8(content)
        text = self.content.decode("utf-8", "replace")
        self.rows = text.split("\n")
        self.told = [_words(row) for row in self.rows]
        self.code = [_words(row) for row in without_comments(path, text).split("\n")]
        self.count = Counter(self.told)
        self.code_count = Counter(self.code)

    def lacks(self, other: _Lines, number: int) -> bool:
        """Return whether a line of another version has words, and occurs less often in this one."""
        words = other.told[number]
        return bool(words) and self.count[words] < other.count[words]

    def holds(self, side: _Lines, number: int, before: _Lines, other: _Lines) -> bool:
        """Return whether a line that a side has added is here: as it is, or changed a little.

        Lines that were there before, or that the other side has added, are no proof of it.
        """
        is_code = bool(side.code[number])
        words = side.code[number] if is_code else side.told[number]
        here, was, beside = (
            version.code_count if is_code else version.count for version in (self, before, other)
        )
        if here[words] > min(was[words], beside[words]):
            return True
        return any(is_like(words, row) for row in here if here[row] > max(was[row], beside[row]))


def is_like(words: Words, row: Words) -> bool:
    """Return whether a line has the words of another one, except for one word or a quarter of them."""
    common = (Counter(words) & Counter(row)).total()
    return common > 0 and common >= len(words) - max(1, len(words) // 4)


def _words(row: str) -> Words:
    return tuple(_WORD.findall(row))


def without_comments(path: str, text: str) -> str:
    """Return the text without its comments, keeping the line numbers."""
    if is_markdown(path):
        return _HTML_COMMENT.sub(lambda match: "\n" * match[0].count("\n"), text)
    if len(text) > MAX_LEXED_BYTES:
        return text
    try:
        lexer = get_lexer_for_filename(path, stripnl=False, ensurenl=False)
    except ClassNotFound:
        return text
    code_parts = (
        "\n" * value.count("\n") if kind in Comment or kind in String.Doc else value
        for kind, value in lexer.get_tokens(text)
    )
    return "".join(code_parts)


def is_repeated(first: tuple[bytes | None, bytes | None], again: tuple[bytes | None, bytes | None]) -> bool:
    """Return whether an edit only inserts what an earlier one has inserted. Each is given as before and
    after."""
    before, _ = _insertions(*first)
    texts, is_all = _insertions(*again)
    return is_all and bool(texts) and set(texts) <= set(before)


def _insertions(base: bytes | None, side: bytes | None) -> tuple[Sequence[bytes], bool]:
    """Return the texts that an edit inserts, and whether that is all that it does."""
    if side is None or is_binary_to_git(side):
        return (), False
    rows = side.splitlines(keepends=True)
    edits = hunks(base or b"", side)
    added = [hunk.new for hunk in edits if not hunk.old]
    return [b"".join(rows[new[0] : new[-1] + 1]) for new in added], len(added) == len(edits)
