"""Repeats what a mover has done to fit a block into its new place: indentation, line endings and `export`."""

import re
from collections.abc import Mapping

from codeconvoy.workers.merge.lines.kinds import Lines, indentation
from codeconvoy.workers.merge.lines.line_diff import diff_lines

_DECLARATION = re.compile(rb"([ \t]*)((?:export(?: default)?|pub(?:\(\w+\))?) )?([\w$ ]*)")
"""Matches a line's indentation, its visibility, and its first words, such as `function total`."""


def restyle(old: Lines, edited: Lines, moved: Lines) -> tuple[Lines, Lines] | None:
    """Give a block the indentation, line endings and `export` or `pub` that it got when one side moved it.

    `old` is the block in the base, `edited` is the other side's version, and `moved` is the block at its new
    place. Return `old` and `edited` in the style of `moved`. Return None if the move changes the indentation,
    and a line begins to the left of the block's first one, as the next function does.
    """
    removed, added = _find_shift(old[0], moved[0])
    is_inside = all(line.startswith(indentation(old[0])) or line.isspace() for line in (*old, *edited))
    if (removed or added) and not is_inside:
        return None
    public = _find_public(old)
    exported = {start: new for start, new in _find_public(moved).items() if start not in public}
    exported |= _export_renamed(old, edited, exported)

    def adapt(line: bytes) -> bytes:
        if line.startswith(removed) and not line.isspace():
            line = added + line.removeprefix(removed)
        if line_ending(old[0]) != line_ending(moved[0]):
            line = line.removesuffix(line_ending(line)) + line_ending(moved[0])
        return _DECLARATION.sub(lambda start: exported.get(start[0], start[0]), line, count=1)

    return [adapt(line) for line in old], [adapt(line) for line in edited]


def line_ending(line: bytes) -> bytes:
    return b"\r\n" if line.endswith(b"\r\n") else b"\n"


def _export_renamed(old: Lines, edited: Lines, exported: Mapping[bytes, bytes]) -> dict[bytes, bytes]:
    """Return further entries for `exported`, for declarations whose first words the editor has changed."""
    further = {}
    for hunk in diff_lines(old, edited):
        starts = [start for at in hunk.new if (start := _DECLARATION.match(edited[at])) and start[3]]
        for before in filter(None, (_DECLARATION.match(old[at]) for at in hunk.old)):
            if before[0] not in exported or any(start[3] == before[3] for start in starts):
                continue
            successors = [start for start in starts if start[1] == before[1] and not start[2]]
            if len(successors) == 1:
                further[successors[0][0]] = exported[before[0]].removesuffix(before[3]) + successors[0][3]
            elif successors:  # a conflict is better than a lost `export`
                further[before[0]] = before[0]
    return further


def _find_public(lines: Lines) -> dict[bytes, bytes]:
    """Return the start of each public declaration, by the same text without its visibility."""
    starts = (_DECLARATION.match(line) for line in lines)
    return {start[1] + start[3]: start[0] for start in starts if start and start[2] and start[3]}


def _find_shift(old: bytes, moved: bytes) -> tuple[bytes, bytes]:
    """Return the indentation that a block's first line has lost, and the one that it has got instead.

    The later lines would mislead: if a function's body is put into an `else`, the function stays as deep.
    """
    before = indentation(old)
    after = indentation(moved)
    kept = min(before, after, key=len)
    return before.removesuffix(kept), after.removesuffix(kept)
