"""Finds the names that source code defines, in the syntax trees of tree-sitter.

tree-sitter finds a tree in any bytes, also in broken code and in code for a newer version of its language.
"""

import re
from bisect import bisect
from collections.abc import Collection, Iterator

from tree_sitter import Node

from codeconvoy.workers.merge.languages import load_syntax
from codeconvoy.workers.merge.languages.labels import SOURCE
from codeconvoy.workers.merge.languages.parsing import parse
from codeconvoy.workers.merge.languages.table import Syntax, types
from codeconvoy.workers.merge.validation.duplicate_names import Name

_CONDITIONAL = re.compile(rb"^(?:\xef\xbb\xbf)?[ \t]*#[ \t]*(if|el|endif|undef).*", re.MULTILINE)
_NAMES = types("identifier type_identifier package_identifier shorthand_property_identifier name")
_SKIPPED = types("""import_statement import_declaration use_declaration import namespace_use_declaration
    namespace_name qualified_name variable_name""")
_MEMBERS = types("""scoped_identifier scoped_type_identifier nested_type_identifier qualified_type
    navigation_expression class_constant_access_expression member_access_expression user_type""")
"""Types of nodes of which only the first part is looked up in the file."""


def read_names(
    language: str, content: bytes, kinds: Collection[str] | None = None, *, is_deep: bool = True
) -> Iterator[Name]:
    """Yield the names that a file defines, imports or assigns.

    Args:
        language: its grammar.
        content: the file.
        kinds: only the names of these types of nodes; None for all.
        is_deep: also the names that a scope holds.
    """
    syntax = load_syntax(language)
    rules = {kind: rule for kind, rule in syntax.rules.items() if kinds is None or kind in kinds}
    pending = [(root, 0, "") for root in _roots(syntax, content)]
    starts, conditions = zip(*_branches(content if syntax.has_preprocessor else b""), strict=True)
    scopes = 0
    while pending:
        parent, scope, within = pending.pop()
        marks: list[Node] = []
        for node in parent.named_children:
            kind = node.type
            if kind in syntax.marks:
                marks.append(node)
                continue
            if (rule := rules.get(kind)) and not (scope and kind in syntax.outermost):
                for label, _, source in (labelled.partition(SOURCE) for labelled in rule(node, marks)):
                    yield Name(
                        (scope, conditions[bisect(starts, node.start_byte) - 1]), within + label, source
                    )
            if kind in syntax.dividers:
                scopes += 1
                scope = scopes
            if "comment" not in kind:
                marks = []
            if kind in syntax.leaves:
                continue
            holder = syntax.holders.get(kind)
            inside = f"{within}{holder(node)}." if holder else within
            if kind in syntax.scopes:
                scopes += 1
                if is_deep:
                    pending.append((node, scopes, inside))
            else:
                pending.append((node, scope, inside))


def read_uses(language: str, content: bytes) -> frozenset[str]:
    """Return the identifiers in a file, except in its imports and after a dot: `a.b` only uses `a`."""
    pending = _roots(load_syntax(language), content)
    uses = set[str]()
    while pending:
        node = pending.pop()
        if node.type in _NAMES and node.text is not None:
            uses.add(node.text.decode("utf-8", "replace"))
        elif node.type not in _SKIPPED and not (
            node.type == "export_statement" and node.child_by_field_name("source")
        ):
            pending += node.named_children[:1] if node.type in _MEMBERS else node.named_children
    return frozenset(uses)


def _roots(syntax: Syntax, content: bytes) -> list[Node]:
    """Return the tree of a file, unless an error may have put valid code into the wrong scopes."""
    if syntax.is_approximate:
        return list(filter(None, [parse(syntax, content)]))
    return [syntax.create_parser().parse(content).root_node]


def _branches(content: bytes) -> Iterator[tuple[int, tuple[bytes, ...]]]:
    """Yield the offsets at which the preprocessor's conditions change, with those that hold from there."""
    conditions = [b""]
    yield 0, tuple(conditions)
    for directive in _CONDITIONAL.finditer(content):
        if directive[1] == b"if":
            conditions.append(directive[0])
        elif directive[1] == b"undef":  # from here on, a name may mean something else
            conditions[0] = b"%d" % directive.start()
        elif directive[1] == b"endif" and len(conditions) > 1:
            conditions.pop()
        else:
            conditions[-1] += directive[0]
        yield directive.start(), tuple(conditions)
