"""Describes the tree-sitter nodes of Rust for merges: which are lists, imports or definitions."""

from collections.abc import Iterator, Sequence

from tree_sitter import Node

from codeconvoy.workers.merge.languages.labels import Rule, name_of, named, text_of
from codeconvoy.workers.merge.languages.table import Syntax, each, kinds, types


def _rust(prefix: str = "") -> Rule:
    """Return a rule that labels a name with the condition under which it exists."""
    return lambda node, marks: (f"{name}{_condition(marks)}" for name in named(prefix)(node, marks))


def _condition(marks: Sequence[Node]) -> str:
    return "".join(text for text in map(text_of, marks) if text.startswith("#[cfg"))


def _impl(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    """Label an implementation of a trait. A type has only one of each, but any number of inherent ones."""
    if trait := text_of(node.child_by_field_name("trait")):
        yield f"impl {trait} for {text_of(node.child_by_field_name('type'))}{_condition(marks)}"


def _holder(node: Node) -> str:
    trait, kind = (text_of(node.child_by_field_name(field)) for field in ("trait", "type"))
    if trait:
        return f"<{kind} as {trait}>"
    return kind


def _use(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    pending = [node.child_by_field_name("argument")]
    while pending:
        current = pending.pop()
        if current is None or current.type == "use_wildcard":
            continue
        if current.type == "use_list":
            pending += current.named_children
        elif current.type == "scoped_use_list":
            pending.append(current.child_by_field_name("list"))
        else:
            bound = current.child_by_field_name("alias") or current.child_by_field_name("name") or current
            if (name := text_of(bound)) not in ("_", "self"):
                prefix = "type " if name[:1].isupper() and not name.isupper() else "use "
                yield f"{prefix}{name}{_condition(marks)}"


RUST = Syntax(
    package="tree_sitter_rust",
    lists=kinds(STATEMENT="source_file block declaration_list", ELEMENT="match_block"),
    comma_lists=kinds(
        IMPORT="use_list",
        FIELD="field_declaration_list",
        KEYWORD="field_initializer_list struct_pattern",
        PARAMETER="enum_variant_list",
        POSITIONAL="parameters arguments tuple_expression",
        ELEMENT="array_expression",
    ),
    members=kinds(
        IMPORT="use_declaration extern_crate_declaration",
        DEFINITION="function_item function_signature_item struct_item enum_item union_item trait_item "
        "impl_item type_item mod_item macro_definition associated_type",
        FIELD="const_item static_item",
    ),
    wrappers=types("expression_statement"),
    attributes=types("attribute_item"),
    assignments=types("let_declaration assignment_expression compound_assignment_expr"),
    functions=types("function_item closure_expression"),
    rules={
        **dict.fromkeys(
            types(
                "function_item function_signature_item const_item static_item field_declaration enum_variant"
            ),
            _rust(),
        ),
        **each(
            "struct_item enum_item union_item trait_item type_item associated_type mod_item",
            _rust("type "),
        ),
        "macro_definition": _rust("macro "),
        "impl_item": _impl,
        "use_declaration": _use,
        "field_initializer": named(field="field"),
    },
    scopes=types("block field_declaration_list enum_variant_list field_initializer_list"),
    holders={
        **each("struct_item enum_item union_item trait_item mod_item enum_variant", name_of),
        "impl_item": _holder,
    },
    leaves=frozenset({"token_tree", "macro_definition"}),
    marks=frozenset({"attribute_item"}),
    annotations=types("attribute_item"),
    file_names=None,
)
