"""Describes each language for the structural merge. All strings are types of tree-sitter nodes."""

from collections.abc import Callable, Mapping
from importlib import import_module
from types import MappingProxyType
from typing import NamedTuple

from codeconvoy.workers.merge.grammars import GRAMMARS
from codeconvoy.workers.merge.structural.items import ItemKind


class Syntax(NamedTuple):
    """The table of one language."""

    load: Callable[[], object]
    lists: Mapping[str, ItemKind]
    """Nodes with any number of members, and the kind of those members that `members` does not list."""
    comma_lists: Mapping[str, ItemKind]
    """Like `lists`, for nodes with commas between their members."""
    members: Mapping[str, ItemKind] = MappingProxyType({})
    blocks: frozenset[str] = frozenset()
    """Lists without brackets. The parser leaves their first and last comments outside."""
    wrappers: frozenset[str] = frozenset()
    """Nodes that have the kind and the name of their last child."""
    attributes: frozenset[str] = frozenset()
    """Members that belong to the next member."""
    assignments: frozenset[str] = frozenset()
    functions: frozenset[str] = frozenset()
    is_indented: bool = False
    """Indentation has a meaning."""
    is_data: bool = False


def _types(names: str) -> frozenset[str]:
    return frozenset(names.split())


def _kinds(**types: str) -> Mapping[str, ItemKind]:
    return {name: ItemKind[kind] for kind, names in types.items() for name in names.split()}


_PYTHON = Syntax(
    GRAMMARS["python"].load,
    lists=_kinds(STATEMENT="module block"),
    comma_lists=_kinds(
        IMPORT="import_from_statement future_import_statement",
        POSITIONAL="parameters argument_list tuple dictionary",
        ELEMENT="list set",
    ),
    members=_kinds(
        IMPORT="import_statement import_from_statement future_import_statement",
        DEFINITION="function_definition class_definition",
        KEYWORD="keyword_argument pair",
        PARAMETER="default_parameter typed_default_parameter keyword_separator",
        ELEMENT="case_clause decorator",
    ),
    blocks=_types("block"),
    wrappers=_types("expression_statement decorated_definition"),
    assignments=_types("assignment augmented_assignment named_expression"),
    functions=_types("function_definition lambda"),
    is_indented=True,
)
_TYPESCRIPT = Syntax(
    GRAMMARS["typescript"].load,
    lists=_kinds(
        STATEMENT="program statement_block",
        FIELD="class_body interface_body object_type",
        ELEMENT="switch_body",
    ),
    comma_lists=_kinds(
        IMPORT="named_imports export_clause",
        POSITIONAL="formal_parameters arguments object object_pattern",
        PARAMETER="enum_body",
        ELEMENT="array",
    ),
    members=_kinds(
        IMPORT="import_statement export_clause",
        DEFINITION="function_declaration generator_function_declaration class_declaration method_definition "
        "abstract_class_declaration interface_declaration type_alias_declaration enum_declaration",
        KEYWORD="pair shorthand_property_identifier pair_pattern shorthand_property_identifier_pattern "
        "object_assignment_pattern jsx_attribute",
        PARAMETER="optional_parameter",
        FIELD="enum_assignment",
        STATEMENT="class_static_block",
    ),
    wrappers=_types("expression_statement export_statement lexical_declaration variable_declaration"),
    attributes=_types("decorator"),
    assignments=_types(
        "variable_declarator assignment_expression augmented_assignment_expression update_expression"
    ),
    functions=_types(
        "function_declaration generator_function_declaration function_expression arrow_function "
        "method_definition"
    ),
)
_GO = Syntax(
    GRAMMARS["go"].load,
    lists=_kinds(
        STATEMENT="source_file block statement_list",
        IMPORT="import_spec_list",
        FIELD="field_declaration_list interface_type const_declaration var_spec_list",
        ELEMENT="expression_switch_statement type_switch_statement",
    ),
    comma_lists=_kinds(POSITIONAL="parameter_list argument_list literal_value"),
    members=_kinds(
        IMPORT="import_declaration",
        DEFINITION="function_declaration method_declaration type_spec type_alias",
        KEYWORD="keyed_element",
        FIELD="const_declaration var_spec_list",
        PART="statement_list",
    ),
    blocks=_types("statement_list"),
    wrappers=_types("expression_statement type_declaration var_declaration"),
    assignments=_types("short_var_declaration assignment_statement var_spec inc_statement dec_statement"),
    functions=_types("function_declaration method_declaration func_literal"),
)
_RUST = Syntax(
    GRAMMARS["rust"].load,
    lists=_kinds(STATEMENT="source_file block declaration_list", ELEMENT="match_block"),
    comma_lists=_kinds(
        IMPORT="use_list",
        FIELD="field_declaration_list",
        KEYWORD="field_initializer_list struct_pattern",
        PARAMETER="enum_variant_list",
        POSITIONAL="parameters arguments tuple_expression",
        ELEMENT="array_expression",
    ),
    members=_kinds(
        IMPORT="use_declaration extern_crate_declaration",
        DEFINITION="function_item function_signature_item struct_item enum_item union_item trait_item "
        "impl_item type_item mod_item macro_definition associated_type",
        FIELD="const_item static_item",
    ),
    wrappers=_types("expression_statement"),
    attributes=_types("attribute_item"),
    assignments=_types("let_declaration assignment_expression compound_assignment_expr"),
    functions=_types("function_item closure_expression"),
)
_JAVA = Syntax(
    GRAMMARS["java"].load,
    lists=_kinds(
        STATEMENT="program block constructor_body class_body interface_body enum_body_declarations",
        ELEMENT="switch_block",
    ),
    comma_lists=_kinds(
        POSITIONAL="formal_parameters argument_list annotation_argument_list",
        PARAMETER="enum_body",
        ELEMENT="array_initializer element_value_array_initializer",
    ),
    members=_kinds(
        IMPORT="import_declaration",
        DEFINITION="method_declaration constructor_declaration class_declaration interface_declaration "
        "enum_declaration record_declaration annotation_type_declaration",
        KEYWORD="element_value_pair",
        PART="enum_body_declarations",
    ),
    wrappers=_types("expression_statement field_declaration constant_declaration local_variable_declaration"),
    assignments=_types("variable_declarator assignment_expression update_expression"),
    functions=_types("method_declaration constructor_declaration lambda_expression"),
)
_JSON = Syntax(
    lambda: import_module("tree_sitter_json").language(),
    lists={},
    comma_lists=_kinds(ENTRY="object", ELEMENT="array"),
    is_data=True,
)
_TOML = Syntax(
    lambda: import_module("tree_sitter_toml").language(),
    lists=_kinds(ENTRY="document table table_array_element"),
    comma_lists=_kinds(ENTRY="inline_table", ELEMENT="array"),
    members=_kinds(ELEMENT="table_array_element"),
    is_data=True,
)
_YAML = Syntax(
    lambda: import_module("tree_sitter_yaml").language(),
    lists=_kinds(ENTRY="block_mapping", ELEMENT="block_sequence"),
    comma_lists=_kinds(ENTRY="flow_mapping", ELEMENT="flow_sequence"),
    blocks=_types("block_mapping block_sequence"),
    wrappers=_types("document block_node flow_node"),
    is_indented=True,
    is_data=True,
)

SYNTAXES: Mapping[str, Syntax] = MappingProxyType(
    {
        "python": _PYTHON,
        "typescript": _TYPESCRIPT,
        "tsx": _TYPESCRIPT._replace(load=GRAMMARS["tsx"].load),
        "go": _GO,
        "rust": _RUST,
        "java": _JAVA,
        "json": _JSON,
        "toml": _TOML,
        "yaml": _YAML,
    }
)
