"""Splits a syntax node into items, without losing a byte.

Grammars disagree about the parent of a comment. So comments are read from the text between the other nodes.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace

from tree_sitter import Node

from codeconvoy.workers.merge.languages.table import Syntax
from codeconvoy.workers.merge.structural.classify import classify
from codeconvoy.workers.merge.structural.items import Item, ItemKind, ItemList, Unmergeable

MAX_ITEMS = 20_000
ATTRIBUTE = re.compile(rb"^\s*(?:#!?\[|@|//go:|// \+build)", re.MULTILINE)
"""Matches the lines among an item's comments that a compiler reads."""

_LITERAL = re.compile(
    r"^(?:template_|encapsed_|bare_)?string$|string_(?:literal|expression)$|_scalar$|comment$"
    r"|^(?:quoted_key|regex|heredoc|heredoc_body|nowdoc|subshell|text|\w+_symbol|char\w*_literal)$"
)
_OPENERS = frozenset({"(", "[", "{", "import", "const"})
_CLOSERS = frozenset({")", "]", "}", "end", "#endif"})
_TOML_TABLES = frozenset({"table", "table_array_element"})
_TAIL = re.compile(rb"[ \t]*(?:(?:#(?!\[)|//)[^\r\n]*|/\*[^\r\n]*\*/(?=[ \t]*\r?\n))")
_PARAGRAPHS = re.compile(rb".*\S(?=[ \t\r]*\n[ \t\r]*\n)", re.DOTALL)


def is_leaf(node: Node) -> bool:
    """Return whether a node is a token or a literal, which no rule looks into."""
    return node.parent is not None and (not node.child_count or bool(_LITERAL.search(node.type)))


def split(syntax: Syntax, source: bytes, parent: Item) -> ItemList:
    """Split a syntax node into an `Item` for each child, and the text around them, such as brackets.

    Raises:
        Unmergeable: there are too many.
    """
    node = parent.node
    end = parent.start + len(parent.text)
    assert node is not None, "prose has no syntax"
    if node.named_child_count > MAX_ITEMS:
        raise Unmergeable(f"a list has more than {MAX_ITEMS} members")
    children = list(parent.parts or filter(_is_code, node.children))
    is_list = parent.type in syntax.lists or parent.type in syntax.comma_lists
    at = parent.start
    if is_list:
        if opened := _head_length(syntax, node, children):
            at = _after_tail(syntax, source, children[opened - 1].end_byte, end)
        children = [child for child in children[opened:] if child.type not in syntax.attributes]
        if children and children[-1].type in _CLOSERS:
            end = children.pop().start_byte
    head = source[parent.start : at]
    items = list[Item]()
    for member in [[child] for child in children] if parent.type == "group" else _group(syntax, children):
        stop = _end(syntax, source, member[-1])
        if is_list and items and len(member) == 1 and member[0].type in (",", ";"):
            item = items[-1]
            item.separator += item.tail + source[at:stop]
        else:
            items += _items(syntax, source, member, at, stop)
            item = items[-1]
        at = _after_tail(syntax, source, stop, end)
        item.tail = source[stop:at]
    if rest := source[at:end].rstrip():
        items.append(_comment(rest, at))
    classify(syntax, node, parent.type, items)
    return ItemList(head, items, parent.text[at + len(rest) - parent.start :])


def detach_moved_comments(versions: Sequence[ItemList]) -> list[ItemList]:
    """Turn a comment into an item of its own if it is above different members in the three versions.

    Such a comment is the heading of a section, and must not move along with the member below it.
    """
    owners: list[dict[bytes, set[bytes]]] = [{} for _ in versions]
    for by_comment, listing in zip(owners, versions, strict=True):
        for item in listing.items:
            if comment := item.comments.rstrip() if item.node else item.text:
                by_comment.setdefault(comment, set()).add(item.name or item.compact)
    moved = {
        comment
        for comment, names in owners[0].items()
        if any(names.isdisjoint(side.get(comment, names)) for side in owners)
        and not ATTRIBUTE.search(comment)
    }
    for side in owners[1:]:  # one side may have reworded the comment that the other has moved
        headed = {name for comment in moved - side.keys() for name in owners[0].get(comment, ())}
        moved |= {new for new, names in side.items() if names & headed and not ATTRIBUTE.search(new)}

    def detached(items: list[Item]) -> Iterator[Item]:
        for item in items:
            if (comment := item.comments.rstrip()) in moved:
                yield Item(ItemKind.PROSE, item.gap, comment, item.start - len(item.comments))
                item = replace(item, gap=item.comments[len(comment) :], comments=b"")
            yield item

    return [listing._replace(items=list(detached(listing.items))) for listing in versions]


def is_reformatted(syntax: Syntax, before: Item, after: Item) -> bool:
    """Return whether two texts differ at most in white space, trailing commas and the style of quotes."""
    if before.text == after.text:
        return True
    if before.compact.translate(None, b",'\"") != after.compact.translate(None, b",'\""):
        return False
    if not (before.node and after.node):
        return True
    old = before.parts or [before.node]
    new = after.parts or [after.node]
    return [_shape(syntax, node) for node in old] == [_shape(syntax, node) for node in new]


def _shape(syntax: Syntax, node: Node) -> object:
    if is_leaf(node):
        return node.type, re.sub(rb"\A'([^'\"\\]*)'\Z", rb'"\1"', node.text or b"")
    children = node.children
    if node.type in syntax.comma_lists and len(children) > 2 and children[-2].type == ",":
        children = [*children[:-2], children[-1]]
    return node.type, [_shape(syntax, child) for child in children]


def _is_code(node: Node) -> bool:
    return not node.type.endswith("comment") and node.type != "\n" and node.end_byte > node.start_byte


def _group(syntax: Syntax, children: Sequence[Node]) -> list[list[Node]]:
    """Return the nodes of each member."""
    members: list[list[Node]] = []
    for child in children:
        if members and (
            syntax.refine(members[-1][-1]) in syntax.prefixes or syntax.continues(members[-1], child)
        ):
            members[-1].append(child)
        else:
            members.append([child])
    return members


def _head_length(syntax: Syntax, node: Node, children: Sequence[Node]) -> int:
    """Return how many children precede the members of a list."""
    head = syntax.heads.get(node.type)
    if head and (last := node.child_by_field_name(head)):
        return children.index(last) + 1
    tokens = ["" if child.is_named else child.type for child in children]
    if head and head in tokens:
        return tokens.index(head) + 1
    return max((count for count, token in enumerate(tokens, 1) if token in _OPENERS), default=0)


def _after_tail(syntax: Syntax, source: bytes, at: int, end: int) -> int:
    tail = _TAIL.match(source, at, end)
    if tail and not (syntax.has_preprocessor and tail[0].lstrip().startswith(b"#")):
        return tail.end()
    return at


def _end(syntax: Syntax, source: bytes, node: Node) -> int:
    """Return where the code of a node ends. A list without brackets keeps the comment on its last line."""
    last = None if _LITERAL.search(node.type) else next(filter(_is_code, reversed(node.children)), None)
    if last is None:
        return node.start_byte + len(source[node.start_byte : node.end_byte].rstrip())
    end = _end(syntax, source, last)
    is_open = node.type in syntax.blocks or node.type in _TOML_TABLES
    if is_open:
        return _after_tail(syntax, source, end, len(source))
    return end


def _items(syntax: Syntax, source: bytes, member: Sequence[Node], at: int, end: int) -> Iterator[Item]:
    """Yield the item of a member, after one for the comments that a blank line separates from it."""
    node = member[0]
    while node.type in syntax.wrappers and len(inner := list(filter(_is_code, node.children))) == 1:
        node = inner[0]
    start = node.end_byte - len(source[node.start_byte : node.end_byte].lstrip())
    if node.type in syntax.blocks:
        start -= len(source[at:start].lstrip())
    elif match := _PARAGRAPHS.match(source, at, start):
        text = match[0]
        if text.rfind(b"/*") <= text.rfind(b"*/") and not ATTRIBUTE.search(text):
            yield _comment(text, at)
            at = match.end()
    comments = source[at:start].lstrip()
    gap = source[at : start - len(comments)]
    parts = member if len(member) > 1 else ()
    node = next((part for part in parts if syntax.refine(part) not in syntax.prefixes), node)
    yield Item(ItemKind.PART, gap, source[start:end], start, comments, node=node, parts=parts)


def _comment(text: bytes, at: int) -> Item:
    gap = len(text) - len(text.lstrip())
    return Item(ItemKind.PROSE, text[:gap], text[gap:], at + gap)
