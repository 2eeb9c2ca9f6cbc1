"""Describes the tree-sitter nodes of C and C++ for merges: which are lists, imports or definitions."""

import re

from tree_sitter import Node

from codeconvoy.workers.merge.languages.labels import (
    SOURCE,
    by_field,
    child_text,
    labelled,
    name_of,
    named,
    signature,
    text_of,
)
from codeconvoy.workers.merge.languages.table import Syntax, each, kinds, types

_TYPES = "struct_specifier union_specifier enum_specifier class_specifier"
_DECLARATIONS = "function_definition declaration field_declaration type_definition"
_LINKAGE = re.compile(rb'#\s*if.*__cplusplus.*\s+(?:extern\s+"C"\s*\{|\}).*\s+#\s*endif')
_COMMENTED_MACRO = re.compile(rb'^(#define [^"/\n]+)[ \t]//', re.MULTILINE)
_BRANCHES = {
    **each("preproc_if preproc_elif", "condition"),
    **each("preproc_ifdef preproc_elifdef", "name"),
    "preproc_else": "#else",
}


def _declarators(node: Node) -> list[Node]:
    """Return the way from a declaration to its name: `int *f(void)`, `*f(void)`, `f(void)`, `f`."""
    inner = node.child_by_field_name("declarator")
    if node.type in ("reference_declarator", "parenthesized_declarator", "attributed_declarator"):
        inner = node.named_child(0)
    return [node, *_declarators(inner)] if inner else [node]


def _declared_name(node: Node) -> str:
    *outer, name = _declarators(node)
    if not outer:
        return ""
    if node.type == "function_definition" and outer[-1].type == "parenthesized_declarator":  # `SETUP(box) {}`
        return by_field("type")(node) + text_of(outer[-1])
    is_macro = node.type == "function_definition" and text_of(name).isupper()  # `TEST(Box, IsEmpty) {}`
    if is_macro or outer[-1].type == "operator_cast":
        return text_of(outer[-1])
    return text_of(name)


def _refine(node: Node) -> str:
    if node.type in ("declaration", "field_declaration"):
        declarator = _declarators(node)[-1].parent
        if declarator and declarator.type == "function_declarator":
            return "prototype"
    return node.type


def _overload(node: Node) -> str:
    """Label a member or function of C++ with its parameters, and qualifiers such as `const`."""
    function = _declarators(node)[-1].parent
    if function is None or (parameters := function.child_by_field_name("parameters")) is None:
        return _declared_name(node)
    qualifiers = child_text(function, "type_qualifier", "ref_qualifier", "requires_clause")
    return text_of(function.children[0]) + signature(parameters.named_children) + qualifiers


def _type(node: Node) -> str:
    return f"type {name_of(node)}" if name_of(node) and node.child_by_field_name("body") else ""


def _mask(source: bytes) -> bytes:
    """Hide the unpaired braces of `extern "C"`, and the comments that would be part of a macro's value."""
    source = _LINKAGE.sub(lambda guard: b"#pragma ".ljust(len(guard[0]), b"_"), source)
    return _COMMENTED_MACRO.sub(rb"\1\n//", source)


C = Syntax(
    package="tree_sitter_c",
    is_approximate=True,
    has_preprocessor=True,
    mask=_mask,
    lists=kinds(
        STATEMENT=" ".join(
            ("translation_unit declaration_list compound_statement case_statement", *_BRANCHES)
        ),
        PARAMETER="field_declaration_list",  # their order decides the layout, and that of initializers
    ),
    comma_lists=kinds(
        POSITIONAL="parameter_list argument_list initializer_list",
        PARAMETER="enumerator_list field_initializer_list",
    ),
    members=kinds(
        IMPORT="preproc_include using_declaration",
        DEFINITION=f"{_TYPES} function_definition prototype type_definition alias_declaration "
        "namespace_definition",
        FIELD="preproc_def preproc_function_def",
        KEYWORD="initializer_pair",
        PARAMETER="field_declaration",
        ELEMENT="case_statement",
    ),
    wrappers=types("expression_statement template_declaration"),
    assignments=types("declaration assignment_expression update_expression"),
    functions=types("function_definition lambda_expression"),
    heads={**_BRANCHES, "case_statement": ":", "field_initializer_list": ":"},
    sections=types("access_specifier preproc_else preproc_elif preproc_elifdef labeled_statement"),
    annotations=types("attribute_specifier attribute_declaration"),
    targets=each(f"{_DECLARATIONS} optional_parameter_declaration", _declared_name),
    refine=_refine,
    continues=lambda member, node: member[-1].type == "access_specifier" and node.type == ":",
    # Only definitions have labels, since a declaration may be repeated.
    rules={
        **each("function_definition field_declaration init_declarator", labelled(_declared_name)),
        **each(_TYPES, labelled(_type)),
        # A macro may be repeated with the same value.
        "preproc_def": labelled(lambda node: f"macro {name_of(node)}{SOURCE}={by_field('value')(node)}"),
        "enumerator": named(),
    },
    scopes=types("""compound_statement field_declaration_list enumerator_list for_statement for_range_loop
        condition_clause template_declaration"""),
    holders=each(f"{_TYPES} namespace_definition", name_of),
)
CPP = C._replace(
    package="tree_sitter_cpp",
    overloads=types("function_definition field_declaration namespace_definition"),
    rules={**C.rules, **each("function_definition field_declaration", labelled(_overload))},
)
