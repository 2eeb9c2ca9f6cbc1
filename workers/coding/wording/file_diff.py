"""Cuts the diff of somebody else's change down to an excerpt, for a message to an agent.

The agent finds the whole diff in a file.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import NamedTuple

import pygit2

from codeconvoy.workers.merge.lines.regions import is_binary_to_git

MAX_HUNK_LINES = 12
"""A longer hunk is cut, so that a new function does not crowd out the changed lines below it."""
MAX_EXCERPT_CHARS = 1_500
"""The room for the lines of one file."""
_MAX_DIFFED_BYTES = 1_000_000
_GAP = "…"


class QuotedDiff(NamedTuple):
    """What one change has done to one file."""

    path: str
    whole: str = ""
    """All hunks; empty for a binary or very large file."""
    excerpt: str = ""
    """The lines that matter. An ellipsis marks where some are left out."""
    note: str = ""


def diff_file(path: str, old: bytes, new: bytes, edited: bytes | None = None) -> QuotedDiff:
    """Return the diff from `old` to `new`, both whole and as an excerpt that fits into a message.

    If `edited`, the agent's version of the file, undoes some hunks, the excerpt has only those.
    """
    if any(is_binary_to_git(text) or len(text) > _MAX_DIFFED_BYTES for text in (old, new)):
        return QuotedDiff(path)
    patch = pygit2.Patch.create_from(old, new, context_lines=1)  # its hunks point into its memory
    hunks = [
        [
            hunk.header.rstrip(),
            *(_format(line) for line in hunk.lines if line.origin in " +-"),
        ]
        for hunk in patch.hunks
    ]
    surplus = Counter[str]()
    if edited is not None:
        surplus.update(map(_decode, edited.split(b"\n")))
        surplus.subtract(map(_decode, new.split(b"\n")))
    undone = [hunk for hunk in hunks if _find_undone(hunk, surplus)]
    shown = []
    room = MAX_EXCERPT_CHARS
    for hunk in undone or hunks:
        text = _cut(hunk, _find_undone(hunk, surplus))
        if len(text) <= room:
            shown.append(text)
            room -= len(text)
    if shown and len(shown) < len(hunks):
        shown.append(f"{_GAP} ({len(hunks) - len(shown)} of {len(hunks)} hunks not shown)")
    return QuotedDiff(path, "\n".join(line for hunk in hunks for line in hunk), "\n".join(shown))


def _format(line: pygit2.DiffLine) -> str:
    text = line.origin + _decode(line.raw_content)
    return "" if text.isspace() else text


def _decode(line: bytes) -> str:
    return line.decode(errors="replace").rstrip("\r\n")


def _find_undone(hunk: Sequence[str], surplus: Mapping[str, int]) -> int:
    """Return the index of the first added line that the agent lacks, or removed one that it has; else 0."""
    for index, line in enumerate(hunk):
        text = line[1:]
        if text.strip() and {"+": surplus[text] < 0, "-": surplus[text] > 0}.get(line[0]):
            return index
    return 0


def _cut(hunk: Sequence[str], index: int) -> str:
    """Return a hunk's header, and its lines from just above `index`."""
    start = max(1, min(index - 1, len(hunk) - MAX_HUNK_LINES))
    end = start + MAX_HUNK_LINES
    above = [_GAP] if start > 1 else []
    below = [_GAP] if end < len(hunk) else []
    return "\n".join((hunk[0], *above, *hunk[start:end], *below))
