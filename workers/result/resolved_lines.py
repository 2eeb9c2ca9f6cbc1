"""Divides a file that a person has resolved among the changes that had edited it, so each can be undone."""

from collections.abc import Collection, Iterable, Mapping
from io import BytesIO
from typing import NamedTuple

from codeconvoy.workers.merge.lines.line_diff import LineSpans, hunks
from codeconvoy.workers.merge.lines.text_merge import merge_text
from codeconvoy.workers.merge.sides import Sides


class TextEdit(NamedTuple):
    """The content of a file before and after an edit."""

    before: bytes
    after: bytes


def is_plain_merge(resolved: TextEdit, edits: Iterable[TextEdit]) -> bool:
    """Return whether merging the goals' `edits` one by one gives the file that a person has `resolved`.

    `resolved.before` is the file on the user's branch, and `resolved.after` is the person's version.
    """
    text = resolved.before
    for edit in edits:
        if (merged := merge_text(Sides(edit.before, text, edit.after))) is None:
            return False
        text = merged
    return text == resolved.after


def share_of(numbers: Collection[int], resolved: TextEdit, edits: Mapping[int, TextEdit]) -> bytes:
    """Return the user's file with only those lines of a person's resolution that the changes `numbers` own.

    `resolved` leads from the user's version to the person's, and `edits` has each change's original edit. A
    resolved hunk belongs to the first of `edits` that has touched its lines, or else to the first of all.
    """
    lines, resolved_lines = (BytesIO(text).readlines() for text in resolved)
    for (old, new), owners in reversed(_hunks_with_owners(resolved, edits)):
        if owners[0] in numbers:
            lines[old.start : old.stop] = resolved_lines[new.start : new.stop]
    return b"".join(lines)


def is_separable(numbers: Collection[int], resolved: TextEdit, edits: Mapping[int, TextEdit]) -> bool:
    """Return whether the changes `numbers` can be undone by themselves in a file that a person has resolved.

    They can if git would have merged the file in the same way, or if they share no resolved hunk with the
    other `edits`.
    """
    if is_plain_merge(resolved, edits.values()):
        return True
    shares = ({owner in numbers for owner in owners} for _, owners in _hunks_with_owners(resolved, edits))
    return {True, False} not in shares


def _hunks_with_owners(
    resolved: TextEdit, edits: Mapping[int, TextEdit]
) -> list[tuple[LineSpans, list[int]]]:
    """Return each resolved hunk with the changes that have touched it, or with all if none has."""
    touched = {}
    for number, edit in edits.items():
        forced = merge_text(Sides(edit.before, resolved.before, edit.after), "theirs")
        touched[number] = hunks(resolved.before, resolved.after if forced is None else forced)
    return [
        (hunk, [number for number in edits if _touches(hunk.old, touched[number])] or list(edits))
        for hunk in hunks(*resolved)
    ]


def _touches(lines: range, edits: Iterable[LineSpans]) -> bool:
    return any(lines.start <= edit.old.stop and edit.old.start <= lines.stop for edit in edits)
