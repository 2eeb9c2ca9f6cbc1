"""Describes the tree-sitter nodes of Swift for merges: which are lists, imports or definitions.

In this grammar, a struct, an enum and an extension are each a `class_declaration`, too.
"""

import re
from collections.abc import Sequence

from tree_sitter import Node

from codeconvoy.workers.merge.languages.labels import (
    child_text,
    labelled,
    name_of,
    named,
    text_of,
)
from codeconvoy.workers.merge.languages.table import Syntax, each, kinds, types

_FUNCTIONS = "function_declaration init_declaration subscript_declaration protocol_function_declaration"
_EMPTY_TUPLE = re.compile(rb"([(,:=] ?|\bin |\breturn )\(\)(?=\s*[,)}])")
"""A value that the grammar lacks."""


def _prefix(node: Node) -> str:
    return "static " if re.search("static|class", child_text(node, "modifiers", "class")) else ""


def _function(node: Node) -> str:
    """Label a function with its header: even the result, `async` or a constraint makes an overload."""
    skipped = ("modifiers", "func", "=", "function_body", "computed_property")
    defaults = node.children_by_field_name("default_value")
    parts = []
    for child in node.children:
        if child.type == "parameter":  # callers don't see its second name
            parts.append(f"{text_of(child.children[0])}:{text_of(child).partition(':')[2]}")
        elif child.type not in skipped and child not in defaults:
            parts.append(text_of(child))
    return _prefix(node) + "".join(parts)


def _property(node: Node) -> str:
    return _prefix(node) + name_of(node) if name_of(node).isidentifier() else ""


def _continues(member: Sequence[Node], node: Node) -> bool:
    """Join a function's parameters, a parameter with its default, and a key with its value."""
    parent = node.parent.type if node.parent else ""
    if member[0].type == "(":
        return parent in _FUNCTIONS.split() and member[-1].type != ")"
    is_member = member[0].type == "parameter" or (parent == "dictionary_literal" and member[0].type != ",")
    return is_member and node.type != ","


SWIFT = Syntax(
    package="tree_sitter_swift",
    is_approximate=True,
    has_preprocessor=True,
    mask=lambda source: _EMPTY_TUPLE.sub(rb"\1__", source),
    lists=kinds(
        STATEMENT="source_file class_body enum_class_body protocol_body statements",
        ELEMENT="switch_statement",
    ),
    comma_lists=kinds(
        POSITIONAL="parameters value_arguments", KEYWORD="dictionary_literal", ELEMENT="array_literal"
    ),
    members=kinds(
        IMPORT="import_declaration",
        DEFINITION=f"{_FUNCTIONS} class_declaration protocol_declaration typealias_declaration",
        FIELD="protocol_property_declaration",
        PARAMETER="enum_entry",
    ),
    blocks=types("statements"),
    assignments=types("property_declaration assignment"),
    functions=types(f"{_FUNCTIONS} lambda_literal computed_property"),
    pairs=types("value_argument"),
    sections=types("directive"),
    overloads=types(f"{_FUNCTIONS} class_declaration"),
    annotations=types("attribute"),
    continues=_continues,
    rules={
        **each(_FUNCTIONS, labelled(_function)),
        **each("protocol_declaration typealias_declaration", labelled(name_of)),
        "class_declaration": labelled(lambda node: "" if child_text(node, "extension") else name_of(node)),
        "property_declaration": labelled(_property),
        "enum_entry": named("case "),
    },
    scopes=types("statements protocol_body"),
    holders={"class_declaration": lambda node: name_of(node) + child_text(node, "type_constraints")},
)
