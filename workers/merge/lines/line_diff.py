"""git's diff of two texts, as the numbers of the lines that differ."""

from typing import NamedTuple

import pygit2
from pygit2.enums import DiffOption

from codeconvoy.workers.merge.lines.kinds import Lines


class LineSpans(NamedTuple):
    """Lines of one text, and the lines that they have become in another. Both are numbered from 0."""

    old: range
    new: range


def hunks(
    before: bytes, after: bytes, nearby: int = 0, flags: DiffOption = DiffOption.NORMAL
) -> list[LineSpans]:
    """Return the hunks of git's diff of two texts. Hunks up to `nearby` lines apart are joined."""
    patch = pygit2.Patch.create_from(
        before, after, flag=DiffOption.FORCE_TEXT | flags, context_lines=0, interhunk_lines=nearby
    )
    return [
        LineSpans(_span(hunk.old_start, hunk.old_lines), _span(hunk.new_start, hunk.new_lines))
        for hunk in patch.hunks
    ]


def _span(start: int, count: int) -> range:
    # For a side without lines, git names the line before the hunk.
    first = start - 1 if count else start
    return range(first, first + count)


def diff_lines(old: Lines, new: Lines) -> list[LineSpans]:
    """Return the hunks of an edit. The patience diff keeps similar functions apart."""
    return hunks(b"".join(old), b"".join(new), flags=DiffOption.PATIENCE | DiffOption.INDENT_HEURISTIC)


def find_removed(old: Lines, new: Lines) -> set[int]:
    """Return the numbers of the old lines that `diff_lines` removes or replaces."""
    return {number for hunk in diff_lines(old, new) for number in hunk.old}
