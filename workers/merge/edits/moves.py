"""Finds the blocks that one side has moved: they have left their place, and have exactly one new place.

An edit that followed a copy or a backup would be missing from the code that runs.
"""

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Set
from typing import NamedTuple

from codeconvoy.workers.merge.edits.blocks import (
    MAX_GAP,
    Anchors,
    find_anchors,
    grow_blocks,
    index_added_lines,
    index_lines,
)
from codeconvoy.workers.merge.lines.kinds import Lines, diff_lines, has_word, is_blank

Files = Mapping[str, Lines]
"""One version of the text files, by path."""

_BACKUP = re.compile(r"~|[._ -](?:bak|backup|old|orig|original|copy)(?:\.\w+)?$")
HEADER = re.compile(rb"""(?:import|from|use|using|require|package)\b|[#}"']|/[/*]| \*|\s*\w+,\s*$""")
"""Matches imports and opening comments, which each part of a split repeats."""
_MAX_STAYING = 0.25
"""A block is a copy if a larger share of its anchors is still in the source."""


class MovedBlock(NamedTuple):
    """Lines of a file in the base, and their place in the mover's files."""

    source: str
    old: range
    target: str
    new: range


def find_moved_blocks(base: Files, mover: Files, sources: Iterable[str]) -> list[MovedBlock]:
    """Return the blocks that have moved out of some files, or within them. No two overlap."""
    added = {
        path: index_added_lines(base.get(path, ()), lines)
        for path, lines in mover.items()
        if lines != base.get(path) and (path in base or not _BACKUP.search(path))
    }
    blocks = [block for source in sources for block in _trace_source(source, base[source], mover, added)]
    old = Counter((block.source, number) for block in blocks for number in block.old)
    new = Counter((block.target, number) for block in blocks for number in block.new)
    return sorted(
        (
            block
            for block in blocks
            if all(old[block.source, number] == 1 for number in block.old)
            and all(new[block.target, number] == 1 for number in block.new)
        ),
        key=lambda block: (block.source, block.old.start),
    )


def _trace_source(
    source: str, old: Lines, mover: Files, added: Mapping[str, Mapping[bytes, int]]
) -> Iterator[MovedBlock]:
    unique = index_lines(old, range(len(old)))
    removed = {number for hunk in diff_lines(old, mover.get(source, ())) for number in hunk.old}
    staying = set(unique.values()) - removed
    anchors = {
        target: _without_copies(old, mover[target], found, staying)
        for target, index in added.items()
        if (found := find_anchors(unique, index))
    }
    places = Counter(number for found in anchors.values() for number, _ in found)
    blocks = []
    for target, found in anchors.items():
        own = {number for number, _ in found if places[number] == 1}
        grown = grow_blocks(old, mover[target], found, staying | (places.keys() - own))
        blocks += [MovedBlock(source, block.old, target, block.new) for block in grown]
    old_left = removed - places.keys() - {number for block in blocks for number in block.old}
    new_left = {target: set(added[target].values()) for target in anchors}
    for block in blocks:
        new_left[block.target].difference_update(block.new)
    for block in blocks:
        yield _with_rewritten_ends(block, old, old_left, mover[block.target], new_left[block.target])


def _with_rewritten_ends(
    block: MovedBlock, old: Lines, old_left: Set[int], new: Lines, new_left: Set[int]
) -> MovedBlock:
    """Add the rest of a block's first and last paragraph, such as a rewritten signature."""
    start = _find_border(old, old_left, block.old[0], -1)
    new_start = _find_border(new, new_left, block.new[0], -1)
    if start is not None and new_start is not None and start not in block.old:
        block = block._replace(old=range(start, block.old.stop), new=range(new_start, block.new.stop))
    end = _find_border(old, old_left, block.old[-1], 1)
    new_end = _find_border(new, new_left, block.new[-1], 1)
    if end is not None and new_end is not None and end not in block.old:
        block = block._replace(old=range(block.old.start, end + 1), new=range(block.new.start, new_end + 1))
    return block


def _find_border(lines: Lines, left_over: Set[int], start: int, step: int) -> int | None:
    """Return the outermost line of a paragraph, if only a few lines that no block has lead there."""
    for number in range(start + step, start + step * MAX_GAP, step):
        if is_blank(lines, number):
            return number - step
        if number not in left_over and has_word(lines[number]):
            break
    return None


def _without_copies(old: Lines, new: Lines, anchors: Anchors, staying: Set[int]) -> Anchors:
    code = {number for number, _ in anchors if not HEADER.match(old[number])}
    moved = set[int]()
    for block in grow_blocks(old, new, anchors):
        inside = code.intersection(block.old)
        if len(inside & staying) <= len(inside) * _MAX_STAYING:
            moved.update(block.old)
    return [anchor for anchor in anchors if anchor[0] in moved]
