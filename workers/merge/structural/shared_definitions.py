"""Finds the functions and classes that both sides of a merge have changed."""

from collections.abc import Iterator, Sequence

from tree_sitter import Node

from codeconvoy.workers.merge.structural.items import Item, ItemKind
from codeconvoy.workers.merge.structural.languages import Syntax
from codeconvoy.workers.merge.structural.matching import match

_MAX_TITLE = 60


def shared_definitions(syntax: Syntax, versions: Sequence[Sequence[Item]]) -> tuple[str, ...]:
    """Return the shared definitions' names, given the top-level items of the base, ours and theirs.

    Items with one name count as one definition, so a new overload is a change of its function.
    """
    base, *sides = versions
    ours, theirs = (dict(_changed(base, side)) for side in sides)
    return tuple(_title(item) for key, item in ours.items() if key in theirs and _is_code(syntax, item))


def _changed(base: Sequence[Item], side: Sequence[Item]) -> Iterator[tuple[bytes | int, Item]]:
    """Yield the edited and the new items, each with its name or else its index in the base."""
    matching = match(base, side)
    for index, item in matching.kept.items():
        if item.compact != base[index].compact:
            yield base[index].name or index, item
    yield from ((item.name, item) for item in matching.added if item.name)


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
