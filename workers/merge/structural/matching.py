"""Matches the items of one side to those of the base: by name, by text, and then by similar words."""

from collections import Counter
from collections.abc import Iterator, Sequence
from difflib import SequenceMatcher
from typing import NamedTuple

from codeconvoy.workers.merge.structural.items import Item, ItemKind, Unmergeable

MAX_COMPARISONS = 10_000
"""The most pairs of old and new items in a replaced run that are compared for similarity."""
MAX_CHANGED_ITEMS = 2_000
_EDITED = 0.5
"""The share of common words from which an item counts as an edit of another."""
_RENAMED = 0.7
"""The share of common words from which a definition counts as renamed."""


class ItemHunk(NamedTuple):
    """A side has put `items` in place of the base's items from `start` to before `end`."""

    start: int
    end: int
    items: list[Item]


class Matching(NamedTuple):
    """How one side has changed a syntax node's children: which it kept, and which runs it replaced."""

    kept: dict[int, Item]
    """The items that still exist, edited or not, by their index in the base."""
    hunks: list[ItemHunk]

    @property
    def added(self) -> list[Item]:
        """The items that the base lacks, or has in another place."""
        return [item for hunk in self.hunks for item in hunk.items]


def match(base: Sequence[Item], side: Sequence[Item]) -> Matching:
    """Pair the children of a syntax node in the base with those on one side, and list the replaced runs.

    Raises:
        Unmergeable: the side has changed too many items.
    """
    counts = Counter(item.name for item in base) | Counter(item.name for item in side)
    old, new = (
        [item.name if item.name and counts[item.name] == 1 else b" " + item.compact for item in items]
        for items in (base, side)
    )
    if len({item.content for item in base} ^ {item.content for item in side}) > MAX_CHANGED_ITEMS:
        raise Unmergeable(f"one side changed more than {MAX_CHANGED_ITEMS} members of a list")
    pairs: list[tuple[int, int]] = []
    for tag, i, i_end, j, j_end in SequenceMatcher(None, old, new).get_opcodes():
        is_fixed = all(item.kind is ItemKind.PART for item in (*base[i:i_end], *side[j:j_end]))
        if tag == "equal" or (is_fixed and i_end - i == j_end - j):
            pairs += zip(range(i, i_end), range(j, j_end), strict=True)
        elif (i_end - i) * (j_end - j) <= MAX_COMPARISONS:
            pairs += [(i + a, j + b) for a, b in _similar_pairs(base[i:i_end], side[j:j_end])]
    # An item that was only moved is not an edit of the one that stood in its place.
    before = Counter(old)
    after = Counter(new)
    moved = {key for key, count in before.items() if after[key] == count}
    pairs = [(i, j) for i, j in pairs if old[i] == new[j] or moved.isdisjoint((old[i], new[j]))]
    return Matching({i: side[j] for i, j in pairs}, list(_hunks(pairs, len(base), side)))


def similarity(left: Counter[bytes], right: Counter[bytes]) -> float:
    """Return the share of words that two texts have in common."""
    return 2 * (left & right).total() / (left.total() + right.total() or 1)


def _similar_pairs(old: Sequence[Item], new: Sequence[Item]) -> list[tuple[int, int]]:
    """Pair the most similar items first, as long as the pairs keep their order."""
    scored = sorted((-_score(a, b), i, j) for i, a in enumerate(old) for j, b in enumerate(new))
    pairs: list[tuple[int, int]] = []
    for score, i, j in scored:
        if -score >= _EDITED and all((i - a) * (j - b) > 0 for a, b in pairs):
            pairs.append((i, j))
    return sorted(pairs)


def _score(old: Item, new: Item) -> float:
    if old.type != new.type:
        return 0
    score = 1 if old.compact == new.compact else similarity(old.words, new.words)
    if old.name != new.name:
        if old.kind is ItemKind.DEFINITION and score >= _RENAMED:
            return score
        return 0
    if old.kind is ItemKind.IMPORT and not old.name and not {*b"{("} & {*old.text, *new.text}:
        return 0  # two imports from one package share most of their words
    has_grown = old.node is not None and old.words <= new.words
    has_same_start = b"\n" in old.text and old.text.partition(b"\n")[0] == new.text.partition(b"\n")[0]
    if old.is_overload and has_same_start:  # even if a new overload has taken over its body
        return 1 + score
    is_likely = (
        old.name or old.kind is ItemKind.PART or has_grown or (has_same_start and old.text[:1].isalpha())
    )
    if is_likely:
        return (1 + score) / 2
    return score


def _hunks(pairs: list[tuple[int, int]], length: int, side: Sequence[Item]) -> Iterator[ItemHunk]:
    i = 0
    j = 0
    for next_i, next_j in (*pairs, (length, len(side))):
        if (i, j) != (next_i, next_j):
            yield ItemHunk(i, next_i, list(side[j:next_j]))
        i = next_i + 1
        j = next_j + 1
