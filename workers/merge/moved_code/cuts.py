"""Finds a moved block of code in the side of a merge that has edited the block at its old place.

That side is the *editor*. A *cut* is the range of the editor's lines that is pasted at the block's new place.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence, Set

from codeconvoy.workers.merge.edits.blocks import find_anchors
from codeconvoy.workers.merge.lines.kinds import (
    LONG_WORD,
    Lines,
    begins_definition,
    has_long_word,
    indentation,
    is_blank,
    is_header,
    is_similar,
    widen_to_definitions,
)
from codeconvoy.workers.merge.lines.line_diff import LineSpans, diff_lines
lazy from codeconvoy.workers.merge.moved_code.imports import find_bound, find_defined, find_uses


class Alignment:
    """Maps the positions between the lines of a text to those of an edited version."""

    def __init__(self, old: Lines, new: Lines) -> None:
        self.old = old
        self.new = new
        hunks = diff_lines(old, _undo_small_edits(old, new))
        self.hunks = [part for hunk in hunks for part in _split_at_bracket(old, new, hunk)]
        self._added = {number for hunk in self.hunks for number in hunk.new}
        insertions = [hunk.new for hunk in self.hunks if all(is_blank(old, at) for at in hunk.old)]
        self.inserted = {number for span in insertions for number in span}

    def locate(self, position: int) -> range:
        """Return the range of the edited text that corresponds to the gap above the old line `position`.

        The range is empty if the gap maps to one place. Otherwise it holds the lines that were inserted
        there, or the rewritten lines that could belong either above or below the gap.
        """
        index = bisect_left(self.hunks, position, key=lambda hunk: hunk.old.stop)
        if index == len(self.hunks):
            return _at(position + len(self.new) - len(self.old))
        hunk = self.hunks[index]
        if position == hunk.old.stop:
            return _at(hunk.new.stop) if hunk.old else hunk.new
        if position <= hunk.old.start:
            return _at(position + hunk.new.start - hunk.old.start)
        return self._split(hunk, position)

    def locate_start(self, position: int) -> int:
        """Return the number of an old line in the edited text.

        If the line began a paragraph, and new lines such as a decorator now do, return the first of those.
        """
        located = self.locate(position).stop
        start = located
        while start - 1 in self._added and not is_blank(self.new, start - 1):
            start -= 1
        return start if is_blank(self.old, position - 1) and is_blank(self.new, start - 1) else located

    def locate_gap(self, position: int) -> int:
        """Return where to insert lines in the edited text that belong above the old line `position`.

        The place is moved down past new, deeper indented lines, so that no definition is cut in two.
        """
        gap = self.locate_start(position)
        depth = _next_depth(self.old, position)
        while _next_depth(self.new, gap) > depth and (gap in self._added or is_blank(self.new, gap)):
            gap += 1
        return gap

    def _split(self, hunk: LineSpans, position: int) -> range:
        """Find a position inside a hunk, if the lines on one side of it are only touched, as by a rename."""
        above = position - hunk.old.start
        below = hunk.old.stop - position
        if self._are_similar(hunk.old[:above], hunk.new[:above]):
            return _at(hunk.new.start + above)
        if self._are_similar(hunk.old[-below:], hunk.new[-below:]):
            return _at(hunk.new.stop - below)
        return range(hunk.new.start, self.locate_start(hunk.old.stop))

    def _are_similar(self, old: range, new: range) -> bool:
        pairs = zip(old, new, strict=False)
        similar = [is_similar(self.old[one], self.new[two]) for one, two in pairs]
        return len(old) == len(new) and similar.count(True) > similar.count(False)


def _split_at_bracket(old: Lines, new: Lines, hunk: LineSpans) -> list[LineSpans]:
    """Pair the brackets that close one definition, if the diff has taken that of the next one."""
    if is_blank(old, hunk.old.stop) or has_long_word(bracket := old[hunk.old.stop]):
        return [hunk]

    def find_end(lines: Lines, span: range) -> int:
        filled = (at for at in span if not is_blank(lines, at))
        return next(
            (at for at in filled if len(indentation(lines[at])) <= len(indentation(bracket))), span.stop
        )

    one = find_end(old, hunk.old)
    other = find_end(new, hunk.new)
    if not old[one] == new[other] == bracket:
        return [hunk]
    above = LineSpans(range(hunk.old.start, one), range(hunk.new.start, other))
    below = LineSpans(range(one + 1, hunk.old.stop + 1), range(other + 1, hunk.new.stop + 1))
    return [part for part in (above, below) if part.old or part.new]


def _undo_small_edits(old: Lines, new: Lines) -> Lines:
    """Give an edited line its old text if a rare word shows which that is.

    After a wide rename, a diff would otherwise pair the blank lines of unrelated definitions.
    """
    restored = list(new)
    for one, other in dict(find_anchors(_index_words(old, set(new)), _index_words(new, set(old)))).items():
        if indentation(old[one]) == indentation(new[other]) and is_similar(old[one], new[other]):
            restored[other] = old[one]
    return restored


def _index_words(lines: Lines, unchanged: Set[bytes]) -> dict[bytes, int]:
    """Return the line of each word that occurs once in the changed lines."""
    words = [
        (word, at)
        for at, line in enumerate(lines)
        if line not in unchanged
        for word in LONG_WORD.findall(line)
    ]
    counts = Counter(word for word, _ in words)
    return {word: at for word, at in words if counts[word] == 1}


def _at(position: int) -> range:
    return range(position, position)


def find_cuts(edit: Alignment, blocks: Sequence[range], *, is_deleted: bool) -> Iterator[LineSpans]:
    """Yield the old and the edited lines of each block that one side has moved, and the other has edited.

    A block is left out if an edit crosses its border, so that it is unclear where the block begins or ends.

    Args:
        edit: the file in the base, and the editor's version.
        blocks: the lines that have moved, in their order.
        is_deleted: the mover has deleted the file, so new definitions can't stay in it.
    """
    old = edit.old
    new = edit.new
    cuts = []
    for block in blocks:
        above = edit.locate(block.start)
        below = edit.locate(block.stop)
        if edit.inserted.issuperset([*above, *below]):
            cuts.append(LineSpans(block, range(edit.locate_start(block.start), below.start)))
    moved = {number for cut in cuts for number in cut.new}
    free = (edit.inserted | {number for number, line in enumerate(new) if line.isspace()}) - moved
    reached = 0
    for block, cut in cuts:
        stop = _extend_down(new, cut.stop, free, moved, is_deleted=is_deleted)
        # A cut above a line that is indented further would tear a definition apart.
        depth = max(_next_depth(old, block.start), _next_depth(old, block.stop))
        if reached <= cut.start <= stop and max(_next_depth(new, cut.start), _next_depth(new, stop)) <= depth:
            reached = stop
            filled = [number for number in range(cut.start, stop) if not is_blank(new, number)]
            yield LineSpans(block, range(filled[0], filled[-1] + 1) if filled else _at(stop))


def find_new_definitions(
    path: str, edit: Alignment, cuts: Mapping[range, Lines], *, is_deleted: bool
) -> Iterator[tuple[range, list[range]]]:
    """Yield the definitions that one side added to a file, and that must go along with code the other moved.

    Suppose that one side moves `class Cart` to cart.py, while the other adds a helper to shop.py and calls it
    in `Cart`. The helper then moves to cart.py, too. It stays if the code in shop.py names the helper, or
    defines a name that the helper needs and cart.py lacks, since that import would be circular. If the old
    file is deleted, a definition may also go along with a neighbouring block.

    Each result has the definition's lines, and the blocks that it can go along with, the best first. `cuts`
    maps the edited lines of each moved block to the content of the block's new file.
    """
    new = edit.new
    staying = set(range(len(new))).difference(*cuts)
    free = staying & edit.inserted
    for start in sorted(at for at in free if begins_definition(new, at)):
        span = widen_to_definitions(new, range(start, start))
        if not all(at in free or is_blank(new, at) for at in span):
            continue
        is_code = any(has_long_word(new[at]) and not is_header(new[at]) for at in span)
        names = find_bound(path, new[start : span.stop]) if is_code else set()
        users = [cut for cut in cuts if names & _find_words(new, cut) and names & find_uses(path, new, cut)]
        if is_deleted:
            above = [cut for cut in reversed([*cuts]) if cut.start <= start]
            yield span, [*users, *above, *(cuts if is_code else ())]
        elif users and names.isdisjoint(_find_words(new, rest := sorted(staying.difference(span)))):
            needed = find_uses(path, new, span) & find_defined(path, [new[at] for at in rest])
            yield span, [cut for cut in users if needed <= find_bound(path, cuts[cut])]


def _find_words(lines: Lines, numbers: Iterable[int]) -> set[str]:
    return {word.decode(errors="replace") for number in numbers for word in LONG_WORD.findall(lines[number])}


def _extend_down(lines: Lines, stop: int, free: Set[int], moved: Set[int], *, is_deleted: bool) -> int:
    """Return the end of a block with the new lines that belong to it, such as a further method."""
    start = stop
    number = stop
    while number in free:
        if not is_blank(lines, number):
            parent = _find_parent(lines, number)
            belongs = number == stop if parent is None else parent in moved or parent >= start or is_deleted
            if not belongs:
                break
            stop = number + 1
        number += 1
    return stop


def _find_parent(lines: Lines, number: int) -> int | None:
    """Return the nearest line above that is indented less."""
    depth = len(indentation(lines[number]))
    above = reversed(range(number)) if depth else ()
    return next((at for at in above if len(indentation(lines[at])) < depth and not is_blank(lines, at)), None)


def _next_depth(lines: Lines, start: int) -> int:
    below = (lines[number] for number in range(start, len(lines)))
    return next((len(indentation(line)) for line in below if not line.isspace()), 0)
