"""Merges docstrings, comments, documentation and changelogs by lines and sentences."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import pairwise, permutations, takewhile

from codeconvoy.schemas.parts.merge_rules import MergeRule
from codeconvoy.workers.merge.languages.changelogs import starts_release
from codeconvoy.workers.merge.lines.text_merge import merge_text
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.structural.claims import check_claims
from codeconvoy.workers.merge.structural.items import (
    OURS,
    THEIRS,
    Item,
    ItemKind,
    ItemList,
    Slot,
    Unmergeable,
    pick,
)
from codeconvoy.workers.merge.structural.layout import ListWriter
from codeconvoy.workers.merge.structural.matching import match
from codeconvoy.workers.merge.structural.sequences import combine
from codeconvoy.workers.merge.structural.syntax import MAX_ITEMS

_UNIT = re.compile(
    rb"""
      (?P<fence>`{3,}+|~{3,}+) (?s:.*?) (?:(?P=fence)|\Z)  # code is never interleaved
    | \A---\r?\n (?s:.*?) \n---                             # nor is front matter
    | >>>[^\r\n]* (?:\r?\n[ \t]*\S[^\r\n]*)*                # or a doctest
    | (?P<hashes>\#{1,6})[ ][^\r\n]*
    | (?<![^\n \t])[\w(\[`][^\r\n]{0,200}+\r?\n[ \t]* (?P<underline>[=~^+*-])(?P=underline){2,}(?![^\r\n])
    | (?:[-*+|/\#]|\d+\.)[^\r\n]*                           # a bullet, a row or a comment
    | \S[^\r\n]*? (?:(?<=[a-z)`][.!?])(?=[ ]+[A-Z])|(?![^\r\n]))
    """,
    re.VERBOSE,
)
_DOCTEST = re.compile(rb">>> .*")
_QUOTED = re.compile(rb"([rRuU]?(\"{3}|'{3}))(.*)\2", re.DOTALL)
_RELEASE = re.compile(rb"\d\.\d|unreleased", re.IGNORECASE)
_SENTENCE_WORDS = 6
"""The fewest words that count as a sentence. Shorter lines, such as `.. versionadded:: 2.1`, may repeat."""
_TOP_HEADING = 6
_SAME_LINE = -1_000
"""The rank of a sentence that continues a line. Lines rank by their indentation, and headings above 0."""


def merge_prose(texts: Sequence[bytes], line_break: bytes) -> bytes:
    """Merge three versions of a text sentence by sentence. `texts` are the base, ours and theirs.

    `line_break` is a newline, followed by the indentation of the text's first line.

    Raises:
        Unmergeable: both sides change one sentence.
    """
    versions = [_split(text, line_break) for text in texts]
    return _write(versions, _combine(versions), line_break)


def prose_rules(texts: Sequence[bytes]) -> set[MergeRule]:
    """Return the merge rules to report for three versions of a text: `prose`, and perhaps `statements`.

    `statements` is added if both sides change the `>>>` lines differently, since the doctests of one text run
    as one program.
    """
    base, ours, theirs = (_DOCTEST.findall(text) for text in texts)
    has_code = len({tuple(base), tuple(ours), tuple(theirs)}) == len(texts)
    if has_code:
        return {MergeRule.PROSE, MergeRule.STATEMENTS}
    return {MergeRule.PROSE}


def merge_docstring(texts: Sequence[bytes], line_break: bytes) -> bytes:
    """Merge three versions of a triple-quoted string sentence by sentence, keeping the quotes."""
    matches = [quoted for text in texts if (quoted := _QUOTED.fullmatch(text))]
    opening = pick(*(quoted[1] for quoted in matches)) if len(matches) == len(texts) else None
    if opening is None:
        raise Unmergeable("both sides change one string")
    return opening + merge_prose([quoted[3] for quoted in matches], line_break) + opening[-3:]


def merge_changelog(texts: Sequence[bytes], line_break: bytes) -> bytes:
    """Merge a changelog sentence by sentence, unless a new entry would end up in another release."""
    versions = [_split(text, line_break) for text in texts]
    for text, version in zip(texts, versions, strict=True):
        _rank_plain_headings(text, version.items)
    base, ours, theirs = ({item.name for item in version.items if _is_release(item)} for version in versions)
    if ours - base - theirs and theirs - base - ours:
        raise Unmergeable("both sides add a release")
    versions[0] = _without_needed_headings(versions)
    slots = _combine(versions)
    merged = list(_releases([_merged(slot) for slot in slots]))
    for side in (OURS, THEIRS):
        chosen = dict(zip(versions[side].items, _releases(versions[side].items), strict=True))
        for slot, release in zip(slots, merged, strict=True):
            if not slot.base and (item := slot[side]) and chosen[item] != release:
                raise Unmergeable(f"{item} would move to another release")
    return _write(versions, slots, line_break)


def _rank_plain_headings(text: bytes, items: Sequence[Item]) -> None:
    """Make headings of lines such as `Version 1.2`, unless the changelog marks its releases."""
    if any(map(_is_release, items)):
        return
    for item in items:
        if starts_release(text, item.start):
            item.rank = _TOP_HEADING
            item.name = item.text


def _without_needed_headings(versions: Sequence[ItemList]) -> ItemList:
    """Return the base without the heading of a section that one side removes, and the other adds to.

    The heading then counts as new, and so stays above the new entries.
    """
    base = versions[0]
    kept = {side: match(base.items, versions[side].items).kept for side in (OURS, THEIRS)}
    needed = set()
    for index, heading in enumerate(base.items):
        if heading.rank <= 0 or _is_release(heading):
            continue
        section = range(index, index + 1 + len(_entries_below(heading, base)))
        for remover, adder in permutations(kept):
            if kept[remover].keys().isdisjoint(section) and index in kept[adder]:
                entries = _entries_below(kept[adder][index], versions[adder])
                if set(entries).difference(kept[adder].values()):
                    needed.add(heading)
    return base._replace(items=[item for item in base.items if item not in needed])


def _entries_below(heading: Item, text: ItemList) -> list[Item]:
    following = text.items[text.items.index(heading) + 1 :]
    return list(takewhile(lambda item: item.rank < heading.rank, following))


def _split(text: bytes, line_break: bytes) -> ItemList:
    items = list[Item]()
    at = 0
    for piece in _UNIT.finditer(text):
        gap = text[at : piece.start()]
        unit = piece[0]
        lines = (gap if items else line_break + gap).split(b"\n")
        rank = -len(lines[-1]) if len(lines) > 1 else _SAME_LINE
        if piece["underline"]:
            rank = _TOP_HEADING - b"=-~^+*".index(piece["underline"])
        elif piece["hashes"] and not rank:
            rank = 7 - len(piece["hashes"])
        name = unit if rank > 0 or unit.endswith(b":") else b""
        items.append(Item(ItemKind.PROSE, gap, unit, piece.start(), name=name, rank=rank))
        at = piece.end()
        if len(items) > MAX_ITEMS:
            raise Unmergeable(f"a text has more than {MAX_ITEMS} lines and sentences")
    return ItemList(b"", items, text[at:])


def _combine(versions: Sequence[ItemList]) -> list[Slot]:
    base = versions[0].items
    ours, theirs = (match(base, side.items) for side in versions[1:])
    for index in sorted(ours.kept.keys() ^ theirs.kept.keys()):
        if (ours.kept.get(index) or theirs.kept[index]).compact != base[index].compact:
            raise Unmergeable(f"both sides change {base[index]}")
    slots = list(_without_repeats(combine(versions, ours, theirs)))
    headings = [number for number, slot in enumerate(slots) if slot.item.rank > 0]
    for start, end in pairwise((0, *headings, len(slots))):
        section = slots[start:end]
        check_claims(None, [slot.base for slot in section if slot.base], section)
    return slots


def _without_repeats(slots: Sequence[Slot]) -> Iterator[Slot]:
    """Keep a bullet once if both sides add it to one section, and refuse other repeated sentences."""
    added: dict[bytes, bool] = {}
    owner: Slot | None = None
    for slot, following in zip(slots, [*slots[1:], None], strict=False):
        item = slot.item
        is_ours = bool(slot.ours)
        is_common = bool(slot.ours and slot.theirs)
        if item.name:
            added.clear()
        # Two new entries may well end alike, as in "The default is None."
        is_continuation = owner is not None and item.rank < owner.item.rank
        if is_common:
            owner = None
        elif not is_continuation:
            owner = slot
        if is_common or is_continuation or added.setdefault(item.text, is_ours) == is_ours:
            yield slot
        elif item.text.startswith(b"- " if item.rank else (b"- ", b"* ")):
            if following and following.item.rank < item.rank:
                raise Unmergeable(f"both sides add {item}")
        elif item.words.total() >= _SENTENCE_WORDS:
            raise Unmergeable(f"both sides add {item}")
        else:
            yield slot


def _write(versions: Sequence[ItemList], slots: Sequence[Slot], line_break: bytes) -> bytes:
    return ListWriter(versions, line_break).write(slots, [_merged(slot) for slot in slots])


def _merged(slot: Slot) -> Item:
    if slot.base is None:
        return slot.item
    text = merge_text(Sides(*(item.text for item in slot if item)))
    if text is None:
        raise Unmergeable(f"both sides change {slot.base}")
    if text == slot.item.text:
        return slot.item
    return replace(slot.item, text=text)


def _is_release(item: Item) -> bool:
    return item.rank > 0 and bool(_RELEASE.search(item.text))


def _releases(items: Sequence[Item]) -> Iterator[bytes]:
    release = b""
    for item in items:
        release = item.text if _is_release(item) else release
        yield release
