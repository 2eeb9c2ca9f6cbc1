"""Describes the tree-sitter nodes of Python for merges: which are lists, imports or definitions."""

import re
from collections.abc import Iterator, Sequence

from tree_sitter import Node

from codeconvoy.workers.merge.languages.labels import (
    SOURCE,
    by_field,
    find_names,
    name_of,
    named,
    text_of,
)
from codeconvoy.workers.merge.languages.table import Syntax, kinds, types

_ACCESSOR = re.compile(r"\.(?:setter|getter|deleter)$")
_TARGETS = frozenset({"identifier", "attribute", "subscript"})


def _function(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    name = name_of(node)
    decorators = [text_of(mark) for mark in marks]
    if name == "_":
        return
    accessor = next((match[0] for decorator in decorators if (match := _ACCESSOR.search(decorator))), "")
    is_overload = any(decorator.rpartition(".")[2].lstrip("@") == "overload" for decorator in decorators)
    yield f"{name}{accessor}{text_of(node.child_by_field_name('parameters')) if is_overload else ''}"


def _assignment(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    return (name for name in find_names(node.child_by_field_name("left"), _TARGETS) if name != "_")


def _import(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    module = text_of(node.child_by_field_name("module_name"))
    for imported in node.children_by_field_name("name"):
        name = text_of(imported.child_by_field_name("name") or imported)
        yield f"{text_of(imported.child_by_field_name('alias')) or name}{SOURCE}{module}.{name}"


PYTHON = Syntax(
    package="tree_sitter_python",
    lists=kinds(STATEMENT="module block"),
    comma_lists=kinds(
        IMPORT="import_from_statement future_import_statement",
        POSITIONAL="parameters argument_list tuple dictionary",
        ELEMENT="list set",
    ),
    members=kinds(
        IMPORT="import_statement import_from_statement future_import_statement",
        DEFINITION="function_definition class_definition",
        KEYWORD="keyword_argument pair",
        PARAMETER="default_parameter typed_default_parameter keyword_separator",
        ELEMENT="case_clause decorator",
    ),
    blocks=types("block"),
    wrappers=types("expression_statement decorated_definition"),
    assignments=types("assignment augmented_assignment named_expression"),
    functions=types("function_definition lambda"),
    is_indented=True,
    rules={
        "function_definition": _function,
        "class_definition": named(),
        "assignment": _assignment,
        "type_alias_statement": named(field="left"),
        "import_statement": _import,
        "import_from_statement": _import,
        "pair": named(field="key"),
    },
    scopes=frozenset({"block", "dictionary"}),
    holders={"class_definition": name_of, "assignment": by_field("left"), "pair": by_field("key")},
    leaves=frozenset({"function_definition", "lambda"}),
    marks=frozenset({"decorator"}),
    file_names=None,
)
