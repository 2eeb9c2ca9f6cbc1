"""Merges three versions of one file without any server: `convoy merge`.

git starts it for every file that it merges: so it imports nothing that takes long.
"""

from typing import NamedTuple

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.merge.lines.text_merge import LABELS, conflict_reason, mark_text
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.validation.validate import objections
lazy from codeconvoy.workers.merge.structural.files import merge_structure
lazy from codeconvoy.workers.merge.structural.items import Unmergeable


class MergeResult(NamedTuple):
    """The result of `convoy merge` for one file: the merged content, or conflict markers and the reason."""

    content: bytes
    """The merged file. If it is refused: both sides between conflict markers, or ours if it is binary."""
    refusal: str = ""
    """Why it is not merged; empty if it is."""


def merge_files(
    base: bytes | None, ours: bytes, theirs: bytes, path: str, *, is_checked_later: bool = False
) -> MergeResult:
    """Merge two versions of a file: by lines, and by structure if those conflict.

    Args:
        base: what both sides started from; None if each created the file.
        ours: one side.
        theirs: the other side.
        path: its suffix selects how the merged file is checked.
        is_checked_later: also use the rules whose result needs the project's tests.

    Raises:
        Unavailable: git is not installed, or was killed.
    """
    sides = Sides(base, ours, theirs)
    marked = mark_text(sides)
    if marked is None:
        return MergeResult(ours, "both sides changed a binary file")
    merged, conflicts = marked
    try:
        if conflicts:
            return _by_structure(path, sides, merged, is_checked_later=is_checked_later)
        against = objections(path, merged, sides)
    except Unavailable as missing:
        against = (f"it can't be checked: {missing}",)
    except Exception as error:  # noqa: BLE001 - it is the reason of the refusal. Else git would keep ours alone
        against = (f"it can't be checked: {type(error).__name__}: {error}",)
    if against:
        with_markers = merged if conflicts else mark_conflicts(None, ours, theirs)
        return MergeResult(with_markers, "; ".join(against))
    return MergeResult(merged)


def _by_structure(path: str, sides: Sides, marked: bytes, *, is_checked_later: bool) -> MergeResult:
    try:
        return MergeResult(merge_structure(path, sides, is_checked_later=is_checked_later).content)
    except Unmergeable as refused:
        return MergeResult(marked, refused.added_to(conflict_reason(path, sides)))


def mark_conflicts(base: bytes | None, ours: bytes, theirs: bytes, labels: tuple[str, str] = LABELS) -> bytes:
    """Put both sides between git's markers where they conflict or, if they don't, wherever they differ.

    A binary file can't have markers, so `ours` is returned unchanged.

    Raises:
        Unavailable: as for `merge_files`.
    """
    marked = mark_text(Sides(base, ours, theirs), labels=labels)
    if marked is not None and not marked.conflicts and base is not None:
        marked = mark_text(Sides(None, ours, theirs), labels=labels)
    if marked is None:
        return ours
    return marked.content


def whole_sides(ours: bytes, theirs: bytes) -> bytes:
    """Put both whole sides between markers, without git. Common lines are not detected."""
    if b"\0" in ours or b"\0" in theirs:
        return ours
    parts = (f"<<<<<<< {LABELS[0]}".encode(), ours, b"=======", theirs, f">>>>>>> {LABELS[1]}".encode())
    terminated = (part if part.endswith(b"\n") or not part else part + b"\n" for part in parts)
    return b"".join(terminated)
