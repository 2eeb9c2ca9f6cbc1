"""Finds the runs of a file's lines that an edit has put into another file, nearly unchanged.

1. An *anchor* is a line that occurs once in the source, and once among the added lines, at any indentation.
2. Each anchor grows in both directions, while the lines are similar.
3. Runs with a few changed lines between them are joined.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Set
from itertools import pairwise

from codeconvoy.workers.merge.lines.kinds import Lines, has_long_word, indentation, is_blank, is_similar
from codeconvoy.workers.merge.lines.line_diff import LineSpans, diff_lines

MIN_LINES = 2
"""The fewest lines with words in a block. A single line is often equal by chance."""
MAX_GAP = 8
"""The most lines in a row that may be rewritten, added or missing inside a block."""

type Anchors = list[tuple[int, int]]
"""The old and the new number of each anchor, in the old order."""


def index_lines(lines: Lines, numbers: Iterable[int]) -> dict[bytes, int]:
    """Map the stripped text of each line in `numbers` to its number, if that text occurs only once there.

    Lines without a word of two characters, such as `}`, are left out.
    """
    texts = {number: lines[number].strip() for number in numbers}
    counts = Counter(texts.values())
    return {text: number for number, text in texts.items() if counts[text] == 1 and has_long_word(text)}


def index_added_lines(before: Lines, after: Lines) -> dict[bytes, int]:
    return index_lines(after, (number for hunk in diff_lines(before, after) for number in hunk.new))


def find_anchors(old: Mapping[bytes, int], new: Mapping[bytes, int]) -> Anchors:
    return sorted((old[text], new[text]) for text in old.keys() & new.keys())


def grow_blocks(
    old: Lines, new: Lines, anchors: Anchors, barriers: Set[int] = frozenset()
) -> list[LineSpans]:
    """Return the blocks of lines that `old` and `new` share, by extending each anchor up and down.

    An anchor is a line that occurs once in each text. The blocks are in the order of `old`. They overlap
    neither each other nor `barriers`, which are numbers of lines in `old`.
    """
    growth = _Growth(old, new, anchors, barriers)
    runs = [growth.grow(*anchor) for anchor in anchors if anchor[0] not in growth.taken_old]
    blocks = runs[:1]
    for previous, run in pairwise(runs):
        if growth.can_join(previous, run):
            first = blocks.pop()
            blocks.append(
                LineSpans(range(first.old.start, run.old.stop), range(first.new.start, run.new.stop))
            )
        else:
            blocks.append(run)
    return [block for block in blocks if sum(1 for at in block.old if has_long_word(old[at])) >= MIN_LINES]


class _Growth:
    """Grows anchors into runs, and gives each line to at most one of them."""

    def __init__(self, old: Lines, new: Lines, anchors: Anchors, barriers: Set[int]) -> None:
        self._old = old
        self._new = new
        self._anchors = dict(anchors)
        self._anchored = set(self._anchors.values())
        self.taken_old = set(barriers)
        self._taken_new = set[int]()

    def grow(self, old: int, new: int) -> LineSpans:
        above = self._count_matches(old, new, -1)
        below = self._count_matches(old, new, 1)
        run = LineSpans(range(old - above, old + below + 1), range(new - above, new + below + 1))
        self.taken_old.update(run.old)
        self._taken_new.update(run.new)
        return run

    def can_join(self, first: LineSpans, second: LineSpans) -> bool:
        old_gap = range(first.old.stop, second.old.start)
        new_gap = range(first.new.stop, second.new.start)
        if new_gap.stop < new_gap.start or max(len(old_gap), len(new_gap)) > MAX_GAP:
            return False
        if is_blank(self._old, second.old.start - 1) and not indentation(self._old[second.old.start]):
            return False  # the gap holds whole definitions, which may have moved on their own
        return self.taken_old.isdisjoint(old_gap) and self._taken_new.isdisjoint(new_gap)

    def _count_matches(self, old: int, new: int, step: int) -> int:
        """Count the lines that match in one direction.

        A further paragraph counts if it has an anchor or is equal, since many begin alike.
        """
        anchor = old
        reached = old
        is_anchored = True
        is_equal = True
        while self._matches(old + step, new + step):
            old += step
            new += step
            if is_blank(self._old, old):
                is_anchored = False
                continue
            is_anchored = is_anchored or old in self._anchors
            is_equal = is_anchored or (is_equal and self._old[old].strip() == self._new[new].strip())
            is_other_definition = step < 0 and indentation(self._old[old]) > indentation(self._old[reached])
            if is_anchored or (is_equal and is_blank(self._old, old + step) and not is_other_definition):
                reached = old
        return abs(reached - anchor)

    def _matches(self, old: int, new: int) -> bool:
        if not (0 <= old < len(self._old) and 0 <= new < len(self._new)):
            return False
        if old in self.taken_old or new in self._taken_new:
            return False
        if old in self._anchors or new in self._anchored:
            return self._anchors.get(old) == new
        return is_similar(self._old[old], self._new[new])
