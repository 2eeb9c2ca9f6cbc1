"""Decides which members of a list mean the same whatever is added next to them, and in whatever order.

Only these are merged without a check. The tests here name what is known to be harmless, and not what is known
to go wrong: any library can give a meaning to a decorator, a base class or a pair of options.
"""

import re
from collections.abc import Sequence
from itertools import product

from tree_sitter import Node

from codeconvoy.workers.merge.languages.table import Syntax, types
from codeconvoy.workers.merge.structural.annotations import annotations_of
from codeconvoy.workers.merge.structural.classify import core, field, is_dependency, values_of
from codeconvoy.workers.merge.structural.items import OWN_ATTRIBUTE, Item, ItemKind

_UNNAMED_IMPORT = re.compile(
    rb"""\*(?! as )|^import\s*["'][^"']*["']\s*;?$|(?:^|\s)[_.] +"|\bas _\b|^\#|^require"""
)
"""An import of all names, or for its side effects."""
_LITERAL = re.compile(
    rb"""-?(?:0|[1-9][\d_]*)(?:\.\d+)? | 0[xb][\da-fA-F_]+ | 1\ ?<<\ ?\d+ | "[^"]*" | '[^']*'
    | \[\] | \{\} | \(\) | None | null | nil | undefined | [Tt]rue | [Ff]alse""",
    re.VERBOSE,
)
"""Values that run no code, and that `claims` can compare."""
_PLAIN_TEST = re.compile(rb"(?:it|test|describe)(?:\.skip|\.todo)?\(")
_HOOK = re.compile(
    rb"__\w+|(?i:set_?up|tear_?down)\w*|pytest_\w+|init|TestMain"
    rb"|(?i:equals|(?:get)?hashCode|compareTo)|initialize|method_missing|included|inherited"
)
"""The names of functions that are called without being named."""
_TEST_CLASS = re.compile(rb"\((?:\w+\.)*\w*TestCase\)")
_ERROR_CLASS = re.compile(rb"[(\s](?:\w*(?:Error|Exception|Warning))\)?")
_HERITAGE = types(
    "class_heritage base_list base_clause base_class_clause delegation_specifiers inheritance_specifier"
)
_ORDERING = re.compile(rb"Ord\b|Encode|Borsh|Pod\b")
"""Derived traits for which the order of fields has a meaning."""


def is_independent(syntax: Syntax, item: Item) -> bool:
    """Return whether an import, definition or field is known to mean the same whatever is added beside it.

    A plain function does, but `from a import *` does not. Statements always count as independent here, since
    they have merge rules of their own.
    """
    if item.node is None:
        return True
    node = core(syntax, item.node)
    if not all(annotation.is_inert for annotation in annotations_of(syntax, item.node)):
        return False
    match item.kind:
        case ItemKind.IMPORT:
            is_go = item.type == "import_declaration" and item.text.endswith(b'"')
            import_text = item.text.removeprefix(b"import ") if is_go else item.text
            return not _UNNAMED_IMPORT.search(import_text)
        case ItemKind.DEFINITION:
            return _is_plain_definition(item, node)
        case ItemKind.FIELD:
            return _is_plain_field(syntax, item, node)
        case ItemKind.KEYWORD:
            return item.node.parent is not None and item.node.parent.type.endswith("_pattern")
        case ItemKind.ENTRY:
            return is_dependency(syntax, item)
        case _:
            return True


def are_related(ours: Sequence[Item], theirs: Sequence[Item]) -> bool:
    """Return whether two sides add names that differ only in spelling, or one defines what the other uses."""
    for left, right in product(ours, theirs):
        is_same = left.name == right.name and (not left.is_overload or left.text == right.text)
        if is_same or ItemKind.PROSE in (left.kind, right.kind):
            continue
        if left.kind is right.kind is not ItemKind.IMPORT and _folded(left.name) == _folded(right.name):
            return True
        if any(
            a.kind is ItemKind.DEFINITION and a.name in b.words for a, b in ((left, right), (right, left))
        ):
            return True
    return False


def _folded(name: bytes) -> bytes:
    return name.lower().translate(None, b"_-")


def _is_plain_definition(item: Item, node: Node) -> bool:
    if node.type == "call_expression":
        return bool(_PLAIN_TEST.match(item.text))
    if node.type in ("impl_item", "macro_definition") or _HOOK.fullmatch(field(node, "name")):
        return False
    bases = _bases(node)
    # A subclass may register itself, as a table, a command or a plugin does. So may an error with a code.
    is_error = _ERROR_CLASS.fullmatch(bases.removeprefix(b"extends")) and b"=" not in item.text
    return bool(not bases or _TEST_CLASS.fullmatch(bases) or is_error)


def _is_plain_field(syntax: Syntax, item: Item, node: Node) -> bool:
    values = [value.text or b"" for value in values_of(syntax, item) if value.type not in syntax.functions]
    if OWN_ATTRIBUTE.match(item.name):
        return all(_LITERAL.fullmatch(value) or re.fullmatch(rb"\$?\w+", value) for value in values)
    if not all(map(_LITERAL.fullmatch, values)):
        return False
    if node.type == "field_declaration" and not field(node, "name"):  # Go promotes what it embeds
        return False
    if node.type == "string":  # in `__slots__`
        return True
    # In Python, a variable of a module or class is often an option that a framework reads.
    if syntax.is_indented and values and not item.name.isupper():
        return False
    body = item.node.parent if item.node else None
    while body is not None and body.type in syntax.wrappers:
        body = body.parent
    return body is None or body.parent is None or _is_plain_owner(syntax, body.parent)


def _is_plain_owner(syntax: Syntax, owner: Node) -> bool:
    """Return whether nothing gives a meaning to the order of a type's fields."""
    if syntax.is_indented and _bases(owner):
        return False
    declared = owner.parent if owner.parent and owner.parent.type in syntax.wrappers else owner
    return all(
        annotation.is_inert and not _ORDERING.search(annotation.arguments)
        for annotation in annotations_of(syntax, declared)
    )


def _bases(node: Node) -> bytes:
    heritage = (child.text or b"" for child in node.children if child.type in _HERITAGE)
    return field(node, "superclasses", "superclass") or b"".join(heritage)
