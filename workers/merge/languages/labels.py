"""Helpers for the rules that give a label to each name that a node defines.

A label holds what distinguishes legal duplicates: the parameters of an overload, the receiver of a method,
the condition of a variant, or the kind of name where types and values have names of their own.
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
    """Return the rule of a node with one or several names. `_` does not count as a name."""

    def labels(node: Node, marks: Sequence[Node]) -> Iterator[str]:
        names = map(text_of, node.children_by_field_name(field))
        return (prefix + name for name in names if name not in ("", "_"))

    return labels


def find_names(node: Node | None, kinds: frozenset[str]) -> Iterator[str]:
    """Yield the names in a pattern that takes a value apart."""
    pending = [node] if node is not None else []
    while pending:
        current = pending.pop()
        if current.type in kinds:
            yield text_of(current)
        else:
            pending += reversed(current.named_children)


def child_text(node: Node, *kinds: str) -> str:
    """Return the source of the children of some types."""
    return "".join(text_of(child) for child in node.children if child.type in kinds)


def labelled(find: Callable[[Node], str]) -> Rule:
    """Return the rule of a node with at most one label."""
    return lambda node, marks: (label for label in [find(node)] if label not in ("", "_"))


def signature(parameters: Sequence[Node]) -> str:
    """Return `(int,T)` for `(int size, T fill = null)`: names and defaults don't distinguish overloads."""
    words = []
    for parameter in parameters:
        declared = parameter.child_by_field_name("name") or parameter.child_by_field_name("declarator")
        name = next(find_names(declared, frozenset({"identifier"})), "")
        words.append(text_of(parameter).partition("=")[0].removesuffix(name))
    return f"({','.join(words)})"
