"""Divides a file that a person has resolved among the changes that had edited it, so each can be undone."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from io import BytesIO
from typing import NamedTuple

import pygit2
from pygit2.enums import DiffOption

from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.text_merge import merge_text


class TextEdit(NamedTuple):
    """Two versions of a file."""

    before: bytes
    after: bytes


class _Hunk(NamedTuple):
    start: int
    end: int
    lines: Sequence[bytes]

    def touches(self, others: Iterable["_Hunk"]) -> bool:
        return any(self.start <= other.end and other.start <= self.end for other in others)


def is_plain_merge(resolved: TextEdit, edits: Iterable[TextEdit]) -> bool:
    """Return whether git comes to the same file without a person."""
    text = resolved.before
    for edit in edits:
        if (merged := merge_text(Sides(edit.before, text, edit.after))) is None:
            return False
        text = merged
    return text == resolved.after


def share_of(numbers: Collection[int], resolved: TextEdit, edits: Mapping[int, TextEdit]) -> bytes:
    """Return the user's version of a file with those resolved lines that belong to some changes.

    Lines belong to the first of `edits` that has touched them, or else to the first of all.
    """
    touched = {}
    for number, edit in edits.items():
        forced = merge_text(Sides(edit.before, resolved.before, edit.after), "theirs")
        touched[number] = _hunks(resolved.before, resolved.after if forced is None else forced)
    lines = BytesIO(resolved.before).readlines()
    for hunk in reversed(_hunks(*resolved)):
        owners = [number for number in edits if hunk.touches(touched[number])] or list(edits)
        if owners[0] in numbers:
            lines[hunk.start : hunk.end] = hunk.lines
    return b"".join(lines)


def _hunks(before: bytes, after: bytes) -> list[_Hunk]:
    lines = BytesIO(after).readlines()
    hunks = []
    for hunk in pygit2.Patch.create_from(before, after, flag=DiffOption.FORCE_TEXT, context_lines=0).hunks:
        start = hunk.old_start - 1 if hunk.old_lines else hunk.old_start
        first = hunk.new_start - 1
        hunks.append(_Hunk(start, start + hunk.old_lines, lines[first : first + hunk.new_lines]))
    return hunks
