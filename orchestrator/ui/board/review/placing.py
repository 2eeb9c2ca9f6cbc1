"""Finds the line of a comment in a diff that may have changed since. Pure."""

from collections.abc import Sequence

from codeconvoy.orchestrator.ui.board.diffs import DiffRow
from codeconvoy.schemas.messages import ReviewComment

MAX_QUOTED_CHARS = 300


def quote_of(line: str) -> str:
    """Shorten a line of a diff. It keeps its sign."""
    return line[:1] + line[1:].strip()[:MAX_QUOTED_CHARS]


def is_quoted(row: DiffRow, comment: ReviewComment) -> bool:
    return quote_of(row.text)[1:] == comment.quote[1:]


def row_of(comment: ReviewComment, rows: Sequence[DiffRow]) -> DiffRow | None:
    """Return the nearest row with the quoted text, or else the one that now has the comment's number."""
    if comment.is_on_removed_line:
        distances = {row: abs(row.old - comment.line) for row in rows if row.old}
    else:
        distances = {row: abs(row.new - comment.line) for row in rows if row.new}
    same = [row for row in distances if is_quoted(row, comment)]
    if same or comment.is_on_removed_line:
        return min(same, key=distances.__getitem__, default=None)
    return next((row for row in rows if row.new == comment.line), None)
