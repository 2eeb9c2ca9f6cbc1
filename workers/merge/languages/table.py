"""Defines `Syntax`, which each supported language fills in to describe its tree-sitter nodes for merges."""

from collections.abc import Callable, Mapping, Sequence
from enum import Enum, auto
from importlib import import_module
from typing import NamedTuple

from tree_sitter import Language, Node, Parser

from codeconvoy.workers.merge.languages.labels import Rule


class ItemKind(Enum):
    """The kind of a syntax node's child, such as an import. It decides which merge rules apply."""

    IMPORT = auto()
    DEFINITION = auto()
    FIELD = auto()
    KEYWORD = auto()
    ENTRY = auto()
    PROSE = auto()
    PARAMETER = auto()
    """Has a name, but callers or stored values may rely on its position."""
    STATEMENT = auto()
    ELEMENT = auto()
    POSITIONAL = auto()
    PART = auto()
    """A child of a node that is not a list, such as the condition of an `if`."""


class Syntax(NamedTuple):
    """Describes one language for merges: which tree-sitter nodes are lists, define names or open scopes.

    The strings in its collections are types of tree-sitter nodes, such as `function_definition`.
    """

    package: str
    """The package of the grammar, imported when it is needed."""
    function: str = "language"
    """The function of the package that gives the grammar."""
    is_indented: bool = False
    """Indentation has a meaning."""
    is_data: bool = False
    is_approximate: bool = False
    """A syntax error proves nothing, since valid code may have macros or syntax that the grammar lacks."""
    has_preprocessor: bool = False
    mask: Callable[[bytes], bytes] = bytes
    """Replaces common code that the grammar misreads, with something of the same length."""

    # For the structural merge:
    lists: Mapping[str, ItemKind] = frozendict()
    """Nodes with any number of members, and the kind of those members that `members` does not list."""
    comma_lists: Mapping[str, ItemKind] = frozendict()
    """Like `lists`, for nodes with commas between their members."""
    members: Mapping[str, ItemKind] = frozendict()
    blocks: frozenset[str] = frozenset()
    """Lists without brackets. The parser leaves their first and last comments outside."""
    wrappers: frozenset[str] = frozenset()
    """Nodes that have the kind and the name of their last child."""
    attributes: frozenset[str] = frozenset()
    """Members that belong to the next member."""
    assignments: frozenset[str] = frozenset()
    functions: frozenset[str] = frozenset()
    heads: Mapping[str, str] = frozendict()
    """Lists whose members follow this field or token, instead of a bracket."""
    prefixes: frozenset[str] = frozenset()
    """Code that forms one member with the next node, such as the `desc` of a Rake task."""
    pairs: frozenset[str] = frozenset()
    """Members that are keywords if they have a key, as in `f(size: 1)`."""
    sections: frozenset[str] = frozenset()
    """Members that affect all later ones, such as `private:` or `#if`."""
    overloads: frozenset[str] = frozenset()
    """Definitions that may share a name. `rules` decide whether they clash."""
    annotations: frozenset[str] = frozenset({"decorator", "annotation", "marker_annotation"})
    targets: Mapping[str, Callable[[Node], str]] = frozendict()
    """Finds the name of each node that has it in none of the usual fields."""
    refine: Callable[[Node], str] = lambda node: node.type
    """Gives a member a type of our own if the grammar's is too general: `require "a"` is just a call."""
    continues: Callable[[Sequence[Node], Node], bool] = lambda member, node: False
    """Whether a node belongs to the member before it: some grammars have no node for `size = 1`."""

    # For the static checks:
    rules: Mapping[str, Rule] = frozendict()
    """Nodes that define names."""
    scopes: frozenset[str] = frozenset()
    """Nodes that open a scope of names."""
    dividers: frozenset[str] = frozenset()
    """Nodes after which a new scope begins, such as `namespace A;`."""
    holders: Mapping[str, Callable[[Node], str]] = frozendict()
    """Nodes that qualify their members' names, such as classes."""
    leaves: frozenset[str] = frozenset()
    """Nodes whose children are not visited."""
    marks: frozenset[str] = frozenset()
    """Nodes that annotate the next node, such as decorators and attributes."""
    outermost: frozenset[str] = frozenset()
    """Nodes whose rule applies only outside of all scopes."""
    file_names: frozenset[str] | None = frozenset()
    """Nodes whose names no other file can provide, unlike those of a package. None: all that have a rule."""

    def create_parser(self) -> Parser:
        return Parser(Language(getattr(import_module(self.package), self.function)()))


def types(names: str) -> frozenset[str]:
    return frozenset(names.split())


def kinds(**members: str) -> Mapping[str, ItemKind]:
    return {name: ItemKind[kind] for kind, names in members.items() for name in names.split()}


def each[T](names: str, value: T) -> dict[str, T]:
    return dict.fromkeys(names.split(), value)
