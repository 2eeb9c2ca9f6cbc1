"""Gives each item its kind, name and rank, from the table of its language and from where it stands."""

import re
from collections.abc import Iterator, Sequence

from tree_sitter import Node

from codeconvoy.workers.resolution.structural.items import Item, Kind
from codeconvoy.workers.resolution.structural.languages import Syntax

_ORDERED_CLASS = re.compile(rb"dataclass|NamedTuple|Struct\b|@(?:attrs?\.|define|frozen)")
_DEPENDENCIES = re.compile(rb"dependenc|require|^(?:deps|extras|features|members|workspaces)$", re.IGNORECASE)
_PACKAGE = re.compile(rb"""(?:- +)?["']?(@?\w[\w./-]*+)(?!:)""")
_TEST = re.compile(rb"""(?:it|test|describe)(?:\.\w+)?\(\s*(["'`]).*?\1""")
_OWN_ATTRIBUTE = re.compile(rb"(?:self|this)\.#?\w+")
_RANKS = {"future_import_statement": -2, "table": 1, "table_array_element": 1, "enum_body_declarations": 1}
_NAME_FIELDS = ("alias", "name", "key", "left", "pattern", "field")


def classify(syntax: Syntax, parent: Node, items: Sequence[Item]) -> None:
    """Fill in `kind`, `name` and `rank` of the items of a node."""
    default = _default_kind(syntax, parent)
    assigned = _assigned_kind(syntax, parent) if default is Kind.STATEMENT else default
    for item in items:
        if item.node is None:
            continue
        node = core(syntax, item.node)
        if default is Kind.PART and node.type != "jsx_attribute":
            item.name = item.type.encode() if item.type in syntax.lists else b""
            continue
        item.kind = syntax.members.get(node.type, default)
        if item.kind is Kind.STATEMENT:
            item.kind = _statement_kind(syntax, item, node, assigned)
        elif item.kind is Kind.POSITIONAL:
            item.kind = _argument_kind(item, node, parent)
        elif node.type == "const_spec" and (b"iota" in item.words or not field(node, "value")):
            item.kind = Kind.PARAMETER
        item.name = _data_name(item, node) if syntax.is_data else _name(syntax, item, node)
        item.rank = _rank(item)


def core(syntax: Syntax, node: Node) -> Node:
    """Return what a node declares or does, without decorators, `export` or a semicolon."""
    while node.type in syntax.wrappers and (
        inner := [one for one in node.named_children if not one.is_extra]
    ):
        node = inner[-1]
    return node


def field(node: Node, *names: str) -> bytes:
    """Return the text of the first of these fields that a node has."""
    child = next(filter(None, map(node.child_by_field_name, names)), None)
    return (child.text or b"") if child else b""


def ancestors(node: Node) -> Iterator[Node]:
    """Yield the nodes around a node, the innermost first."""
    while node.parent is not None:
        yield (node := node.parent)


def class_header(body: Node) -> bytes:
    """Return the decorators and base classes of the Python class that has this body."""
    owner = body.parent
    if owner is None or owner.type != "class_definition" or owner.parent is None:
        return b""
    decorators = [one.text or b"" for one in owner.parent.children if one.type == "decorator"]
    return b" ".join((*decorators, field(owner, "superclasses")))


def target(node: Node) -> bytes:
    """Return the name that a node defines or assigns, or else its first part."""
    return field(node, *_NAME_FIELDS) or (node.named_children or [node])[0].text or b""


def _default_kind(syntax: Syntax, parent: Node) -> Kind:
    kind = syntax.lists.get(parent.type) or syntax.comma_lists.get(parent.type, Kind.PART)
    if syntax.is_data and kind is Kind.ELEMENT:
        keys = [_key(one) for one in ancestors(parent) if one.type.endswith(("pair", "table"))]
        return Kind.ENTRY if any(map(_DEPENDENCIES.search, keys[:2])) else kind
    if parent.parent and parent.type in ("list", "tuple"):
        return {b"__all__": Kind.IMPORT, b"__slots__": Kind.FIELD}.get(field(parent.parent, "left"), kind)
    return kind


def _assigned_kind(syntax: Syntax, block: Node) -> Kind:
    """Return the kind of an assignment to a plain name in a block."""
    if _ORDERED_CLASS.search(class_header(block)):
        return Kind.PARAMETER
    is_local = any(one.type in syntax.functions for one in ancestors(block))
    return Kind.STATEMENT if is_local else Kind.FIELD


def _statement_kind(syntax: Syntax, item: Item, node: Node, assigned: Kind) -> Kind:
    if item.node and field(item.node, "source"):
        return Kind.IMPORT
    if node.type == "string" and syntax.is_indented:
        return Kind.PROSE
    if _TEST.match(item.text) and not syntax.is_indented:
        return Kind.DEFINITION
    is_update = field(node, "operator") not in (b"", b"=") or node.type.startswith(("update", "inc", "dec"))
    if node.type not in syntax.assignments or is_update:
        return Kind.STATEMENT
    if _OWN_ATTRIBUTE.fullmatch(target(node)):
        return Kind.FIELD
    if item.text.endswith(b"auto()"):
        return Kind.PARAMETER
    return assigned if re.fullmatch(rb"[\w$]+", target(node)) else Kind.STATEMENT


def _argument_kind(item: Item, node: Node, parent: Node) -> Kind:
    if parent.type.endswith("parameters") and (field(node, "value") or item.text.startswith(b"**")):
        return Kind.PARAMETER
    # A tuple or a Go literal with one value on each line is a table rather than a record.
    return (
        Kind.ELEMENT if parent.type in ("tuple", "literal_value") and b"\n" in item.gap else Kind.POSITIONAL
    )


def _name(syntax: Syntax, item: Item, node: Node) -> bytes:
    match item.kind:
        case Kind.IMPORT:
            return field(item.node or node, "module_name", "source").strip(b"'\"")
        case Kind.DEFINITION if test := _TEST.match(item.text):
            return test[0]
        case Kind.DEFINITION:
            owner = field(node, "receiver", "trait").split()[-1:]
            return b" ".join((*owner, field(node, "name", "type")))
        case Kind.FIELD if node.type in syntax.lists:
            return b""
        case Kind.FIELD | Kind.KEYWORD | Kind.PARAMETER:
            return (item.text if node.type == "string" else target(node)).strip(b"'\"")
        case Kind.ELEMENT if re.search("case|match_arm|switch_", node.type):
            return b"default" if item.text.startswith(b"default") else target(node)
        case _:
            return item.type.encode() if item.kind is Kind.PART else b""


def _data_name(item: Item, node: Node) -> bytes:
    if node.type.endswith("pair") or node.type == "table":
        return _key(node)
    package = _PACKAGE.match(item.text) if item.kind is Kind.ENTRY else None
    return re.sub(rb"[_.]", b"-", package[1].lower()) if package else b""


def _key(node: Node) -> bytes:
    return target(node).strip(b"'\"")


def _rank(item: Item) -> int:
    if item.kind is Kind.PROSE:
        return -3
    if item.kind in (Kind.PARAMETER, Kind.POSITIONAL, Kind.KEYWORD) and item.text.startswith((b"*", b"..")):
        return 2 if item.text.startswith(b"**") else 1
    return _RANKS.get(item.type, -1 if item.kind in (Kind.IMPORT, Kind.POSITIONAL) else 0)
