"""Describes the tree-sitter nodes of JavaScript and TypeScript for merges: lists, imports and definitions."""

from collections.abc import Iterator, Sequence

from tree_sitter import Node

from codeconvoy.workers.merge.languages.labels import (
    Rule,
    by_field,
    find_names,
    labelled,
    name_of,
    named,
    text_of,
)
from codeconvoy.workers.merge.languages.table import Syntax, each, kinds, types

_BOUND = frozenset({"identifier", "shorthand_property_identifier_pattern"})
_WORDS = ("get", "set", "static")


def _variable(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    return find_names(node.child_by_field_name("name"), _BOUND)


def _member(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    """Label a member of a class or object. A signature is one of several overloads."""
    words = "".join(f"{child.type} " for child in node.children if child.type in _WORDS)
    is_signature = node.type.endswith("signature")
    yield f"{words}{name_of(node)}{text_of(node.child_by_field_name('parameters')) if is_signature else ''}"


def _import(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    """Return the name `a` of `import a`, `import * as a` or `import a = require("b")`."""
    return (text_of(child) for child in node.named_children if child.type == "identifier")


def _specifier(prefix: str) -> Rule:
    def labels(node: Node, marks: Sequence[Node]) -> Iterator[str]:
        yield prefix + text_of(node.child_by_field_name("alias") or node.child_by_field_name("name"))

    return labels


def _export(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    """Label a module's one `export default`. Overloads and interfaces may repeat it, so they get no label."""
    declared = node.child_by_field_name("declaration")
    is_type = declared is not None and declared.type in ("function_signature", "interface_declaration")
    if not is_type and any(child.type == "default" for child in node.children):
        yield "export default"


def _assignment(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    left = node.child_by_field_name("left")
    if left is not None and left.type == "member_expression":
        yield text_of(left)


def _both(first: Rule, second: Rule) -> Rule:
    """Return the rule of a node that declares both a type and a value."""

    def labels(node: Node, marks: Sequence[Node]) -> Iterator[str]:
        yield from first(node, marks)
        yield from second(node, marks)

    return labels


TYPESCRIPT = Syntax(
    package="tree_sitter_typescript",
    function="language_typescript",
    lists=kinds(
        STATEMENT="program statement_block",
        FIELD="class_body interface_body object_type",
        ELEMENT="switch_body",
    ),
    comma_lists=kinds(
        IMPORT="named_imports export_clause",
        POSITIONAL="formal_parameters arguments object object_pattern",
        PARAMETER="enum_body",
        ELEMENT="array",
    ),
    members=kinds(
        IMPORT="import_statement export_clause",
        DEFINITION="function_declaration generator_function_declaration class_declaration method_definition "
        "abstract_class_declaration interface_declaration type_alias_declaration enum_declaration",
        KEYWORD="pair shorthand_property_identifier pair_pattern shorthand_property_identifier_pattern "
        "object_assignment_pattern jsx_attribute",
        PARAMETER="optional_parameter",
        FIELD="enum_assignment",
        STATEMENT="class_static_block",
    ),
    wrappers=types("expression_statement export_statement lexical_declaration variable_declaration"),
    attributes=types("decorator"),
    assignments=types(
        "variable_declarator assignment_expression augmented_assignment_expression update_expression"
    ),
    functions=types(
        "function_declaration generator_function_declaration function_expression arrow_function "
        "method_definition"
    ),
    rules={
        "function_declaration": named(),
        "generator_function_declaration": named(),
        "function_signature": _member,
        "class_declaration": _both(named(), named("type ")),
        "abstract_class_declaration": _both(named(), named("type ")),
        "enum_declaration": _both(named(), named("type ")),
        "enum_body": named(),
        "enum_assignment": named(),
        "interface_declaration": named("type "),
        "type_alias_declaration": named("type "),
        "internal_module": named("namespace "),
        "variable_declarator": _variable,
        "method_definition": _member,
        "method_signature": _member,
        "abstract_method_signature": _member,
        "public_field_definition": _member,
        "property_signature": named(),
        "pair": named(field="key"),
        "shorthand_property_identifier": labelled(text_of),
        "import_clause": _import,
        "namespace_import": _import,
        "import_require_clause": _import,
        "import_specifier": _specifier(""),
        "export_specifier": _specifier("export "),
        "export_statement": _export,
        "assignment_expression": _assignment,
    },
    scopes=types(
        "statement_block class_body interface_body object_type object "
        "for_statement for_in_statement switch_body",
    ),
    holders={
        **each(
            """class_declaration abstract_class_declaration interface_declaration type_alias_declaration
            enum_declaration internal_module variable_declarator function_declaration""",
            name_of,
        ),
        "pair": by_field("key"),
        "assignment_expression": by_field("left"),
    },
    outermost=frozenset({"assignment_expression"}),
    file_names=None,
)
TSX = TYPESCRIPT._replace(function="language_tsx")
