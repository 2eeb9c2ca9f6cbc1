"""The nodes of syntax trees that define a name, by programming language.

A label holds what distinguishes legal duplicates: the parameters of an overload, the receiver of a method,
the condition of a variant, or the kind of name where types and values have names of their own.
"""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from importlib import import_module
from types import MappingProxyType
from typing import NamedTuple, TypeVar

from tree_sitter import Node

T = TypeVar("T")
Rule = Callable[[Node, Sequence[Node]], Iterator[str]]
"""The labels that a node defines. It is given the decorators or attributes in front of the node, too."""

SOURCE = " from "
"""Separates a label from the source of its import, if the same import may be repeated."""

_SPACE = re.compile(r"\s+")
_GO_PACKAGE = re.compile(r"([^/]+?)(?:\.v\d+)?(?:/v\d+)?$")
_ACCESSOR = re.compile(r"\.(?:setter|getter|deleter)$")


class Grammar(NamedTuple):
    """The relevant parts of a language's syntax tree. All strings are node types."""

    package: str
    """The package of the grammar, imported when it is needed."""
    rules: Mapping[str, Rule]
    scopes: frozenset[str]
    """Nodes that open a scope of names."""
    holders: Mapping[str, Callable[[Node], str]]
    """Nodes that qualify their members' names, such as classes."""
    leaves: frozenset[str] = frozenset()
    """Nodes whose children are not visited."""
    marks: frozenset[str] = frozenset()
    """Nodes that annotate the next node, such as decorators and attributes."""
    outermost: frozenset[str] = frozenset()
    """Nodes whose rule applies only outside of all scopes."""
    function: str = "language"
    """The function of the package that gives the grammar."""

    def load(self) -> object:
        return getattr(import_module(self.package), self.function)()


# Labels ---------------------------------------------------------------------------------------------


def _types(*names: str) -> frozenset[str]:
    return frozenset(" ".join(names).split())


def _each(names: str, value: T) -> dict[str, T]:
    return dict.fromkeys(names.split(), value)


def _text(node: Node | None) -> str:
    """Return the source of a node, without white space and the quotes around it."""
    if node is None or node.text is None:
        return ""
    return _SPACE.sub("", node.text.decode("utf-8", "replace")).strip("\"'`")


def _field(name: str) -> Callable[[Node], str]:
    return lambda node: _text(node.child_by_field_name(name))


_name = _field("name")


def _named(prefix: str = "", *, field: str = "name") -> Rule:
    """Return the rule of a node with one or several names. `_` does not count as a name."""

    def labels(node: Node, marks: Sequence[Node]) -> Iterator[str]:
        names = map(_text, node.children_by_field_name(field))
        return (prefix + name for name in names if name not in ("", "_"))

    return labels


def _both(first: Rule, second: Rule) -> Rule:
    """Return the rule of a node that declares both a type and a value."""

    def labels(node: Node, marks: Sequence[Node]) -> Iterator[str]:
        yield from first(node, marks)
        yield from second(node, marks)

    return labels


def _itself(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    yield _text(node)


def _leaves(node: Node | None, kinds: frozenset[str]) -> Iterator[str]:
    """Yield the names in a pattern that takes a value apart."""
    pending = [node] if node is not None else []
    while pending:
        current = pending.pop()
        if current.type in kinds:
            yield _text(current)
        else:
            pending += reversed(current.named_children)


# Python ---------------------------------------------------------------------------------------------

_TARGETS = frozenset({"identifier", "attribute", "subscript"})


def _python_function(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    name = _name(node)
    decorators = [_text(mark) for mark in marks]
    if name == "_":
        return
    accessor = next((match[0] for decorator in decorators if (match := _ACCESSOR.search(decorator))), "")
    is_overload = any(decorator.rpartition(".")[2].lstrip("@") == "overload" for decorator in decorators)
    yield f"{name}{accessor}{_text(node.child_by_field_name('parameters')) if is_overload else ''}"


def _python_assignment(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    return (name for name in _leaves(node.child_by_field_name("left"), _TARGETS) if name != "_")


def _python_import(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    module = _text(node.child_by_field_name("module_name"))
    for imported in node.children_by_field_name("name"):
        name = _text(imported.child_by_field_name("name") or imported)
        yield f"{_text(imported.child_by_field_name('alias')) or name}{SOURCE}{module}.{name}"


_PYTHON = Grammar(
    package="tree_sitter_python",
    rules={
        "function_definition": _python_function,
        "class_definition": _named(),
        "assignment": _python_assignment,
        "type_alias_statement": _named(field="left"),
        "import_statement": _python_import,
        "import_from_statement": _python_import,
        "pair": _named(field="key"),
    },
    scopes=frozenset({"block", "dictionary"}),
    holders={"class_definition": _name, "assignment": _field("left"), "pair": _field("key")},
    leaves=frozenset({"function_definition", "lambda"}),
    marks=frozenset({"decorator"}),
)

# JavaScript and TypeScript --------------------------------------------------------------------------

_BOUND = frozenset({"identifier", "shorthand_property_identifier_pattern"})
_WORDS = ("get", "set", "static")


def _script_variable(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    return _leaves(node.child_by_field_name("name"), _BOUND)


def _script_member(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    """Label a member of a class or object. A signature is one of several overloads."""
    words = "".join(f"{child.type} " for child in node.children if child.type in _WORDS)
    is_signature = node.type.endswith("signature")
    yield f"{words}{_name(node)}{_text(node.child_by_field_name('parameters')) if is_signature else ''}"


def _script_import(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    """Return the name `a` of `import a`, `import * as a` or `import a = require("b")`."""
    return (_text(child) for child in node.named_children if child.type == "identifier")


def _script_specifier(prefix: str) -> Rule:
    def labels(node: Node, marks: Sequence[Node]) -> Iterator[str]:
        yield prefix + _text(node.child_by_field_name("alias") or node.child_by_field_name("name"))

    return labels


def _script_export(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    """Label a module's one `export default`. Overloads and interfaces may repeat it, so they get no label."""
    declared = node.child_by_field_name("declaration")
    is_type = declared is not None and declared.type in ("function_signature", "interface_declaration")
    if not is_type and any(child.type == "default" for child in node.children):
        yield "export default"


def _script_assignment(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    left = node.child_by_field_name("left")
    if left is not None and left.type == "member_expression":
        yield _text(left)


_SCRIPT = Grammar(
    package="tree_sitter_typescript",
    function="language_typescript",
    rules={
        "function_declaration": _named(),
        "generator_function_declaration": _named(),
        "function_signature": _script_member,
        "class_declaration": _both(_named(), _named("type ")),
        "abstract_class_declaration": _both(_named(), _named("type ")),
        "enum_declaration": _both(_named(), _named("type ")),
        "enum_body": _named(),
        "enum_assignment": _named(),
        "interface_declaration": _named("type "),
        "type_alias_declaration": _named("type "),
        "internal_module": _named("namespace "),
        "variable_declarator": _script_variable,
        "method_definition": _script_member,
        "method_signature": _script_member,
        "abstract_method_signature": _script_member,
        "public_field_definition": _script_member,
        "property_signature": _named(),
        "pair": _named(field="key"),
        "shorthand_property_identifier": _itself,
        "import_clause": _script_import,
        "namespace_import": _script_import,
        "import_require_clause": _script_import,
        "import_specifier": _script_specifier(""),
        "export_specifier": _script_specifier("export "),
        "export_statement": _script_export,
        "assignment_expression": _script_assignment,
    },
    scopes=_types(
        "statement_block class_body interface_body object_type object",
        "for_statement for_in_statement switch_body",
    ),
    holders={
        **_each(
            """class_declaration abstract_class_declaration interface_declaration type_alias_declaration
            enum_declaration internal_module variable_declarator function_declaration""",
            _name,
        ),
        "pair": _field("key"),
        "assignment_expression": _field("left"),
    },
    outermost=frozenset({"assignment_expression"}),
)

# Go -------------------------------------------------------------------------------------------------


def _go_function(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    if (name := _name(node)) not in ("init", "_"):
        yield name


def _go_method(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    receiver = node.child_by_field_name("receiver")
    named = next(_leaves(receiver, frozenset({"type_identifier"})), "")
    yield f"{named}.{_name(node)}"


def _go_field(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    """Yield the names of a field, or the type that is embedded."""
    names = node.children_by_field_name("name") or node.children_by_field_name("type")
    return (_text(name).rpartition(".")[2] for name in names if _text(name) != "_")


def _go_import(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    alias = _name(node)
    package = _GO_PACKAGE.search(_text(node.child_by_field_name("path")))
    if alias not in ("_", ".") and (alias or package):
        yield alias or (package[1] if package else "")


_GO = Grammar(
    package="tree_sitter_go",
    rules={
        "function_declaration": _go_function,
        "method_declaration": _go_method,
        "type_spec": _named(),
        "type_alias": _named(),
        "const_spec": _named(),
        "var_spec": _named(),
        "field_declaration": _go_field,
        "method_elem": _named(),
        "import_spec": _go_import,
        "keyed_element": _named(field="key"),
    },
    scopes=_types("""block field_declaration_list interface_type literal_value for_statement if_statement
        expression_case default_case type_case communication_case"""),
    holders={"type_spec": _name, "var_spec": _name, "function_declaration": _name},
)

# Java -----------------------------------------------------------------------------------------------


def _java_function(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    """Label a method or constructor with its parameter types, which distinguish overloads."""
    parameters = node.child_by_field_name("parameters")
    children = parameters.named_children if parameters is not None else ()
    types = (
        _java_type(child) for child in children if child.type in ("formal_parameter", "spread_parameter")
    )
    yield f"{_name(node)}({','.join(types)})"


def _java_type(parameter: Node) -> str:
    """Return the type of a parameter, as the compiled class has it."""
    if parameter.type == "spread_parameter":
        kinds = [child for child in parameter.named_children if child.type != "modifiers"]
        if kinds:
            return f"{_erased(kinds[0])}[]"
        return ""
    return _erased(parameter.child_by_field_name("type")) + _text(parameter.child_by_field_name("dimensions"))


def _erased(kind: Node | None) -> str:
    bare, _, rest = _text(kind).partition("<")
    return bare.rpartition(".")[2] + rest[rest.rfind(">") + 1 :]


def _java_import(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    """Yield the class that is imported; static imports may share a name, since methods can be overloaded."""
    named = [child for child in node.named_children if "comment" not in child.type]
    if len(named) == 1:
        is_static = any(child.type == "static" for child in node.children)
        name = _text(named[0])
        yield f"{name if is_static else name.rpartition('.')[2]}{SOURCE}{name}"


_JAVA = Grammar(
    package="tree_sitter_java",
    rules={
        **_each(
            """class_declaration interface_declaration enum_declaration record_declaration
            annotation_type_declaration enum_constant variable_declarator""",
            _named(),
        ),
        "method_declaration": _java_function,
        "constructor_declaration": _java_function,
        "compact_constructor_declaration": _java_function,
        "annotation_type_element_declaration": _java_function,
        "import_declaration": _java_import,
    },
    scopes=_types("""class_body interface_body enum_body annotation_type_body block constructor_body
        for_statement switch_block"""),
    holders=_each("class_declaration interface_declaration enum_declaration record_declaration", _name),
    leaves=frozenset({"formal_parameters"}),
)

# Rust -----------------------------------------------------------------------------------------------


def _rust(prefix: str = "") -> Rule:
    """Return a rule that labels a name with the condition under which it exists."""
    return lambda node, marks: (f"{name}{_condition(marks)}" for name in _named(prefix)(node, marks))


def _condition(marks: Sequence[Node]) -> str:
    return "".join(text for text in map(_text, marks) if text.startswith("#[cfg"))


def _rust_impl(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    """Label an implementation of a trait. A type has only one of each, but any number of inherent ones."""
    if trait := _text(node.child_by_field_name("trait")):
        yield f"impl {trait} for {_text(node.child_by_field_name('type'))}{_condition(marks)}"


def _rust_holder(node: Node) -> str:
    trait, kind = (_text(node.child_by_field_name(field)) for field in ("trait", "type"))
    if trait:
        return f"<{kind} as {trait}>"
    return kind


def _rust_use(node: Node, marks: Sequence[Node]) -> Iterator[str]:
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
            named = current.child_by_field_name("alias") or current.child_by_field_name("name") or current
            if (name := _text(named)) not in ("_", "self"):
                prefix = "type " if name[:1].isupper() and not name.isupper() else "use "
                yield f"{prefix}{name}{_condition(marks)}"


_RUST = Grammar(
    package="tree_sitter_rust",
    rules={
        **dict.fromkeys(
            _types(
                "function_item function_signature_item const_item static_item field_declaration enum_variant"
            ),
            _rust(),
        ),
        **_each(
            "struct_item enum_item union_item trait_item type_item associated_type mod_item",
            _rust("type "),
        ),
        "macro_definition": _rust("macro "),
        "impl_item": _rust_impl,
        "use_declaration": _rust_use,
        "field_initializer": _named(field="field"),
    },
    scopes=_types("block field_declaration_list enum_variant_list field_initializer_list"),
    holders={
        **_each("struct_item enum_item union_item trait_item mod_item enum_variant", _name),
        "impl_item": _rust_holder,
    },
    leaves=frozenset({"token_tree", "macro_definition"}),
    marks=frozenset({"attribute_item"}),
)

GRAMMARS: Mapping[str, Grammar] = MappingProxyType(
    {
        "python": _PYTHON,
        "typescript": _SCRIPT,
        "tsx": _SCRIPT._replace(function="language_tsx"),
        "go": _GO,
        "java": _JAVA,
        "rust": _RUST,
    }
)
