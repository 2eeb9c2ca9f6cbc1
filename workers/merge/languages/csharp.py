"""Describes the tree-sitter nodes of C# for merges: which are lists, imports or definitions."""

from tree_sitter import Node

from codeconvoy.workers.merge.languages.labels import child_text, labelled, name_of, named, signature
from codeconvoy.workers.merge.languages.table import Syntax, each, kinds, types

_TYPES = "class_declaration struct_declaration interface_declaration record_declaration enum_declaration"
_METHODS = "method_declaration constructor_declaration local_function_statement"


def _generic_name(node: Node) -> str:
    return (
        child_text(node, "explicit_interface_specifier")
        + name_of(node)
        + child_text(node, "type_parameter_list")
    )


def _member(node: Node) -> str:
    """Label a type or member, unless it is `partial`. A static constructor is no overload of the others."""
    modifiers = child_text(node, "modifier")
    if "partial" in modifiers:
        return ""
    prefix = "static " if "static" in modifiers and node.type == "constructor_declaration" else ""
    parameters = node.child_by_field_name("parameters")
    return prefix + _generic_name(node) + (signature(parameters.named_children) if parameters else "")


CSHARP = Syntax(
    package="tree_sitter_c_sharp",
    is_approximate=True,
    has_preprocessor=True,
    lists=kinds(
        STATEMENT="compilation_unit file_scoped_namespace_declaration declaration_list block switch_section",
        ELEMENT="switch_body",
    ),
    comma_lists=kinds(
        POSITIONAL="parameter_list argument_list attribute_argument_list",
        PARAMETER="enum_member_declaration_list",
        ELEMENT="initializer_expression collection_expression switch_expression base_list",
    ),
    members=kinds(
        IMPORT="using_directive",
        DEFINITION=f"{_TYPES} {_METHODS} namespace_declaration delegate_declaration",
        FIELD="property_declaration event_declaration",
        PART="file_scoped_namespace_declaration",
    ),
    wrappers=types("""global_statement expression_statement field_declaration event_field_declaration
        local_declaration_statement variable_declaration"""),
    assignments=types("variable_declarator assignment_expression"),
    functions=types(f"{_METHODS} lambda_expression accessor_declaration"),
    heads={"file_scoped_namespace_declaration": ";", "switch_section": ":", "base_list": ":"},
    prefixes=types("#"),
    pairs=types("argument attribute_argument assignment_expression"),
    sections=types("preproc_if preproc_elif preproc_else preproc_endif"),
    overloads=types(f"{_TYPES} {_METHODS}"),
    annotations=types("attribute"),
    continues=lambda member, node: member[0].type == "params" and node.is_named,
    rules={
        **each(f"{_TYPES} {_METHODS} property_declaration delegate_declaration", labelled(_member)),
        **each("variable_declarator enum_member_declaration using_directive", named()),
    },
    scopes=types("block switch_body for_statement using_statement fixed_statement extension_declaration"),
    holders=each(f"{_TYPES} namespace_declaration", _generic_name),
)
