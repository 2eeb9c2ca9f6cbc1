"""Reads the comments of a TOML file, so that they can be written again beside their settings."""

import tomllib
from collections.abc import Iterator

import tree_sitter_toml
from tree_sitter import Language, Node, Parser


def read_comments(text: str) -> dict[str, tuple[str, ...]]:
    """Return the comments above, inside and beside each entry of valid TOML, by its dotted key.

    Those after the last entry have the empty key.
    """
    root = Parser(Language(tree_sitter_toml.language())).parse(text.encode()).root_node
    entries = list(_entries(root))
    comments: dict[str, tuple[str, ...]] = {}
    for comment in _comments(root):
        key = next((key for key, last_row in entries if last_row >= comment.start_point[0]), "")
        comments[key] = (*comments.get(key, ()), _text(comment).removeprefix("#").strip())
    return comments


def _entries(parent: Node, prefix: str = "") -> Iterator[tuple[str, int]]:
    """Yield the key and the last row of each assignment, and of each table's header."""
    for node in parent.named_children:
        if node.type == "pair":
            yield prefix + _key(node), node.end_point[0]
        elif node.type == "table":
            yield _key(node), node.start_point[0]
            yield from _entries(node, f"{_key(node)}.")


def _key(entry: Node) -> str:
    """Return an entry's key without its quotes and spaces."""
    names = []
    table = tomllib.loads(f"[{_text(entry.named_children[0])}]")
    while table:
        name, table = table.popitem()
        names.append(name)
    return ".".join(names)


def _comments(node: Node) -> Iterator[Node]:
    if node.type == "comment":
        yield node
    for child in node.named_children:
        yield from _comments(child)


def _text(node: Node) -> str:
    return (node.text or b"").decode()
