"""Describes the tree-sitter nodes of Kotlin for merges: which are lists, imports or definitions."""

import re
from collections.abc import Sequence
from itertools import takewhile

from tree_sitter import Node

from codeconvoy.workers.merge.languages.labels import (
    SOURCE,
    child_text,
    labelled,
    name_of,
    named,
    text_of,
)
from codeconvoy.workers.merge.languages.table import Syntax, each, kinds, types

_TYPES = "class_declaration object_declaration companion_object"
_FUNCTIONS = "function_declaration secondary_constructor"
_COLLECTION = re.compile(r"(?:list|set|array|(map))Of(?:NotNull)?$", re.IGNORECASE)
_WRAPPED_CONSTRUCTOR = re.compile(rb"(\bclass \w+(?:<[\w, :?]*>)?\r?)\n(?=[ \t]*(?:@?\w+ )*constructor\()")
"""In a nested class, the grammar ends the declaration at this line break."""


def _variable(node: Node) -> str:
    """Return the name of a property or parameter, after the receiver if it extends a type."""
    before = takewhile(lambda child: child.type not in ("=", ":"), node.children)
    parts = (
        text_of(part) for part in before if part.type.endswith(("_type", ".", "declaration", "identifier"))
    )
    return "".join(parts).partition(":")[0]


def _function(node: Node) -> str:
    """Label a function with its header, without the names of its parameters and their defaults."""
    parts = []
    for child in node.children:
        if child.type == "function_value_parameters":
            parameters = (text_of(one) for one in child.children if one.type.startswith("parameter"))
            parts.append(f"({','.join(text.split(':', 1)[-1] for text in parameters)})")
        elif child.type not in ("modifiers", "fun", "function_body", "block", "constructor_delegation_call"):
            parts.append(text_of(child))
    return "".join(parts)


def _import(node: Node) -> str:
    """Label the import of a class. Those of functions may share a name."""
    name = text_of(node.named_children[-1]).rpartition(".")[2]
    return f"{name}{SOURCE}{text_of(node)}" if name[:1].isupper() and not child_text(node, "*") else ""


def _refine(node: Node) -> str:
    """Tell the members of `listOf(a)` and `mapOf(a to b)` from other arguments."""
    callee = node.parent.parent.children[0] if node.parent and node.parent.parent else node
    if node.type == "value_argument" and (collection := _COLLECTION.search(text_of(callee))):
        return "map_entry" if collection[1] else "element"
    return node.type


def _continues(member: Sequence[Node], node: Node) -> bool:
    if node.parent and node.parent.type == "enum_class_body":
        return member[0].type == ";"
    return member[0].type in ("parameter", "parameter_modifiers") and node.type != ","


KOTLIN = Syntax(
    package="tree_sitter_kotlin",
    is_approximate=True,
    mask=lambda source: _WRAPPED_CONSTRUCTOR.sub(rb"\1 ", source),
    lists=kinds(STATEMENT="source_file class_body block lambda_literal", ELEMENT="when_expression"),
    comma_lists=kinds(
        POSITIONAL="function_value_parameters class_parameters value_arguments",
        PARAMETER="enum_class_body",
        ELEMENT="collection_literal delegation_specifiers",
    ),
    members=kinds(
        IMPORT="import",
        DEFINITION=f"{_TYPES} {_FUNCTIONS} type_alias",
        ELEMENT="element",
        KEYWORD="map_entry",
        PART="package_header",
    ),
    assignments=types("property_declaration assignment"),
    functions=types(f"{_FUNCTIONS} anonymous_function anonymous_initializer lambda_literal getter setter"),
    heads={"lambda_literal": "->"},
    pairs=types("value_argument"),
    overloads=types(_FUNCTIONS),
    targets={
        **each("property_declaration class_parameter enum_entry", _variable),
        "value_argument": lambda node: (
            (node.children[0].text or b"").decode(errors="replace").split(" to ")[0]
        ),
    },
    refine=_refine,
    continues=_continues,
    rules={
        **each("class_declaration object_declaration", named("class ")),
        **each(_FUNCTIONS, labelled(_function)),
        **each("property_declaration class_parameter enum_entry", labelled(_variable)),
        "companion_object": labelled(lambda node: "companion object"),
        "import": labelled(_import),
    },
    scopes=types("class_body enum_class_body class_parameters block lambda_literal"),
    holders=each(_TYPES, name_of),
    file_names=types("import"),
)
