"""Finds the functions of a source file."""

from typing import NamedTuple

from tree_sitter import Node

from codeconvoy.workers.merge.languages import detect_language, load_syntax
from codeconvoy.workers.merge.languages.labels import name_of, text_of
from codeconvoy.workers.merge.languages.parsing import parse
from codeconvoy.workers.merge.languages.table import Syntax

MAX_TITLE_CHARS = 60
_BINDINGS = ("name", "left", "key")
"""The fields of an assignment or a pair that name its value."""


class Function(NamedTuple):
    """A function, a method or a closure."""

    name: str
    """Its own, or that of the variable or key that holds it. Empty for an anonymous function."""
    owners: tuple[str, ...]
    """The names of the classes, modules and functions around it, the outermost first."""
    lines: range
    """Numbered from 0, with its decorators."""
    node: Node
    is_nested: bool
    """It is inside another function."""

    @property
    def title(self) -> str:
        """The function's name for messages, such as `Cart.total`.

        For an anonymous function, it is the start of the line on which the function begins.
        """
        if self.name:
            return ".".join((*self.owners, self.name))
        outer = self.node
        while outer.parent and outer.parent.parent and outer.parent.start_point.row == outer.start_point.row:
            outer = outer.parent
        return (outer.text or b"").partition(b"\n")[0].decode(errors="replace").strip()[:MAX_TITLE_CHARS]


def list_functions(path: str, content: bytes) -> list[Function]:
    """Return the functions of a file; none if its language is not supported, or it does not parse."""
    if not (language := detect_language(path)):
        return []
    syntax = load_syntax(language)
    root = parse(syntax, content) if syntax.functions else None
    pending: list[tuple[Node, tuple[str, ...], bool]] = [(root, (), False)] if root else []
    functions = []
    while pending:
        node, owners, is_nested = pending.pop()
        if node.type in syntax.functions:
            name = name_function(syntax, node)
            first = min(one.start_point.row for one in (node, *list_decorators(syntax, node)))
            functions.append(Function(name, owners, range(first, node.end_point.row + 1), node, is_nested))
            is_nested = True
        elif node.child_by_field_name("body") or node.type in syntax.holders.keys() - syntax.assignments:
            name = name_of(node) or (syntax.holders[node.type](node) if node.type in syntax.holders else "")
        else:
            name = ""
        if name and not _holds_function(syntax, node):
            owners = (*owners, name)
        pending += ((child, owners, is_nested) for child in reversed(node.named_children))
    return functions


def _holds_function(syntax: Syntax, node: Node) -> bool:
    value = node.child_by_field_name("value")
    return value is not None and value.type in syntax.functions


def name_function(syntax: Syntax, node: Node) -> str:
    """Return `f` for both `function f() {}` and `const f = () => {}`; empty if a function has no name."""
    name = syntax.targets.get(node.type, name_of)(node)
    holder = node.parent
    if name or holder is None or not (holder.type in syntax.assignments or holder.type == "pair"):
        return name
    return text_of(next(filter(None, map(holder.child_by_field_name, _BINDINGS)), None))


def list_decorators(syntax: Syntax, node: Node) -> list[Node]:
    """Return the decorators or attributes that the grammar has put in front of a function's node."""
    decorators: list[Node] = []
    while (earlier := node.prev_named_sibling) and earlier.type in syntax.marks | syntax.attributes:
        decorators.insert(0, node := earlier)
    return decorators
