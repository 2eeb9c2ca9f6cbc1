"""Writes the merged children of a syntax node as text, choosing the white space and commas between them."""

from collections.abc import Sequence
from functools import cached_property
from itertools import pairwise

from codeconvoy.workers.merge.structural.items import (
    BASE,
    OURS,
    THEIRS,
    Item,
    ItemKind,
    ItemList,
    Slot,
    Unmergeable,
    pick,
)

_DENSE = frozenset({ItemKind.IMPORT, ItemKind.FIELD, ItemKind.KEYWORD, ItemKind.ENTRY})


class ListWriter:
    """Writes a merged list. Items that are neighbours in a version keep the white space between them."""

    def __init__(self, versions: Sequence[ItemList], fallback: bytes, *, has_commas: bool = False) -> None:
        """`fallback` separates two items if no version shows how."""
        self._versions = versions
        self._fallback = fallback
        self._has_commas = has_commas
        self._next = {item: right for version in versions for item, right in pairwise(version.items)}
        self._previous = {right: item for item, right in self._next.items()}
        base, ours, theirs = map(_style, versions)
        self._is_restyled = has_commas and ours != theirs
        self._model = (
            THEIRS if theirs > ours or (theirs == ours == base and not versions[OURS].items) else OURS
        )
        """The side whose layout counts: that with more line breaks."""

    def write(self, slots: Sequence[Slot], items: Sequence[Item]) -> bytes:
        """Return the text of the list. `items` holds the merged item of each slot.

        Raises:
            Unmergeable: both sides changed the text around the items, or a comment would swallow code.
        """
        parts = [self._frame([version.head for version in self._versions])]
        is_in_comment = False
        has_blank = False
        separators = self._commas(items) if self._has_commas else [item.separator for item in items]
        for before, slot, item, separator in zip([None, *slots], slots, items, separators, strict=False):
            gap = self._gap(before, slot, has_blank=has_blank)
            _check_break(gap, is_in_comment=is_in_comment)
            parts += (gap, item.comments, item.text, separator, item.tail)
            is_in_comment = bool(item.tail) or (
                not item.node and item.text.startswith((b"#", b"//")) and self._has_commas
            )
            has_blank = not slot.base and (has_blank or gap.count(b"\n") > 1)
        foot = self._frame([version.foot for version in self._versions])
        _check_break(foot, is_in_comment=is_in_comment and bool(foot.strip()))
        return b"".join((*parts, foot))

    def _frame(self, texts: Sequence[bytes]) -> bytes:
        punctuation = b"() \t\r\n" if self._has_commas else b""
        bare = [text.translate(None, punctuation).strip() for text in texts]
        picked = pick(*texts)
        if (picked is None or self._is_restyled) and pick(*bare) == bare[self._model]:
            return texts[self._model]
        if picked is None:
            raise Unmergeable("both sides change the start of one list")
        return picked

    def _gap(self, before: Slot | None, slot: Slot, *, has_blank: bool) -> bytes:
        known = {
            side: item.gap
            for side, item in enumerate(slot)
            if item and (self._previous.get(item, item) is (before[side] if before else item))
        }
        model = self._versions[self._model].items or [slot.item]
        if self._is_restyled and self._model in known:
            return known[self._model]
        if self._is_restyled:
            if before:
                return self._inner_gap(model[-1])
            return model[0].gap
        if gaps := [gap for side, gap in known.items() if side != BASE]:
            if gaps[0] == known.get(BASE):
                return gaps[-1]
            return gaps[0]
        if before is None:
            return model[0].gap
        if before.item.kind is ItemKind.PROSE and before.item.rank > 0 and before.item in self._next:
            return self._next[before.item].gap  # the space below a heading belongs to the heading
        gap = max((self._inner_gap(item) for item in slot[OURS:] if item), key=lambda gap: gap.count(b"\n"))
        # Both sides have begun a group here. One blank line above it is enough.
        above = self._previous.get(slot.item)
        was_first = above is not None and above.kind is ItemKind.PROSE and above.rank > 0
        ends_long_entry = before.item.rank < slot.item.rank and before.item.gap.count(b"\n") > 1
        is_second = (was_first or (has_blank and not slot.base)) and not ends_long_entry
        if is_second and _is_dense(slot.item) and before.item.kind is slot.item.kind and not self._is_loose:
            return b"".join((gap + b".").splitlines(keepends=True)[-2:])[:-1]
        return gap

    @cached_property
    def _is_loose(self) -> bool:
        """Whether blank lines separate most of the bullets in the text."""
        gaps = [
            right.gap
            for left, right in self._next.items()
            if all(item.kind is ItemKind.PROSE and _is_dense(item) for item in (left, right))
        ]
        return 2 * len([gap for gap in gaps if gap.count(b"\n") > 1]) > len(gaps)

    def _inner_gap(self, item: Item) -> bytes:
        """Return the white space before an item that is not the first of the merged list."""
        if item in self._previous:
            return item.gap
        following = self._next.get(item)
        if following and item.kind is ItemKind.PROSE and item.rank > 0:
            return following.gap  # a heading gets as much space above it as below
        while following and item.kind is ItemKind.PROSE and following.rank < item.rank:
            following = self._next.get(following)
        if following and following.kind is item.kind and following.rank == item.rank:
            return following.gap
        if b"\n" in item.gap:
            return item.gap
        return self._fallback

    def _commas(self, items: Sequence[Item]) -> list[bytes]:
        members = _members(items)
        last = [
            b"".join(item.separator for item in _members(version.items)[-1:]) for version in self._versions
        ]
        if any(
            item.separator.strip() not in (b"", b",") for version in self._versions for item in version.items
        ):
            raise Unmergeable("a list has more than a comma between two members")
        commas = {item: item.separator or b"," for item in members}
        for item in members[-1:]:
            parent = item.node.parent if item.node else None
            is_tuple = parent is not None and parent.type.startswith("tuple")
            commas[item] = last[self._model] if self._is_restyled else pick(*last) or b""
            if is_tuple and len(members) == 1:
                commas[item] = b","
        return [commas.get(item, b"") for item in items]


def _members(items: Sequence[Item]) -> list[Item]:
    return [item for item in items if item.kind not in (ItemKind.PROSE, ItemKind.PART)]


def _style(listing: ItemList) -> tuple[bool, bool]:
    """Return whether a list starts on a new line, and whether each of its members does."""
    breaks = [b"\n" in item.gap for item in listing.items]
    return any(breaks[:1]), bool(breaks) and all(breaks)


def _is_dense(item: Item) -> bool:
    if item.kind is ItemKind.PROSE:
        return item.text.startswith((b"- ", b"* ", b":"))
    return item.kind in _DENSE and b"\n" not in item.content


def _check_break(gap: bytes, *, is_in_comment: bool) -> None:
    if is_in_comment and b"\n" not in gap:
        raise Unmergeable("one side adds a comment to a line that the other continues")
