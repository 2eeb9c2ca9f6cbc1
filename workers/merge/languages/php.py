"""Describes the tree-sitter nodes of PHP for merges: which are lists, imports or definitions."""

from tree_sitter import Node

from codeconvoy.workers.merge.languages.labels import by_field, child_text, labelled, name_of, named, text_of
from codeconvoy.workers.merge.languages.table import Syntax, each, kinds, types

_TYPES = "class_declaration interface_declaration trait_declaration enum_declaration"
_FUNCTIONS = "function_definition method_declaration"


def _import(node: Node) -> str:
    """Label an import. Functions and constants have names apart from those of classes."""
    statement = node.parent or node
    if statement.type == "namespace_use_group":
        statement = statement.parent or statement
    kind = by_field("type")(node) or by_field("type")(statement)
    name = text_of(node.named_children[-1]).rpartition("\\")[2]
    return f"{kind} {name}".strip()


def _key(node: Node) -> str:
    key = node.children[0]
    is_literal = key.type in ("string", "encapsed_string", "integer") and child_text(node, "=>")
    return (key.text or b"").decode(errors="replace").strip("'\"") if is_literal else ""


PHP = Syntax(
    package="tree_sitter_php",
    function="language_php",
    is_approximate=True,
    lists=kinds(
        STATEMENT="program compound_statement declaration_list enum_declaration_list case_statement",
        ELEMENT="switch_block",
    ),
    comma_lists=kinds(
        IMPORT="namespace_use_group",
        POSITIONAL="formal_parameters arguments",
        ELEMENT="array_creation_expression match_block class_interface_clause",
    ),
    members=kinds(
        IMPORT="namespace_use_declaration",
        DEFINITION=f"{_TYPES} {_FUNCTIONS}",
        FIELD="property_element const_element",
        PARAMETER="enum_case",
        PART="php_tag text namespace_definition",
    ),
    wrappers=types("expression_statement property_declaration const_declaration"),
    assignments=types("assignment_expression augmented_assignment_expression update_expression"),
    functions=types(f"{_FUNCTIONS} anonymous_function arrow_function"),
    heads={"case_statement": ":", "class_interface_clause": "implements"},
    pairs=types("argument array_element_initializer"),
    sections=types("text_interpolation"),
    annotations=types("attribute"),
    rules={
        **each(f"{_TYPES} property_element enum_case", named()),
        **each(_FUNCTIONS, labelled(lambda node: f"{name_of(node).lower()}()")),  # PHP ignores their case
        "const_element": labelled(lambda node: f"const {text_of(node.children[0])}"),
        "namespace_use_clause": labelled(_import),
        "array_element_initializer": labelled(_key),
    },
    scopes=types("compound_statement colon_block case_statement declaration_list array_creation_expression"),
    dividers=types("namespace_definition"),
    holders=each(_TYPES, name_of),
    file_names=types("namespace_use_clause"),
)
