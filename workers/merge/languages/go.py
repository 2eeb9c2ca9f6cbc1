"""Describes the tree-sitter nodes of Go for merges: which are lists, imports or definitions."""

import re
from collections.abc import Iterator, Sequence

from tree_sitter import Node

from codeconvoy.workers.merge.languages.labels import (
    find_names,
    name_of,
    named,
    text_of,
)
from codeconvoy.workers.merge.languages.table import Syntax, kinds, types

_GO_PACKAGE = re.compile(r"([^/]+?)(?:\.v\d+)?(?:/v\d+)?$")


def _function(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    if (name := name_of(node)) not in ("init", "_"):
        yield name


def _method(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    receiver = node.child_by_field_name("receiver")
    owner = next(find_names(receiver, frozenset({"type_identifier"})), "")
    yield f"{owner}.{name_of(node)}"


def _struct_field(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    """Yield the names of a field, or the type that is embedded."""
    names = node.children_by_field_name("name") or node.children_by_field_name("type")
    return (text_of(name).rpartition(".")[2] for name in names if text_of(name) != "_")


def _import(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    alias = name_of(node)
    package = _GO_PACKAGE.search(text_of(node.child_by_field_name("path")))
    if alias not in ("_", ".") and (alias or package):
        yield alias or (package[1] if package else "")


GO = Syntax(
    package="tree_sitter_go",
    lists=kinds(
        STATEMENT="source_file block statement_list",
        IMPORT="import_spec_list",
        FIELD="field_declaration_list interface_type const_declaration var_spec_list",
        ELEMENT="expression_switch_statement type_switch_statement",
    ),
    comma_lists=kinds(POSITIONAL="parameter_list argument_list literal_value"),
    members=kinds(
        IMPORT="import_declaration",
        DEFINITION="function_declaration method_declaration type_spec type_alias",
        KEYWORD="keyed_element",
        FIELD="const_declaration var_spec_list",
        PART="statement_list",
    ),
    blocks=types("statement_list"),
    wrappers=types("expression_statement type_declaration var_declaration"),
    assignments=types("short_var_declaration assignment_statement var_spec inc_statement dec_statement"),
    functions=types("function_declaration method_declaration func_literal"),
    rules={
        "function_declaration": _function,
        "method_declaration": _method,
        "type_spec": named(),
        "type_alias": named(),
        "const_spec": named(),
        "var_spec": named(),
        "field_declaration": _struct_field,
        "method_elem": named(),
        "import_spec": _import,
        "keyed_element": named(field="key"),
    },
    scopes=types("""block field_declaration_list interface_type literal_value for_statement if_statement
        expression_case default_case type_case communication_case"""),
    holders={"type_spec": name_of, "var_spec": name_of, "function_declaration": name_of},
    file_names=types("import_spec"),
)
