"""Finds the top-level functions and classes that both sides of a structural merge have changed.

The agent whose work lands later has to confirm the merge of those.
"""

import re
from collections.abc import Iterator, Sequence
from itertools import zip_longest

from tree_sitter import Node

from codeconvoy.workers.merge.edits.renames import count_names, has_mostly_gone
from codeconvoy.workers.merge.languages.table import Syntax
from codeconvoy.workers.merge.structural.items import Item, ItemKind
from codeconvoy.workers.merge.structural.matching import match

_TOKEN = re.compile(rb"[\w\x80-\xff]+|[^\s,]")
_MAX_TITLE = 60


def shared_definitions(syntax: Syntax, versions: Sequence[Sequence[Item]], merged: bytes) -> tuple[str, ...]:
    """Name the definitions that both sides have changed, given the top-level items of base, ours and theirs.

    Items with one name count as one definition, so a new overload is a change of its function. A mere rename
    of an identifier does not count as a change, unless the `merged` file has new uses of the old name.
    """
    base, *sides = versions
    ours, theirs = (dict(_changed(base, side, merged)) for side in sides)
    return tuple(_title(item) for key, item in ours.items() if key in theirs and _is_code(syntax, item))


def _changed(base: Sequence[Item], side: Sequence[Item], merged: bytes) -> Iterator[tuple[bytes | int, Item]]:
    """Yield the edited and the new items, each with its name or else its index in the base."""
    matching = match(base, side)
    before, after = (count_names(item.content for item in items) for items in (base, side))
    result = count_names([merged])

    def is_renamed(old: bytes, new: bytes) -> bool:
        is_replaced = new in after and before[old] - after[old] > 1 and has_mostly_gone(old, before, after)
        return is_replaced and result[old] <= after[old]

    for index, item in matching.kept.items():
        if item.compact == base[index].compact:
            continue
        pairs = zip_longest(_list_tokens(base[index].node), _list_tokens(item.node), fillvalue=b"")
        replaced = [(old, new) for old, new in pairs if old != new]
        if not (replaced and all(is_renamed(old, new) for old, new in replaced)):
            yield base[index].name or index, item
    yield from ((item.name, item) for item in matching.added if item.name)


def _list_tokens(node: Node | None) -> list[bytes]:
    """Return the words and signs of a node, without its comments and the commas that formatters add."""
    if node is None or "comment" in node.type:
        return []
    if "string" in node.type or not node.children:
        return _TOKEN.findall(node.text or b"")
    return [token for child in node.children for token in _list_tokens(child)]


def _is_code(syntax: Syntax, item: Item) -> bool:
    """Return whether an item is a definition, or contains a function, as `const f = () => {}` does."""
    pending: list[Node] = [item.node] if item.node else []
    while pending and item.kind is not ItemKind.DEFINITION:
        if (node := pending.pop()).type in syntax.functions:
            return True
        pending += node.named_children
    return item.kind is ItemKind.DEFINITION


def _title(item: Item) -> str:
    return (item.name or item.text.partition(b"\n")[0]).decode(errors="replace").strip()[:_MAX_TITLE]
