"""Helpers for `Syntax.rules`, which list the names that a tree-sitter node defines, to find duplicates.

A rule yields a *label* for each name. Two equal labels in one scope are a duplicate. So a label also holds
whatever makes a repeated name legal: the parameters of an overload, as in `add(int)`, the receiver of a Go
method, a Rust `#[cfg]`, or a prefix such as `type` if types and values may share a name.
"""

import re
from collections.abc import Callable, Iterator, Sequence

from tree_sitter import Node

type Rule = Callable[[Node, Sequence[Node]], Iterator[str]]
"""The labels that a node defines. It is given the decorators or attributes in front of the node, too."""

SOURCE = " from "
"""Separates a label from the source of its import, if the same import may be repeated."""

_SPACE = re.compile(r"\s+")


def text_of(node: Node | None) -> str:
    """Return the source of a node, without white space and the quotes around it."""
    if node is None or node.text is None:
        return ""
    return _SPACE.sub("", node.text.decode("utf-8", "replace")).strip("\"'`")


def by_field(name: str) -> Callable[[Node], str]:
    return lambda node: text_of(node.child_by_field_name(name))


name_of = by_field("name")


def named(prefix: str = "", *, field: str = "name") -> Rule:
    """Return a rule that yields the names in a syntax node's `field`, each with `prefix`, except `_`."""

    def labels(node: Node, marks: Sequence[Node]) -> Iterator[str]:
        names = map(text_of, node.children_by_field_name(field))
        return (prefix + name for name in names if name not in ("", "_"))

    return labels


def find_names(node: Node | None, kinds: frozenset[str]) -> Iterator[str]:
    """Yield the text of each node of these types at or below `node`, such as `a` and `b` in `a, b = x`."""
    pending = [node] if node is not None else []
    while pending:
        current = pending.pop()
        if current.type in kinds:
            yield text_of(current)
        else:
            pending += reversed(current.named_children)


def child_text(node: Node, *kinds: str) -> str:
    """Return the joined source, without white space, of a node's children that have one of these types."""
    return "".join(text_of(child) for child in node.children if child.type in kinds)


def labelled(find: Callable[[Node], str]) -> Rule:
    """Return a rule that yields the one name that `find` reads from a node, unless it is empty or `_`."""
    return lambda node, marks: (label for label in [find(node)] if label not in ("", "_"))


def signature(parameters: Sequence[Node]) -> str:
    """Return `(int,T)` for `(int size, T fill = null)`: names and defaults don't distinguish overloads."""
    words = []
    for parameter in parameters:
        declared = parameter.child_by_field_name("name") or parameter.child_by_field_name("declarator")
        name = next(find_names(declared, frozenset({"identifier"})), "")
        words.append(text_of(parameter).partition("=")[0].removesuffix(name))
    return f"({','.join(words)})"
