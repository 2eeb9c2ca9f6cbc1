"""Merges three syntax trees, from the root down to the nodes that only one side has changed."""

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace

from tree_sitter import Node

from codeconvoy.schemas.parts.merge_rules import MergeRule, needs_check
from codeconvoy.workers.merge.languages.parsing import parse
from codeconvoy.workers.merge.languages.table import Syntax
from codeconvoy.workers.merge.lines.text_merge import merge_text
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.structural import hazards
from codeconvoy.workers.merge.structural.claims import check_claims
from codeconvoy.workers.merge.structural.edit_rules import rules_for
from codeconvoy.workers.merge.structural.items import (
    BASE,
    OURS,
    THEIRS,
    Item,
    ItemKind,
    ItemList,
    Slot,
    Unmergeable,
    pick,
)
from codeconvoy.workers.merge.structural.layout import ListWriter
from codeconvoy.workers.merge.structural.matching import match
from codeconvoy.workers.merge.structural.prose import merge_docstring, merge_prose, prose_rules
from codeconvoy.workers.merge.structural.sequences import combine
from codeconvoy.workers.merge.structural.shared_definitions import shared_definitions
from codeconvoy.workers.merge.structural.syntax import (
    ATTRIBUTE,
    detach_moved_comments,
    is_leaf,
    is_reformatted,
    split,
)

MAX_DEPTH = 100
MAX_NODES = 2_000
"""The most nodes that both sides may have changed in one merge."""

_FORMULA = re.compile(
    r"_operator$|^(?:binary|unary|ternary|conditional|range|slice|index|update)_expression$"
    r"|^(?:augmented|compound)_assignment"
    r"|^(?:slice|subscript|for_clause|token_tree|concatenated_string|dotted_name|dotted_key)$"
    r"|^(?:additive|multiplicative|comparison|equality|[cd]\w+junction|infix|subscript|\w+_unary)_expression$"
    r"|^(?:binary|unary|conditional|range|operator_assignment|bitwise_operation|qualified_\w+)$"
)
"""Nodes whose parts only make sense together. Two edits of one are often two fixes of one bug."""
_GROUPS = {
    "decorated_definition": ItemKind.PART,
    "import_spec_list": ItemKind.IMPORT,
    "use_list": ItemKind.IMPORT,
}
"""The grouping nodes that are absent around a single child, each with the kind of that child."""
_SHORT_LINES = 5
"""A node of up to this many lines loses a new layout if the other side changes its code."""


class TreeMerge:
    """Merges three versions of one source file by their syntax trees, and records the rules used."""

    def __init__(self, syntax: Syntax, sources: Sequence[bytes], newline: bytes) -> None:
        self.rules: set[MergeRule] = set()
        """The rules that were used."""
        self.shared: tuple[str, ...] = ()
        """The functions and classes that both sides have changed, if a rule that needs a check was used."""
        self._syntax = syntax
        self._sources = sources
        self._newline = newline
        self._nodes = 0

    def run(self) -> bytes:
        """Return the merged file.

        Raises:
            Unmergeable: a version does not parse, or no rule resolves a conflict.
        """
        roots = []
        for source in self._sources:
            if (root := parse(self._syntax, source)) is None:
                raise Unmergeable("a version of it does not parse")
            roots.append(Item(ItemKind.PART, b"", source, 0, node=root))
        merged = self._merge_children(roots, 0)
        if parse(self._syntax, merged) is None:
            raise Unmergeable("the merged file would not parse")
        hazards.check_members(self._sources, merged)
        if needs_check(self.rules):
            versions = [
                split(self._syntax, source, root).items
                for source, root in zip(self._sources, roots, strict=True)
            ]
            self.shared = shared_definitions(self._syntax, versions, merged)
        return merged

    def _merge_slot(self, slot: Slot, depth: int) -> Item:
        items = list(filter(None, slot))
        if slot.base is None and len({item.text for item in items}) > 1:  # two imports from one module
            return replace(
                slot.item, text=self._merge_children([replace(slot.item, text=b""), *items], depth)
            )
        if slot.base is None or len({(item.content, item.separator) for item in items}) == 1:
            return slot.item
        tails = [item.tail for item in items]
        if (tail := pick(*tails)) is None and (
            tail := pick(*(b" " + text.strip() for text in tails))
        ) is None:
            raise Unmergeable(f"both sides change the comment behind {slot.base}")
        text = self._merge_text(items, depth)
        comments = self._merge_comments([item.comments for item in items], items)
        if all(comments + text + tail != item.content for item in items):
            self._note_comments(items)
        separator = pick(*(item.separator for item in items))
        separator = slot.item.separator if separator is None else separator
        return replace(slot.item, comments=comments, text=text, separator=separator, tail=tail)

    def _note_comments(self, items: Sequence[Item]) -> None:
        """Record the rule for an item whose sides have different comments or attributes."""
        attributes = {tuple(filter(ATTRIBUTE.match, item.comments.splitlines())) for item in items[1:]}
        if len(attributes) > 1:
            self.rules.add(MergeRule.PARTS)
        elif len({(item.comments, item.tail) for item in items[1:]}) > 1:
            self.rules.add(MergeRule.PROSE)

    def _merge_comments(self, texts: Sequence[bytes], items: Sequence[Item]) -> bytes:
        if (picked := pick(*texts)) is not None:
            return picked
        if not all(texts[1:]):
            raise Unmergeable(f"one side removes the comment of {items[BASE]}, and the other changes it")
        if not texts[BASE] and texts[OURS].startswith(b"/*"):
            raise Unmergeable(f"both sides document {items[BASE]}")
        self.rules.add(MergeRule.PROSE)
        return merge_prose(texts, self._line_break(items[OURS], OURS))

    def _merge_text(self, items: Sequence[Item], depth: int) -> bytes:
        base = items[BASE]
        texts = [item.text for item in items]
        self._check_indentation(items)
        if (merged := pick(*texts)) is not None:
            return merged
        self._nodes += 1
        if depth > MAX_DEPTH or self._nodes > MAX_NODES:
            raise Unmergeable(
                f"the conflict is deeper than {MAX_DEPTH} levels, or spans over {MAX_NODES} nodes"
            )
        if self._suits_git(base) and (merged := _merge_lines(texts)):
            return merged
        if base.node is None:
            return self._merge_comments(texts, items)
        if base.kind is ItemKind.PROSE:
            self.rules |= prose_rules(texts)
            return merge_docstring(texts, self._line_break(items[OURS], OURS))
        for left, right in ((BASE, OURS), (BASE, THEIRS), (OURS, THEIRS)):
            if is_reformatted(self._syntax, items[left], items[right]):
                return self._merge_layout(items, texts[THEIRS if right == OURS else OURS], depth)
        return self._merge_children(items, depth)

    def _suits_git(self, base: Item) -> bool:
        """Return whether to try git's merge first.

        git would repeat an import or entry that both sides add.
        """
        is_set = (
            (self._syntax.is_data or base.kind is ItemKind.IMPORT) and base.node and not is_leaf(base.node)
        )
        return b"\n" in base.text and not is_set

    def _merge_layout(self, items: Sequence[Item], changed: bytes, depth: int) -> bytes:
        """Merge a node of which one side has changed only the layout. Keep that layout where possible."""
        rules = self.rules | {MergeRule.LAYOUT}
        try:
            is_short = items[BASE].text.count(b"\n") < _SHORT_LINES
            if is_short:
                return changed
            return self._merge_children(items, depth)
        except Unmergeable:
            return changed
        finally:
            self.rules = rules

    def _merge_children(self, items: Sequence[Item], depth: int) -> bytes:
        syntax = self._syntax
        nodes = [item.node for item in items if item.node]
        versions = self._split(items, nodes)
        if all(node.type in syntax.functions for node in nodes):
            hazards.check_variables(syntax, nodes)
        ours, theirs = (match(versions[BASE].items, side.items) for side in versions[1:])
        slots = combine(versions, ours, theirs)
        if _FORMULA.search(items[OURS].type):
            changed = sum(1 for slot in slots if len({item.text for item in slot if item}) > 1)
            if ours.hunks or theirs.hunks or changed > 1:
                raise Unmergeable(f"both sides change the expression {items[BASE]}")
        self.rules.update(rules_for(syntax, versions[BASE], ours, theirs))
        if len({version.head.translate(None, b"( ") for version in versions[1:]}) > 1:
            self.rules.add(MergeRule.PARTS)
        check_claims(syntax, versions[BASE].items, slots)
        hazards.check_callers(syntax, nodes, versions, slots)
        hazards.check_sections(versions, slots)
        hazards.check_repeated_work(slots)
        has_commas = items[OURS].type in syntax.comma_lists
        has_lines = any(node.type in syntax.lists or node.type == "decorated_definition" for node in nodes)
        fallback = self._line_break(items[OURS], OURS) if has_lines else b" "
        merged = [self._merge_slot(slot, depth + 1) for slot in slots]
        return ListWriter(versions, fallback, has_commas=has_commas).write(slots, merged)

    def _split(self, items: Sequence[Item], nodes: Sequence[Node]) -> list[ItemList]:
        base, ours, theirs = items
        types = {item.type for item in items}
        group = next((name for name in _GROUPS if name in types), "")
        if not group:
            if (
                ours.type != theirs.type
                or ours.type not in (base.type, "scoped_use_list")
                or (is_leaf(nodes[OURS]) and not ours.parts)
            ):
                raise Unmergeable(f"both sides change {base}")
            if base.type not in self._syntax.lists and not base.name:
                hazards.check_not_wrapped(base, ours)
                hazards.check_not_wrapped(base, theirs)
        elif _GROUPS[group] is ItemKind.IMPORT and not ours.type == theirs.type == group:
            raise Unmergeable(f"both sides change {base}")

        def version(source: bytes, item: Item) -> ItemList:
            if group and item.type != group:
                return ItemList(b"", [Item(_GROUPS[group], b"", item.text, item.start, node=item.node)], b"")
            return split(self._syntax, source, item)

        sides = list(map(version, self._sources[OURS:], items[OURS:], strict=True))
        before = version(self._sources[BASE], base) if base.text else sides[0]._replace(items=[])
        # An empty body without brackets has no node, so its first members count as those of its owner.
        if not self._syntax.is_indented and not any(
            item.type in self._syntax.blocks for item in before.items
        ):
            sides = list(map(self._open_blocks, self._sources[OURS:], sides, strict=True))
        return detach_moved_comments([before, *sides])

    def _open_blocks(self, source: bytes, listing: ItemList) -> ItemList:
        items = list[Item]()
        for item in listing.items:
            first, *rest = (
                split(self._syntax, source, item).items if item.type in self._syntax.blocks else [item]
            )
            items += (replace(first, gap=item.gap), *rest)
        return listing._replace(items=items)

    def _check_indentation(self, items: Sequence[Item]) -> None:
        """Refuse to mix lines of a block that one side has indented differently."""
        if self._syntax.is_indented and items[BASE].type in self._syntax.blocks:
            base, ours, theirs = (
                (self._line_break(item, side), item.text) for side, item in enumerate(items)
            )
            if ours[0] != theirs[0] and base not in (ours, theirs):
                raise Unmergeable(f"one side indents {items[BASE]}, and the other changes it")

    def _line_break(self, item: Item, side: int) -> bytes:
        source = self._sources[side]
        return self._newline + re.sub(
            rb"\S", b" ", source[source.rfind(b"\n", 0, item.start) + 1 : item.start]
        )


def _merge_lines(texts: Sequence[bytes]) -> bytes:
    """Return git's merge of a node.

    Empty if it conflicts, repeats a line that both sides have added, or brings back a line that one side has
    deleted and the other has moved.
    """
    merged = (merge_text(Sides(*(text + b"\n" for text in texts))) or b"")[:-1]
    base, ours, theirs, result = (Counter(text.splitlines()) for text in (*texts, merged))
    repeated = ((result - (ours | theirs)).keys() - base.keys()) & ours.keys()
    revived = {line for line in result if sorted((ours[line], theirs[line])) == [0, base[line]]}
    if any(re.search(rb"\w", line) for line in repeated | revived):
        return b""
    return merged
