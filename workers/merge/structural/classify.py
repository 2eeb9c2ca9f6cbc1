"""Classifies the children of a syntax node for the structural merge, as imports, fields and so on.

Each child also gets the name by which it is matched between versions, and a rank that orders insertions.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise, takewhile

from tree_sitter import Node

from codeconvoy.workers.merge.languages.labels import child_text
from codeconvoy.workers.merge.languages.table import Syntax
from codeconvoy.workers.merge.structural.items import OWN_ATTRIBUTE, Item, ItemKind

_ORDERED_CLASS = re.compile(rb"dataclass|NamedTuple|Struct\b|@(?:attrs?\.|define|frozen)")
_DEPENDENCIES = re.compile(rb"dependenc|require|^(?:deps|extras|features|members|workspaces)$", re.IGNORECASE)
_PACKAGE_TABLES = re.compile(
    rb"(?i)(?:^|\.)(?:(?:dev|peer|optional|build)-?)?(?:dependencies|dependency-groups|require(?:-dev)?)$"
)
_PACKAGE_LISTS = (b"requires", b"deps", b"members", b"workspaces")
_PACKAGE = re.compile(rb"""(?:- +)?["']?(@?\w[\w./-]*+)(?!:)""")
_TEST = re.compile(rb"""(?:it|test|describe)(?:\.\w+)?\(\s*(["'`]).*?\1""")
_RANKS = {
    "future_import_statement": -2,
    "table": 1,
    "table_array_element": 1,
    "enum_body_declarations": 1,
    "keyword_parameter": 1,
    "block_parameter": 3,
}
_NAME_FIELDS = ("alias", "name", "key", "left", "pattern", "field")


def classify(syntax: Syntax, parent: Node, list_type: str, items: Sequence[Item]) -> None:
    default = _default_kind(syntax, parent, list_type)
    assigned = _assigned_kind(syntax, parent) if default is ItemKind.STATEMENT else default
    for item in items:
        if item.node is None:
            continue
        node = core(syntax, item.node)
        if default is ItemKind.PART and node.type not in ("jsx_attribute", "decorator"):
            item.name = item.type.encode() if item.type in syntax.lists else b""
            continue
        refined = syntax.refine(node)
        item.is_section = refined in syntax.sections
        if item.is_section or node.type == ";":
            continue
        item.is_overload = node.type in syntax.overloads
        item.kind = syntax.members.get(refined, default)
        if has_key(syntax, node):
            item.kind = ItemKind.KEYWORD
        elif item.kind is ItemKind.STATEMENT:
            item.kind = _statement_kind(syntax, item, node, assigned)
        elif item.kind is ItemKind.POSITIONAL:
            item.kind = _argument_kind(item, node, list_type)
        elif node.type == "const_spec" and (b"iota" in item.words or not field(node, "value")):
            item.kind = ItemKind.PARAMETER
        item.name = _data_name(item, node) if syntax.is_data else _name(syntax, item, node)
        item.rank = _rank(item)


def core(syntax: Syntax, node: Node) -> Node:
    """Return the declaration or expression in a syntax node, without decorators, `export` or semicolon."""
    while node.type in syntax.wrappers and (
        inner := [child for child in node.named_children if not child.is_extra]
    ):
        node = inner[-1]
    return node


def field(node: Node, *names: str) -> bytes:
    child = next(filter(None, map(node.child_by_field_name, names)), None)
    if child:
        return child.text or b""
    return b""


def has_key(syntax: Syntax, node: Node) -> bool:
    return node.type in syntax.pairs and node.child_count > 2 and node.children[1].type in ("=", "=>", ":")


def ancestors(node: Node) -> Iterator[Node]:
    """Yield the nodes around a node, the innermost first."""
    while node.parent is not None:
        yield (node := node.parent)


def class_header(body: Node) -> bytes:
    owner = body.parent
    if owner is None or owner.type != "class_definition" or owner.parent is None:
        return b""
    decorators = [child.text or b"" for child in owner.parent.children if child.type == "decorator"]
    return b" ".join((*decorators, field(owner, "superclasses")))


def target(syntax: Syntax, node: Node) -> bytes:
    """Return the name that a syntax node defines or assigns, or else the text of its first child."""
    if find := syntax.targets.get(node.type):
        return find(node).encode()
    return field(node, *_NAME_FIELDS) or (node.named_children or [node])[0].text or b""


def values_of(syntax: Syntax, item: Item) -> list[Node]:
    """Return the values that an item gives to its names. Only Go declares several in one item."""
    values = []
    pending = [core(syntax, item.node)] if item.node else []
    while pending:
        node = pending.pop()
        if node.type in ("const_declaration", "var_spec_list"):
            pending += node.named_children
        elif value := next(
            filter(None, map(node.child_by_field_name, ("value", "right", "arguments"))), None
        ):
            values.append(value)
        elif node.type in ("pair", "jsx_attribute"):
            values += [child for child in node.named_children[1:] if not child.is_extra]
        elif declarator := node.child_by_field_name("declarator"):
            pending.append(declarator)
        else:
            parts = item.parts or node.children
            values += [
                part
                for sign, part in pairwise(parts)
                if sign.type in ("=", "=>") or part.type == "value_arguments"
            ]
    return [_unwrapped(value) for value in values]


def is_dependency(syntax: Syntax, item: Item) -> bool:
    """Return whether an item of a data file is a package's dependency, or a whole list of them."""
    if not syntax.is_data or item.kind is not ItemKind.ENTRY or item.node is None:
        return False
    around = (item.node, *ancestors(item.node))
    if item.type.endswith(("pair", "table")):  # the keys of a list's member are options
        keys = _keys(takewhile(lambda ancestor: not ancestor.type.endswith(("array", "sequence")), around))
    elif (keys := _keys(around)) and keys[0] in _PACKAGE_LISTS:
        return True
    return any(map(_PACKAGE_TABLES.search, keys[:2]))


def _keys(nodes: Iterable[Node]) -> list[bytes]:
    return [_key(node) for node in nodes if node.type.endswith("pair") or node.type == "table"]


def _unwrapped(value: Node) -> Node:
    while value.type in ("expression_list", "literal_element") and value.named_child_count == 1:
        value = value.named_children[0]
    return value


def _default_kind(syntax: Syntax, parent: Node, list_type: str) -> ItemKind:
    kind = syntax.lists.get(list_type) or syntax.comma_lists.get(list_type, ItemKind.PART)
    if syntax.is_data and kind is ItemKind.ELEMENT:
        if any(map(_DEPENDENCIES.search, _keys(ancestors(parent))[:2])):
            return ItemKind.ENTRY
        return kind
    if parent.parent and parent.type in ("list", "tuple"):
        return {b"__all__": ItemKind.IMPORT, b"__slots__": ItemKind.FIELD}.get(
            field(parent.parent, "left"), kind
        )
    return kind


def _assigned_kind(syntax: Syntax, block: Node) -> ItemKind:
    is_struct = block.parent is not None and child_text(block.parent, "struct")
    if is_struct or _ORDERED_CLASS.search(class_header(block)):
        return ItemKind.PARAMETER
    is_local = any(
        node.type in syntax.functions or node.type == "do_block" for node in (block, *ancestors(block))
    )
    if is_local:
        return ItemKind.STATEMENT
    return ItemKind.FIELD


def _statement_kind(syntax: Syntax, item: Item, node: Node, assigned: ItemKind) -> ItemKind:
    if item.node and field(item.node, "source"):
        return ItemKind.IMPORT
    if node.type == "string" and syntax.is_indented:
        return ItemKind.PROSE
    if _TEST.match(item.text) and not syntax.is_indented:
        return ItemKind.DEFINITION
    is_update = field(node, "operator") not in (b"", b"=") or node.type.startswith(("update", "inc", "dec"))
    if node.type not in syntax.assignments or is_update:
        return ItemKind.STATEMENT
    if OWN_ATTRIBUTE.fullmatch(target(syntax, node)):
        return ItemKind.FIELD
    if item.text.endswith(b"auto()"):
        return ItemKind.PARAMETER
    if re.fullmatch(rb"[\w$]+", target(syntax, node)):
        return assigned
    return ItemKind.STATEMENT


def _argument_kind(item: Item, node: Node, list_type: str) -> ItemKind:
    has_default = any(part.type == "=" for part in item.parts or node.children)
    if "parameter" in list_type and (has_default or item.text.startswith(b"**")):
        return ItemKind.PARAMETER
    # A tuple or a similar literal with one value on each line is a table rather than a record.
    if list_type in ("tuple", "literal_value", "initializer_list", "string_array") and b"\n" in item.gap:
        return ItemKind.ELEMENT
    return ItemKind.POSITIONAL


def _name(syntax: Syntax, item: Item, node: Node) -> bytes:
    match item.kind:
        case ItemKind.IMPORT:
            return field(item.node or node, "module_name", "source").strip(b"'\"")
        case ItemKind.DEFINITION if test := _TEST.match(item.text):
            return test[0]
        case ItemKind.DEFINITION if node.type in syntax.targets:
            return target(syntax, node)
        case ItemKind.DEFINITION:
            owner = field(node, "receiver", "trait").split()[-1:]
            return b" ".join((*owner, field(node, "name", "type")))
        case ItemKind.FIELD if node.type in syntax.lists:
            return b""
        case ItemKind.KEYWORD if item.parts:
            return node.text or b""
        case ItemKind.FIELD | ItemKind.KEYWORD | ItemKind.PARAMETER:
            return (item.text if node.type == "string" else target(syntax, node)).strip(b"'\"")
        case ItemKind.ELEMENT if re.search("case|^match_.*(?:arm|expression)|switch_|when", node.type):
            if item.text.startswith(b"default"):
                return b"default"
            return target(syntax, node)
        case _:
            if item.kind is ItemKind.PART:
                return item.type.encode()
            return b""


def _data_name(item: Item, node: Node) -> bytes:
    if node.type.endswith("pair") or node.type == "table":
        return _key(node)
    package = _PACKAGE.match(item.text) if item.kind is ItemKind.ENTRY else None
    if package:
        return re.sub(rb"[_.]", b"-", package[1].lower())
    return b""


def _key(node: Node) -> bytes:
    return (field(node, "key") or (node.named_children or [node])[0].text or b"").strip(b"'\"")


def _rank(item: Item) -> int:
    if item.kind is ItemKind.PROSE:
        return -3
    if item.kind in (ItemKind.PARAMETER, ItemKind.POSITIONAL, ItemKind.KEYWORD) and item.text.startswith(
        (b"*", b"..")
    ):
        if item.text.startswith(b"**"):
            return 2
        return 1
    default_rank = -1 if item.kind in (ItemKind.IMPORT, ItemKind.POSITIONAL) else 0
    return _RANKS.get(item.type, default_rank)
