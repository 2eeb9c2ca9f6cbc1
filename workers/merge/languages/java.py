"""Describes the tree-sitter nodes of Java for merges: which are lists, imports or definitions."""

from collections.abc import Iterator, Sequence

from tree_sitter import Node

from codeconvoy.workers.merge.languages.labels import SOURCE, name_of, named, text_of
from codeconvoy.workers.merge.languages.table import Syntax, each, kinds, types


def _function(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    """Label a method or constructor with its parameter types, which distinguish overloads."""
    parameters = node.child_by_field_name("parameters")
    children = parameters.named_children if parameters is not None else ()
    erased = (_type(child) for child in children if child.type in ("formal_parameter", "spread_parameter"))
    yield f"{name_of(node)}({','.join(erased)})"


def _type(parameter: Node) -> str:
    """Return the type of a parameter, as the compiled class has it."""
    if parameter.type == "spread_parameter":
        parts = [child for child in parameter.named_children if child.type != "modifiers"]
        if parts:
            return f"{_erased(parts[0])}[]"
        return ""
    return _erased(parameter.child_by_field_name("type")) + text_of(
        parameter.child_by_field_name("dimensions")
    )


def _erased(kind: Node | None) -> str:
    bare, _, rest = text_of(kind).partition("<")
    return bare.rpartition(".")[2] + rest[rest.rfind(">") + 1 :]


def _import(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    """Yield the class that is imported; static imports may share a name, since methods can be overloaded."""
    paths = [child for child in node.named_children if "comment" not in child.type]
    if len(paths) == 1:
        is_static = any(child.type == "static" for child in node.children)
        name = text_of(paths[0])
        yield f"{name if is_static else name.rpartition('.')[2]}{SOURCE}{name}"


JAVA = Syntax(
    package="tree_sitter_java",
    lists=kinds(
        STATEMENT="program block constructor_body class_body interface_body enum_body_declarations",
        ELEMENT="switch_block",
    ),
    comma_lists=kinds(
        POSITIONAL="formal_parameters argument_list annotation_argument_list",
        PARAMETER="enum_body",
        ELEMENT="array_initializer element_value_array_initializer",
    ),
    members=kinds(
        IMPORT="import_declaration",
        DEFINITION="method_declaration constructor_declaration class_declaration interface_declaration "
        "enum_declaration record_declaration annotation_type_declaration",
        KEYWORD="element_value_pair",
        PART="enum_body_declarations",
    ),
    wrappers=types("expression_statement field_declaration constant_declaration local_variable_declaration"),
    assignments=types("variable_declarator assignment_expression update_expression"),
    functions=types("method_declaration constructor_declaration lambda_expression"),
    rules={
        **each(
            """class_declaration interface_declaration enum_declaration record_declaration
            annotation_type_declaration enum_constant variable_declarator""",
            named(),
        ),
        "method_declaration": _function,
        "constructor_declaration": _function,
        "compact_constructor_declaration": _function,
        "annotation_type_element_declaration": _function,
        "import_declaration": _import,
    },
    scopes=types("""class_body interface_body enum_body annotation_type_body block constructor_body
        for_statement switch_block"""),
    holders=each("class_declaration interface_declaration enum_declaration record_declaration", name_of),
    leaves=frozenset({"formal_parameters"}),
    file_names=types("import_declaration"),
)
