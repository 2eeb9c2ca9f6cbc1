"""Decides whether code has moved, at two levels of certainty.

A merge must be sure, since an edit that followed a copy would be missing from the code that runs. For
`find_moved_blocks`, a block has left its place, and has exactly one new place without a backup's name.

The search for lost work only needs a suspicion, since it goes on to compare the lines. For `may_have_moved`,
it is enough that lines leave one file and arrive in another. So only the search follows code to cart_copy.py.
"""

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Set
from typing import NamedTuple

from codeconvoy.workers.merge.edits.blocks import (
    MAX_GAP,
    MIN_LINES,
    Anchors,
    find_anchors,
    grow_blocks,
    index_added_lines,
    index_lines,
)
from codeconvoy.workers.merge.lines.kinds import Lines, has_long_word, is_blank, is_distinctive, is_header
from codeconvoy.workers.merge.lines.line_diff import find_removed

Files = Mapping[str, Lines]
"""One version of the text files, by path."""

_BACKUP = re.compile(r"~|[._ -](?:bak|backup|old|orig|original|copy)(?:\.\w+)?$")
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


def may_have_moved(left: Set[bytes], added: Set[bytes]) -> bool:
    """Return whether the stripped lines that have left a file may be among the new ones of another."""
    if len(left) != 1:
        return len(added & left) >= MIN_LINES
    (line,) = left
    # A single line may be equal by chance. Without its indentation, that of a comment can begin with `*`.
    return line in added and is_distinctive(line) and not (is_header(line) or line.startswith(b"*"))


def drop_backups(added: Mapping[str, Set[bytes]], older: Set[bytes], stayed: Set[bytes]) -> list[str]:
    """Return the paths of `added`, except those that share most `older` lines with the source or another."""
    kept = dict(added)
    for path in sorted(added, key=lambda path: -len(added[path] & older)):
        lines = kept.pop(path)
        doubled = older & lines & {*stayed}.union(*kept.values())
        if 2 * len(doubled) <= len(older):
            kept[path] = lines
    return sorted(kept)


def _trace_source(
    source: str, old: Lines, mover: Files, added: Mapping[str, Mapping[bytes, int]]
) -> Iterator[MovedBlock]:
    unique = index_lines(old, range(len(old)))
    removed = find_removed(old, mover.get(source, ()))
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
        if number not in left_over and has_long_word(lines[number]):
            break
    return None


def _without_copies(old: Lines, new: Lines, anchors: Anchors, staying: Set[int]) -> Anchors:
    code = {number for number, _ in anchors if not is_header(old[number])}
    moved = set[int]()
    for block in grow_blocks(old, new, anchors):
        inside = code.intersection(block.old)
        if len(inside & staying) <= len(inside) * _MAX_STAYING:
            moved.update(block.old)
    return [anchor for anchor in anchors if anchor[0] in moved]
