"""Finds the line of a comment in a diff that may have changed since. Pure."""

from collections.abc import Sequence
from difflib import get_close_matches
from itertools import pairwise

from codeconvoy.orchestrator.ui.board.diffs import DiffRow
from codeconvoy.schemas.parts.messages import ReviewComment
from codeconvoy.workers.merge.lines.line_diff import hunks

MAX_QUOTED_CHARS = 300


def quote_of(line: str) -> str:
    """Return a diff line as a comment quotes it: its sign (`+`, `-` or space) and its stripped text.

    The text is cut to `MAX_QUOTED_CHARS`.
    """
    return line[:1] + line[1:].strip()[:MAX_QUOTED_CHARS]


def is_quoted(line: str, comment: ReviewComment) -> bool:
    """Return whether a diff line has the text that a comment quotes, ignoring the leading `+` or `-`."""
    return quote_of(line)[1:] == comment.quote[1:]


def follow_line(comment: ReviewComment, contents: Sequence[bytes]) -> int | None:
    """Return the number that a commented line has in the last version of its file; None if it is gone.

    `contents` are the file's versions, oldest first. The line is traced through the later edits, from the
    latest version that has the quoted text at the comment's line number.
    """
    versions = [content.decode(errors="replace").split("\n") for content in contents]
    index = comment.line - 1
    at_number = (f" {lines[index]}" if 0 <= index < len(lines) else "" for lines in versions)
    if not (seen := [at for at, line in enumerate(at_number) if line and is_quoted(line, comment)]):
        return None
    for old, new in pairwise(range(seen[-1], len(versions))):
        earlier = [hunk for hunk in hunks(contents[old], contents[new]) if hunk[0].start <= index]
        removed, added = earlier[-1] if earlier else (range(0), range(0))
        if index not in removed:
            index += added.stop - removed.stop
        elif added:
            texts = versions[new][added.start : added.stop]
            index = added.start + texts.index(get_close_matches(versions[old][index], texts, 1, 0)[0])
        else:
            return None
    return index + 1


def row_of(comment: ReviewComment, rows: Sequence[DiffRow], line: int | None) -> DiffRow | None:
    """Return the row of a diff below which a comment is shown; None if there is none.

    `line` is the commented line's present number, from `follow_line`. Without it, or for a comment on a
    removed line, the nearest row with the quoted text is chosen.
    """
    if line and not comment.is_on_removed_line:
        return next((row for row in rows if row.new == line), None)
    numbers = {row: row.old if comment.is_on_removed_line else row.new for row in rows}
    same = {row: at for row, at in numbers.items() if at and is_quoted(row.text, comment)}
    return min(same, key=lambda row: abs(same[row] - comment.line), default=None)
