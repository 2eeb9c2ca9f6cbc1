"""Decides whether code has moved, at two levels of certainty.

A merge must be sure, since an edit that followed a copy would be missing from the code that runs. For
`find_moved_blocks`, a block has left its place, and has exactly one new place without a backup's name.

The search for lost work only needs a suspicion, since it goes on to compare the lines. For `may_have_moved`,
it is enough that lines leave one file and arrive in another. So only the search follows code to cart_copy.py.
"""

import re
import time
from collections import Counter, defaultdict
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
from codeconvoy.workers.waiting.cancellation import raise_if_cancelled

type Files = Mapping[str, Lines]
"""One version of the text files, by path."""

_BACKUP = re.compile(r"~|[._ -](?:bak|backup|old|orig|original|copy)(?:\.\w+)?$")
_MAX_STAYING = 0.25
"""A block is a copy if a larger share of its anchors is still in the source."""
_MAX_HOLDERS = 8
"""A line that is added to more files, such as a licence or a usual import, does not show where code went."""
MAX_SECONDS = 30
"""Limit on the CPU time of one search. Renaming a package of 400 files takes less than a tenth of it."""


class MovedBlock(NamedTuple):
    """A block of lines that one side of a merge has moved: its file and lines before and after the move."""

    source: str
    old: range
    target: str
    new: range


def find_moved_blocks(base: Files, mover: Files, sources: Iterable[str]) -> list[MovedBlock]:
    """Return the blocks that have moved out of some files, or within them. No two overlap.

    Raises:
        TimeoutError: the search has used up `MAX_SECONDS`.
    """
    if not (sources := list(sources)):
        return []
    search = _Search(base, mover)
    blocks = [block for source in sources for block in search.trace(source)]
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
    """Return whether code may have moved from one file to another: two lines, or one distinctive line.

    `left` are the stripped lines that were removed from the first file, and `added` the new ones of the
    other.
    """
    if len(left) != 1:
        return len(added & left) >= MIN_LINES
    (line,) = left
    # A single line may be equal by chance. Without its indentation, that of a comment can begin with `*`.
    return line in added and is_distinctive(line) and not (is_header(line) or line.startswith(b"*"))


def drop_backups(added: Mapping[str, Set[bytes]], older: Set[bytes], stayed: Set[bytes]) -> list[str]:
    """Return the paths in `added` that may hold moved code, leaving out those that look like backups.

    `added` has the new lines of each candidate file. `older` has the original lines of the source file, and
    `stayed` those that the source has now. A candidate is a backup if it has more than half of `older`, and
    those lines are also in `stayed` or in another candidate.
    """
    kept = dict(added)
    for path in sorted(added, key=lambda path: -len(added[path] & older)):
        lines = kept.pop(path)
        doubled = older & lines & {*stayed}.union(*kept.values())
        if 2 * len(doubled) <= len(older):
            kept[path] = lines
    return sorted(kept)


class _Search:
    """Looks for the lines that have left a file among those that the mover has added anywhere."""

    def __init__(self, base: Files, mover: Files) -> None:
        self._deadline = time.thread_time() + MAX_SECONDS
        self._base = base
        self._mover = mover
        self._added = {
            path: index_added_lines(base.get(path, ()), lines)
            for path, lines in mover.items()
            if lines != base.get(path) and (path in base or not _BACKUP.search(path))
        }
        self._holders = defaultdict[bytes, list[str]](list)
        for path, index in self._added.items():
            for text in index:
                self._holders[text].append(path)

    def trace(self, source: str) -> Iterator[MovedBlock]:
        old = self._base[source]
        unique = index_lines(old, range(len(old)))
        removed = find_removed(old, self._mover.get(source, ()))
        staying = set(unique.values()) - removed
        holders = [self._holders[text] for text, number in unique.items() if number in removed]
        targets = {path for paths in holders if len(paths) <= _MAX_HOLDERS for path in paths}
        if not targets:
            return
        # Two other holders of a common line suffice to show that a block has no single new place.
        rivals = {path for paths in holders for path in paths[:2]}
        anchors = {path: self._find_anchors(old, unique, path, staying) for path in targets | rivals}
        places = Counter(number for found in anchors.values() for number, _ in found)
        shared = {number for number, count in places.items() if count > 1}
        blocks = []
        for target in sorted(targets):
            own = {number for number, _ in anchors[target]} - shared
            grown = grow_blocks(old, self._mover[target], anchors[target], staying | (places.keys() - own))
            blocks += [MovedBlock(source, block.old, target, block.new) for block in grown]
        old_left = removed - places.keys() - {number for block in blocks for number in block.old}
        new_left = {block.target: set(self._added[block.target].values()) for block in blocks}
        for block in blocks:
            new_left[block.target].difference_update(block.new)
        for block in blocks:
            new = self._mover[block.target]
            yield _with_rewritten_ends(block, old, old_left, new, new_left[block.target])

    def _find_anchors(self, old: Lines, unique: Mapping[bytes, int], path: str, staying: Set[int]) -> Anchors:
        raise_if_cancelled()
        if time.thread_time() >= self._deadline:
            raise TimeoutError(f"the search for moved code took more than {MAX_SECONDS} s")
        return _without_copies(old, self._mover[path], find_anchors(unique, self._added[path]), staying)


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
