"""Puts the items that two sides have kept and added into one order."""

import re
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from itertools import product

from codeconvoy.workers.merge.structural.items import (
    OWN_ATTRIBUTE,
    Item,
    ItemKind,
    ItemList,
    Slot,
    Unmergeable,
)
from codeconvoy.workers.merge.structural.matching import ItemHunk, Matching

_UNORDERED = frozenset(
    {ItemKind.IMPORT, ItemKind.DEFINITION, ItemKind.FIELD, ItemKind.KEYWORD, ItemKind.ENTRY}
)
_SORT_KEYS: tuple[Callable[[bytes], tuple[bool, bool, bytes]], ...] = (
    lambda text: (text.startswith(b"from "), False, text.lower()),
    lambda text: (not text.isupper(), not text[:1].isupper(), text.lower()),  # constants, classes, the rest
    lambda text: (False, False, text),
    lambda text: (False, False, re.sub(rb"^(?:from|import) (?:.* from )?", b"", text).lower()),
)


def combine(versions: Sequence[ItemList], ours: Matching, theirs: Matching) -> list[Slot]:
    """Put the children of a syntax node that the two sides have kept and added into one order.

    If both insert at one place, ours usually comes first. Imports and entries that were sorted stay sorted.

    Raises:
        Unmergeable: the edits overlap, or both sides add one name.
    """
    base = versions[0].items
    for left, right in product(ours.hunks, theirs.hunks):
        if left.start < right.end and right.start < left.end:
            _check_overlap(base, left, right)
    _check_moves(base, ours, theirs)
    starts = [{hunk.start: hunk for hunk in side.hunks} for side in (ours, theirs)]
    slots: list[Slot] = []
    for index in range(len(base) + 1):
        left, right = (side.get(index, ItemHunk(index, index, [])) for side in starts)
        slots += _join(versions, left, right)
        if index in ours.kept and index in theirs.kept:
            slots.append(Slot(base[index], ours.kept[index], theirs.kept[index]))
    return _pair_imports(list(_without_doubles(slots)))


def are_equal(left: Sequence[Item], right: Sequence[Item]) -> bool:
    return [item.content for item in left] == [item.content for item in right]


def _check_overlap(base: Sequence[Item], left: ItemHunk, right: ItemHunk) -> None:
    if are_equal(left.items, right.items) and (left.start == right.start or not left.items):
        return
    shared = base[max(left.start, right.start) : min(left.end, right.end)]
    if not shared:
        inserted = (left if left.start == left.end else right).items
        if not all(item.kind in _UNORDERED and not OWN_ATTRIBUTE.match(item.name) for item in inserted):
            raise Unmergeable(f"one side adds {inserted[0]} to a passage that the other removed or moved")
        return
    kinds = {item.kind for item in (*left.items, *right.items)}
    if kinds <= _UNORDERED and all(item.text == b"pass" for item in shared):
        return
    fewer, more = sorted(({item.content for item in hunk.items} for hunk in (left, right)), key=len)
    if not (fewer <= more and kinds <= (_UNORDERED if fewer else {ItemKind.IMPORT})):
        raise Unmergeable(f"both sides replace {shared[0]}")


def _check_moves(base: Sequence[Item], ours: Matching, theirs: Matching) -> None:
    """Refuse to bring back an item that one side has deleted, or to double one that both have moved."""
    left, right = (
        {item.name or item.compact: hunk.start for hunk in side.hunks for item in hunk.items}
        for side in (ours, theirs)
    )
    for index, item in enumerate(base):
        key = item.name or item.compact
        if index not in ours.kept and index not in theirs.kept and left.get(key) != right.get(key):
            raise Unmergeable(f"one side moves {item}, and the other moves or deletes it")


def _join(versions: Sequence[ItemList], ours: ItemHunk, theirs: ItemHunk) -> list[Slot]:
    """Order what the sides put at one place."""
    left = [Slot(None, item, None) for item in ours.items]
    right = [Slot(None, None, item) for item in theirs.items]
    if not (left and right):
        return left + right
    if are_equal(ours.items, theirs.items):
        return [Slot(None, *pair) for pair in zip(ours.items, theirs.items, strict=True)]
    kinds = {slot.item.kind for slot in left + right}
    if kinds in ({ItemKind.IMPORT}, {ItemKind.ENTRY}) and not any(
        slot.item.rank > 0 for slot in left + right
    ):
        groups = _paragraph(versions[1].items, ours.items), _paragraph(versions[2].items, theirs.items)
        for key in _SORT_KEYS if set(groups[0]) & set(groups[1]) else ():
            if all(group == sorted(group, key=key) for group in groups):
                return sorted(left + right, key=lambda slot: (slot.item.rank, key(_sort_text(slot.item))))
    if (ours.start == ours.end) != (theirs.start == theirs.end):  # an insertion precedes what is replaced
        if ours.start == ours.end:
            return left + right
        return right + left
    return list(_by_rank(deque(left), deque(right)))


def _sort_text(item: Item) -> bytes:
    if item.kind is ItemKind.ENTRY:
        return item.name
    return item.text.strip(b"'\";")


def _paragraph(items: Sequence[Item], run: Sequence[Item]) -> list[bytes]:
    """Return the texts between the blank lines around a run; none if it has a blank line itself."""
    first = items.index(run[0])
    last = items.index(run[-1])
    breaks = [
        i for i, item in enumerate(items) if item.gap.count(b"\n") > 1 or item.kind != items[i - 1].kind
    ]
    start = max((i for i in breaks if i <= first), default=0)
    end = min((i for i in breaks if i > first), default=len(items))
    if last < end:
        return [_sort_text(item) for item in items[start:end]]
    return []


def _by_rank(ours: deque[Slot], theirs: deque[Slot]) -> Iterator[Slot]:
    """Interleave two insertions only as far as the ranks demand. A common heading is written once."""
    while ours and theirs:
        left = ours[0].item
        right = theirs[0].item
        is_sentence = (
            left.kind is ItemKind.PROSE and left.words and not left.text.startswith((b"/// `", b"//! `"))
        )
        if left.content == right.content and (is_sentence or left.type == "keyword_separator"):
            yield Slot(None, ours.popleft().item, theirs.popleft().item)
            continue
        is_awaited = (
            left.kind is ItemKind.PROSE and left.name and any(slot.item.name == left.name for slot in theirs)
        )
        # Their line continues the paragraph that our next one would end.
        ends_paragraph = left.kind is right.kind is ItemKind.PROSE and left.gap.count(
            b"\n"
        ) > 1 == right.gap.count(b"\n")
        gives_way = right.rank == left.rank and (is_awaited or ends_paragraph)
        side = theirs if right.rank < left.rank or gives_way else ours
        rank = side[0].item.rank
        yield side.popleft()
        while side and side[0].item.rank < rank:
            yield side.popleft()
    yield from ours + theirs


def _without_doubles(slots: Sequence[Slot]) -> Iterator[Slot]:
    """Keep the first of two equal items that both sides add, if that is what both have meant."""
    seen: tuple[dict[bytes, list[Item]], ...] = ({}, {})
    for slot in slots:
        item = slot.item
        if (slot.ours and slot.theirs) or item.kind in (ItemKind.PROSE, ItemKind.PART):
            yield slot
            continue
        own, others = seen if slot.ours else seen[::-1]
        is_import = item.kind is ItemKind.IMPORT
        key = (b"" if is_import or item.is_overload else item.name) or item.compact.replace(b"'", b'"')
        if key not in others:
            own.setdefault(key, []).append(item)
            yield slot
        elif item.kind in (ItemKind.STATEMENT, ItemKind.POSITIONAL, ItemKind.PARAMETER) or not any(
            item.content == twin.content or (is_import and item.content == item.text and not twin.comments)
            for twin in others[key]
        ):
            raise Unmergeable(f"both sides add {item}")


def _pair_imports(slots: list[Slot]) -> list[Slot]:
    """Give one slot to the `from m import …` that each side has added for one module."""
    paired: list[Slot] = []
    waiting: dict[tuple[bytes, bool], int] = {}
    for slot in slots:
        item = slot.item
        if (
            item.type == "import_from_statement"
            and item.content == item.text
            and not (slot.ours and slot.theirs)
        ):
            if (at := waiting.pop((item.name, not slot.ours), None)) is not None:
                paired[at] = Slot(None, slot.ours or paired[at].ours, slot.theirs or paired[at].theirs)
                continue
            waiting[item.name, bool(slot.ours)] = len(paired)
        paired.append(slot)
    return paired
