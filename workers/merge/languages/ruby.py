"""Describes the tree-sitter nodes of Ruby for merges: which are lists, imports or definitions.

Many of Ruby's declarations are calls, such as `require` and `attr_reader`, and are recognised by their name.
"""

from collections.abc import Iterator, Sequence

from tree_sitter import Node

from codeconvoy.workers.merge.languages.labels import by_field, labelled, name_of, text_of
from codeconvoy.workers.merge.languages.table import Syntax, each, kinds, types

_CALLS = {
    **each("require require_relative", "require"),
    **each("it specify test scenario describe context", "example"),
    **each("raise fail", "raise_statement"),
    **each("sig desc", "preface"),
}
_VISIBILITIES = types("private protected public module_function")
_NAME_LISTS = types("attr_reader attr_writer attr_accessor permit helper_method delegate def_delegators")
_BLOCKS = "body_statement block_body"
_callee = by_field("method")


def _refine(node: Node) -> str:
    if node.type == "identifier" and text_of(node) in _VISIBILITIES:
        return "visibility"
    call = node.parent.parent if node.parent else None
    if node.type == "simple_symbol" and call and _callee(call) in _NAME_LISTS:
        return "listed_name"
    if node.child_by_field_name("receiver"):
        return node.type
    return _CALLS.get(_callee(node), node.type)


def _method(node: Node) -> str:
    return ".".join(filter(None, (by_field("object")(node), name_of(node))))


def _readers(node: Node, marks: Sequence[Node]) -> Iterator[str]:
    """Yield the methods that `attr_reader :a, :b` defines."""
    arguments = node.child_by_field_name("arguments")
    if arguments and _callee(node) in ("attr_reader", "attr_accessor"):
        yield from (text_of(name).lstrip(":") for name in arguments.named_children)


def _constant(node: Node) -> str:
    return text_of(node.children[0]) if node.children[0].type == "constant" else ""


RUBY = Syntax(
    package="tree_sitter_ruby",
    is_approximate=True,
    lists=kinds(
        STATEMENT=f"program {_BLOCKS} then else begin ensure",
        ELEMENT="case symbol_array",
        POSITIONAL="string_array",  # often a command line, as in `%w[git log -n 1]`
    ),
    comma_lists=kinds(POSITIONAL="method_parameters argument_list hash", ELEMENT="array"),
    members=kinds(
        IMPORT="require",
        DEFINITION="method singleton_method class module example",
        KEYWORD="pair",
        PARAMETER="keyword_parameter block_parameter",
        ELEMENT="listed_name",
    ),
    blocks=types(_BLOCKS),
    assignments=types("assignment operator_assignment"),
    functions=types("method singleton_method lambda"),
    heads={"case": "value", "string_array": "%w(", "symbol_array": "%i("}
    | {keyword: keyword for keyword in ("then", "else", "begin", "ensure")},
    prefixes=types("preface"),
    sections=types("visibility rescue else ensure uninterpreted"),
    targets={
        "singleton_method": _method,
        "call": lambda node: _callee(node) + (by_field("arguments")(node) or by_field("block")(node)),
    },
    refine=_refine,
    continues=lambda member, node: node.type == "heredoc_body",
    # A class has neither a label nor a scope, since it may be reopened.
    rules={
        **each("method singleton_method", labelled(_method)),
        "call": _readers,
        "assignment": labelled(_constant),
        "pair": labelled(lambda node: (node.children[0].text or b"").decode(errors="replace").lstrip(":")),
    },
    scopes=types("""method singleton_method block do_block then else if_modifier unless_modifier conditional
        hash array argument_list element_reference"""),
    holders={"class": name_of, "module": name_of, "singleton_class": by_field("value")},
)
