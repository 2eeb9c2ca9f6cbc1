"""Finds the names that source code defines, in the syntax trees of tree-sitter.

tree-sitter finds a tree in any bytes, also in broken code and in code for a newer version of its language.
"""

from collections.abc import Collection, Iterator

from tree_sitter import Language, Node, Parser

from codeconvoy.workers.merge.duplicate_names import Name
from codeconvoy.workers.merge.grammars import GRAMMARS, SOURCE

_NAMES = frozenset({"identifier", "type_identifier", "package_identifier", "shorthand_property_identifier"})
_IMPORTS = frozenset({"import_statement", "import_declaration", "use_declaration"})
_MEMBERS = frozenset(
    {"scoped_identifier", "scoped_type_identifier", "nested_type_identifier", "qualified_type"}
)
"""Types of nodes of which only the first part is looked up in the file."""


def read_names(
    language: str, content: bytes, kinds: Collection[str] = (), *, is_deep: bool = True
) -> Iterator[Name]:
    """Yield the names that a file defines, imports or assigns.

    Args:
        language: its grammar.
        content: the file.
        kinds: only the names of these types of nodes, if any are given.
        is_deep: also the names that a scope holds.
    """
    grammar = GRAMMARS[language]
    rules = {kind: rule for kind, rule in grammar.rules.items() if not kinds or kind in kinds}
    pending = [(Parser(Language(grammar.load())).parse(content).root_node, 0, "")]
    scopes = 0
    while pending:
        parent, scope, within = pending.pop()
        marks: list[Node] = []
        for node in parent.named_children:
            kind = node.type
            if kind in grammar.marks:
                marks.append(node)
                continue
            if (rule := rules.get(kind)) and not (scope and kind in grammar.outermost):
                for label, _, source in (labelled.partition(SOURCE) for labelled in rule(node, marks)):
                    yield Name(scope, within + label, source)
            if "comment" not in kind:
                marks = []
            if kind in grammar.leaves:
                continue
            holder = grammar.holders.get(kind)
            inside = f"{within}{holder(node)}." if holder else within
            if kind in grammar.scopes:
                scopes += 1
                if is_deep:
                    pending.append((node, scopes, inside))
            else:
                pending.append((node, scope, inside))


def read_uses(language: str, content: bytes) -> frozenset[str]:
    """Return the names that a file uses, without those that it imports, and without members of something."""
    pending = [Parser(Language(GRAMMARS[language].load())).parse(content).root_node]
    uses = set[str]()
    while pending:
        node = pending.pop()
        if node.type in _NAMES and node.text is not None:
            uses.add(node.text.decode("utf-8", "replace"))
        elif node.type not in _IMPORTS and not (
            node.type == "export_statement" and node.child_by_field_name("source")
        ):
            pending += node.named_children[:1] if node.type in _MEMBERS else node.named_children
    return frozenset(uses)
