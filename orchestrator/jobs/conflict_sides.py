"""Describes both sides of a conflict that waits for a person."""

from collections.abc import Iterator, Sequence
from difflib import unified_diff
from enum import StrEnum

from codeconvoy.orchestrator.jobs.by_hand import Opened
from codeconvoy.workers.resolution.three_way import Clash
from codeconvoy.workers.source_code.charset import as_utf_8


class Side(StrEnum):
    """Who wins where both sides have changed the same lines."""

    OURS = "ours"
    THEIRS = "theirs"


def deleted_by(opened: Opened, clash: Clash) -> Side | None:
    """The side that has deleted a file which the other one has changed."""
    if clash.sides is not None:  # it may have another name there
        return None
    is_ours, is_theirs = clash.path in opened.sides.ours, clash.path in opened.sides.theirs
    return None if is_ours == is_theirs else Side.THEIRS if is_ours else Side.OURS


def side_diffs(clash: Clash, context: int = 1) -> Iterator[tuple[Side, Sequence[str]]]:
    """What each side has done to the base, as lines of a unified diff."""
    if clash.sides is not None:
        yield Side.OURS, _diff(clash.sides.base, clash.sides.ours, context)
        yield Side.THEIRS, _diff(clash.sides.base, clash.sides.theirs, context)


def _diff(before: bytes | None, after: bytes | None, context: int) -> Sequence[str]:
    old, new = (as_utf_8(side or b"").decode("utf-8", "replace").splitlines() for side in (before, after))
    return list(unified_diff(old, new, lineterm="", n=context))[2:]
