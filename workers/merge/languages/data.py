"""Describes the tree-sitter nodes of JSON, TOML and YAML for merges: which are mappings or lists."""

from codeconvoy.workers.merge.languages.table import Syntax, kinds, types

JSON = Syntax(
    package="tree_sitter_json",
    comma_lists=kinds(ENTRY="object", ELEMENT="array"),
    is_data=True,
)
TOML = Syntax(
    package="tree_sitter_toml",
    lists=kinds(ENTRY="document table table_array_element"),
    comma_lists=kinds(ENTRY="inline_table", ELEMENT="array"),
    members=kinds(ELEMENT="table_array_element"),
    heads={"table": "]", "table_array_element": "]]"},
    is_data=True,
)
YAML = Syntax(
    package="tree_sitter_yaml",
    lists=kinds(ENTRY="block_mapping", ELEMENT="block_sequence"),
    comma_lists=kinds(ENTRY="flow_mapping", ELEMENT="flow_sequence"),
    blocks=types("block_mapping block_sequence"),
    wrappers=types("document block_node flow_node"),
    is_indented=True,
    is_data=True,
)
