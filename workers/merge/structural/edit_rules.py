"""Decides which `MergeRule` allows two touching edits of one list, such as two imports added at one place.

A list is the children of a syntax node. If no rule allows a pair of edits, the merge is refused.

Edits with an unchanged line between them need no rule, since git would merge them too.
"""

from collections.abc import Iterator, Sequence
from itertools import product
from typing import NamedTuple

from codeconvoy.schemas.parts.merge_rules import MergeRule
from codeconvoy.workers.merge.languages.table import Syntax
from codeconvoy.workers.merge.structural.hazards import check_independent
from codeconvoy.workers.merge.structural.independence import are_related, is_independent
from codeconvoy.workers.merge.structural.items import Item, ItemKind, ItemList, Unmergeable
from codeconvoy.workers.merge.structural.matching import ItemHunk, Matching
from codeconvoy.workers.merge.structural.sequences import are_equal
from codeconvoy.workers.merge.structural.syntax import ATTRIBUTE, is_reformatted

_INSERTING = {
    ItemKind.IMPORT: MergeRule.IMPORTS,
    ItemKind.DEFINITION: MergeRule.DEFINITIONS,
    ItemKind.FIELD: MergeRule.FIELDS,
    ItemKind.KEYWORD: MergeRule.KEYWORDS,
    ItemKind.ENTRY: MergeRule.ENTRIES,
    ItemKind.PROSE: MergeRule.PROSE,
    ItemKind.PARAMETER: MergeRule.PARAMETERS,
    ItemKind.STATEMENT: MergeRule.STATEMENTS,
    ItemKind.ELEMENT: MergeRule.ELEMENTS,
    ItemKind.POSITIONAL: MergeRule.PARTS,
    ItemKind.PART: MergeRule.PARTS,
}
_DEPENDENT = {
    MergeRule.IMPORTS: MergeRule.DECLARATIONS,
    MergeRule.DEFINITIONS: MergeRule.DECLARATIONS,
    MergeRule.FIELDS: MergeRule.DECLARATIONS,
    MergeRule.KEYWORDS: MergeRule.OPTIONS,
    MergeRule.ENTRIES: MergeRule.OPTIONS,
}
"""The rule that replaces a safe one if the order or the combination of the members can matter."""
_SELF_CONTAINED = frozenset({ItemKind.IMPORT, ItemKind.DEFINITION, ItemKind.ENTRY, ItemKind.PROSE})
"""The kinds of items whose meaning does not depend on the neighbouring lines."""


class _Edit(NamedTuple):
    """One side's change of the base's lines from `first` to before `last`."""

    first: int
    last: int
    kinds: frozenset[ItemKind]
    """The kinds of the changed items; empty if only the layout has changed."""
    hunk: ItemHunk
    is_in_place: bool = False

    @property
    def is_insertion(self) -> bool:
        return self.hunk.start == self.hunk.end


def rules_for(syntax: Syntax, base: ItemList, ours: Matching, theirs: Matching) -> Iterator[MergeRule]:
    """Yield the `MergeRule` for each pair of touching edits that the two sides made to a node's children.

    If both sides edit the inside of one child, the rules for that come from the merge of that child.

    Raises:
        Unmergeable: no rule allows a pair of edits.
    """
    _check_deletions(syntax, base.items, ours, theirs)
    _check_positions(base.items, ours, theirs)
    if all(any(item.kind is ItemKind.PARAMETER for item in side.added) for side in (ours, theirs)):
        yield MergeRule.PARAMETERS
    for left, right in product(_edits(syntax, base, ours), _edits(syntax, base, theirs)):
        if left.hunk.start == right.hunk.start and left.hunk.end == right.hunk.end:
            if left.is_in_place or right.is_in_place or are_equal(left.hunk.items, right.hunk.items):
                continue
            rules = set(_insertion_rules(syntax, left.hunk.items, right.hunk.items))
        elif left.first <= right.last and right.first <= left.last:
            rules = _touching_rules(left, right)
        else:
            continue
        is_safe = not rules & _DEPENDENT.keys() or not _may_interact(syntax, base, left, right)
        yield from rules if is_safe else (_DEPENDENT.get(rule, rule) for rule in rules)


def _may_interact(syntax: Syntax, base: ItemList, left: _Edit, right: _Edit) -> bool:
    """Return whether both edits change code, and not all of it is known to be independent of its
    neighbours."""
    if any(edit.kinds <= {ItemKind.PROSE} for edit in (left, right)):
        return False
    added = [[] if edit.is_in_place else edit.hunk.items for edit in (left, right)]
    items = (
        item
        for edit in (left, right)
        for item in (*base.items[edit.hunk.start : edit.hunk.end], *edit.hunk.items)
    )
    return are_related(*added) or not all(is_independent(syntax, item) for item in items)


def _insertion_rules(syntax: Syntax, ours: Sequence[Item], theirs: Sequence[Item]) -> Iterator[MergeRule]:
    for item in (*ours, *theirs):
        falls_through = item.kind is ItemKind.ELEMENT and item.text.endswith(b":")
        if item.kind is ItemKind.PART or falls_through:
            raise Unmergeable(f"both sides add something at the place of {item}")
    if (
        all(run and run[0].kind is ItemKind.PROSE and run[0].node for run in (ours, theirs))
        and ours[0].text != theirs[0].text
    ):
        raise Unmergeable("both sides add a docstring")
    check_independent(syntax, ours, theirs)
    yield from (_INSERTING[item.kind] for item in (*ours, *theirs))


def _touching_rules(left: _Edit, right: _Edit) -> set[MergeRule]:
    for edit in sorted((left, right), key=lambda edit: len(edit.kinds)):
        if edit.kinds <= _SELF_CONTAINED:
            return {_INSERTING[kind] for kind in edit.kinds} or {MergeRule.LAYOUT}
    kinds = (left.kinds | right.kinds) - _SELF_CONTAINED
    if kinds <= {ItemKind.FIELD, ItemKind.KEYWORD} and (left.is_insertion or right.is_insertion):
        return {_INSERTING[kind] for kind in kinds}
    return {
        MergeRule.NEIGHBOURS
        if kinds & {ItemKind.STATEMENT, ItemKind.FIELD, ItemKind.ELEMENT}
        else MergeRule.PARTS
    }


def _check_deletions(syntax: Syntax, base: Sequence[Item], ours: Matching, theirs: Matching) -> None:
    for index in sorted(ours.kept.keys() ^ theirs.kept.keys()):
        if _changed_kinds(syntax, base[index], ours.kept.get(index) or theirs.kept[index]):
            raise Unmergeable(f"one side removes or replaces {base[index]}, and the other changes it")


def _check_positions(base: Sequence[Item], ours: Matching, theirs: Matching) -> None:
    """Refuse values whose meaning is their position, if both sides shift them."""

    def count(items: Sequence[Item]) -> int:
        return sum(1 for item in items if item.kind is ItemKind.POSITIONAL)

    left, right = (
        [
            (start, [item.compact for item in items if item.kind is ItemKind.POSITIONAL])
            for start, end, items in side.hunks
            if count(items) != count(base[start:end])
        ]
        for side in (ours, theirs)
    )
    if left and right and left != right:
        raise Unmergeable("both sides add or remove positional values, so their order would be a guess")
    # In `"-a", "1"` and `"-b", "1"`, the common element is not a repetition.
    first, second = (
        {item.compact for item in side.added if item.kind is ItemKind.ELEMENT} for side in (ours, theirs)
    )
    if first & second and first - second and second - first:
        raise Unmergeable("both sides add elements to a list, and only some are the same")


def _changed_kinds(syntax: Syntax, old: Item, new: Item) -> frozenset[ItemKind]:
    if not is_reformatted(syntax, old, new):
        return frozenset({old.kind})
    if (old.comments + old.tail).split() == (new.comments + new.tail).split():
        return frozenset()
    kind = old.kind if ATTRIBUTE.search(old.comments + new.comments) else ItemKind.PROSE
    return frozenset({kind})


def _edits(syntax: Syntax, base: ItemList, side: Matching) -> Iterator[_Edit]:
    starts = []
    ends = [0]
    for item in base.items:
        starts.append(ends[-1] + item.gap.count(b"\n"))
        ends.append(starts[-1] + item.content.count(b"\n"))
    starts.append(ends[-1] + 1)
    for hunk in side.hunks:
        kinds = frozenset(item.kind for item in (*base.items[hunk.start : hunk.end], *hunk.items))
        # The blank lines around a hunk count as its own.
        first = min(ends[hunk.start] + 1, starts[hunk.start])
        last = max(ends[hunk.end] + 1, starts[hunk.end])
        yield _Edit(first, last, kinds, hunk)
    for index, new in side.kept.items():
        if (old := base.items[index]).content != new.content:
            before = old.content.split(b"\n")
            after = new.content.split(b"\n")
            first = starts[index] + _common_lines(before, after)
            last = ends[index + 1] + 1 - _common_lines(before[::-1], after[::-1])
            kinds = _changed_kinds(syntax, old, new)
            yield _Edit(min(first, last), max(first, last), kinds, ItemHunk(index, index + 1, [new]), True)


def _common_lines(left: Sequence[bytes], right: Sequence[bytes]) -> int:
    differing = (count for count, (a, b) in enumerate(zip(left, right, strict=False)) if a != b)
    return next(differing, min(len(left), len(right)))
