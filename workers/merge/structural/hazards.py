"""Finds edits that fit together as text, but change each other's meaning. Each check raises `Unmergeable`."""

import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import product

from tree_sitter import Node

from codeconvoy.workers.merge.languages.table import Syntax
from codeconvoy.workers.merge.structural.classify import ancestors, core, field, has_key, target
from codeconvoy.workers.merge.structural.items import (
    OURS,
    THEIRS,
    Item,
    ItemKind,
    ItemList,
    Slot,
    Unmergeable,
    count_words,
    quote_code,
)
from codeconvoy.workers.merge.structural.matching import similarity

_EXIT = re.compile(r"(?:return|break|continue|goto|next|control_transfer)(?:_statement|_expression)?")
_RAISES = ("raise_statement", "throw_statement", "throw_expression")
_MEMBER = re.compile(rb"\b(?:def |fn |func? |function |self\.|this\.)(\w+)")
_REPEATED_LINES = 3


def check_independent(syntax: Syntax, ours: Sequence[Item], theirs: Sequence[Item]) -> None:
    """Refuse two insertions at one place if one of them skips the other, or assigns what the other uses."""
    shared = {item.content for item in ours} & {item.content for item in theirs}
    runs = [
        [
            item
            for item in run
            if item.kind in (ItemKind.STATEMENT, ItemKind.FIELD) and item.content not in shared
        ]
        for run in (ours, theirs)
    ]
    for side, other in (runs, runs[::-1]) if all(runs) else ():
        nodes = list(_walk(syntax, (item.node for item in side)))
        raises = any(item.node and syntax.refine(core(syntax, item.node)) in _RAISES for item in side)
        if raises or any(
            _EXIT.fullmatch(node.type) or node.text in (b"break", b"continue") for node in nodes
        ):
            raise Unmergeable(f"one side adds an exit that could skip {other[0]}")
        used = {node.text for node in _walk(syntax, (item.node for item in other)) if not _is_label(node)}
        if names := _assignments(syntax, nodes).keys() & used:
            raise Unmergeable(f"both sides add code that depends on {quote_code(min(names))}")


def check_variables(syntax: Syntax, functions: Sequence[Node]) -> None:
    """Raise `Unmergeable` if both sides add a variable of one name to a function, with different values."""
    base, ours, theirs = (_assignments(syntax, _walk(syntax, node.children)) for node in functions)
    for name in sorted((ours.keys() & theirs.keys()) - base.keys()):
        if ours[name] != theirs[name]:
            raise Unmergeable(f"both sides add the variable {quote_code(name)}")


def check_callers(
    syntax: Syntax, parents: Sequence[Node], versions: Sequence[ItemList], slots: Sequence[Slot]
) -> None:
    """Raise `Unmergeable` if the merge shifts a new parameter that a call in this file passes by position.

    For example, both sides append a parameter to `f(a)`, so theirs becomes the third, but they call `f(1,
    2)`.
    """
    kinds = (ItemKind.PARAMETER, ItemKind.POSITIONAL)
    merged = [slot for slot in slots if slot.item.kind in kinds]
    for side in (OURS, THEIRS):
        own = [item for item in versions[side].items if item.kind in kinds]
        for position, slot in enumerate(merged):
            item = slot[side]
            if not slot.base and item and item.kind is ItemKind.PARAMETER and own.index(item) != position:
                before = own.index(item)
                if own[0].text in (b"self", b"cls"):
                    before -= 1
                if any(count > before for count in _argument_counts(syntax, parents[side])):
                    raise Unmergeable(f"a call passes {item} by a position that the merge would change")
                break


def check_repeated_work(slots: Sequence[Slot]) -> None:
    """Raise `Unmergeable` if both sides add an overload or a comment, and the two share three lines.

    They are probably the same work done twice. The search for duplicate names would not find that.
    """
    added = [
        slot
        for slot in slots
        if not (slot.ours and slot.theirs) and (slot.item.is_overload or not slot.item.node)
    ]
    ours, theirs = ([slot.item for slot in added if slot[side]] for side in (OURS, THEIRS))
    for left, right in product(ours, theirs):
        if left.name == right.name and left.kind is right.kind:
            common = set(left.text.splitlines()) & set(right.text.splitlines())
            if len(list(filter(count_words, common))) >= _REPEATED_LINES:
                raise Unmergeable(f"both sides add a version of {left}")


def check_sections(versions: Sequence[ItemList], slots: Sequence[Slot]) -> None:
    """Raise `Unmergeable` if the merge would move a new member under another `private:` or `#if`."""
    merged = list(_sections(slot.item for slot in slots))
    for side in (OURS, THEIRS):
        own = dict(zip(versions[side].items, _sections(versions[side].items), strict=True))
        for slot, section in zip(slots, merged, strict=True):
            if not slot.base and (item := slot[side]) and own[item] != section:
                raise Unmergeable(
                    f"one side adds {item}, and the other changes {quote_code(section or own[item])}"
                )


def _sections(items: Iterable[Item]) -> Iterator[bytes]:
    """Yield for each item the line that opens its section."""
    section = b""
    for item in items:
        if item.is_section:
            section = b"" if item.compact == b"#endif" else item.text.partition(b"\n")[0]
        yield section


def check_not_wrapped(base: Item, side: Item) -> None:
    """Refuse a node that a side has put into a new one of its type, as `f(a)` into `g(f(a))`."""
    pending = list(side.node.named_children) if side.node else []
    while pending:
        node = pending.pop()
        if 2 * (node.end_byte - node.start_byte) < len(base.text):
            continue
        pending += node.named_children
        text = node.text or b""
        # What the base contains already begins with another line.
        is_old = text.partition(b"\n")[0] in base.text[1:] or (text != base.text and text in base.text)
        if (
            node.type == base.type
            and not is_old
            and similarity(base.words, count_words(text)) > similarity(base.words, side.words)
        ):
            raise Unmergeable(f"one side wraps {base}, and the other changes it")


def check_members(sources: Sequence[bytes], merged: bytes) -> None:
    """Refuse a use of a method or attribute that one side has removed or renamed. Linters don't see those."""
    used = set(_MEMBER.findall(sources[0])) & set(re.findall(rb"\b(?:self\.|this\.|this->)(\w+)", merged))
    for side in sources[1:]:
        if removed := used - count_words(side).keys():
            raise Unmergeable(f"one side removes {quote_code(min(removed))}, and the other uses it")


def _walk(syntax: Syntax, roots: Iterable[Node | None]) -> Iterator[Node]:
    """Yield the nodes that run with these, which excludes the bodies of inner functions."""
    pending = list(filter(None, roots))
    while pending:
        yield (node := pending.pop())
        if node.type not in syntax.functions:
            pending += node.named_children


def _is_label(node: Node) -> bool:
    """Return whether a node is the name of an attribute or a keyword, and so no variable."""
    previous = node.prev_sibling
    parent = node.parent
    if previous:
        return previous.type in (".", "->", "$")
    return bool(parent and parent.type == "keyword_argument")


def _assignments(syntax: Syntax, nodes: Iterable[Node]) -> dict[bytes, set[bytes | None]]:
    assignments: dict[bytes, set[bytes | None]] = {}
    for node in nodes:
        if node.type in syntax.assignments and not _prepares_error(syntax, node):
            names = target(syntax, node)
            if names.startswith((b"(", b"[", b"{")):
                names = names[1:-1]
            for name in {name.strip() for name in names.split(b",")} - {b"", b"_"}:
                assignments.setdefault(name, set()).add(node.text)
    return assignments


def _prepares_error(syntax: Syntax, assignment: Node) -> bool:
    """Return whether the next statement raises the assigned value, as in `message = …; raise
    Error(message)`."""
    following = assignment.parent.next_named_sibling if assignment.parent else None
    return (
        following is not None
        and following.type in _RAISES
        and target(syntax, assignment) in count_words(following.text or b"")
    )


def _argument_counts(syntax: Syntax, parameters: Node) -> Iterator[int]:
    """Yield the number of positional arguments of each call to the owner of some parameters."""
    around = [parameters, *ancestors(parameters)]
    names = (field(node, "name", "declarator") for node in around)
    name = next(
        (name for name in names if name not in (b"", b"__init__", b"constructor", b"__construct", b"init")),
        b"",
    )
    root = around[-1]
    for call in re.finditer(rb"\b%s\(" % re.escape(name), root.text or b"") if name else ():
        end = root.start_byte + call.end()
        node = root.named_descendant_for_byte_range(end - 1, end)
        if node and "argument" in node.type and node.parent and node.parent.type != "class_definition":
            yield sum(
                1
                for child in node.named_children
                if child.type not in ("keyword_argument", "dictionary_splat", "comment", "pair")
                and not has_key(syntax, child)
            )
