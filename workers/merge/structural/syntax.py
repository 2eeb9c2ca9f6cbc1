"""Splits a syntax node into items, without losing a byte.

Grammars disagree about the parent of a comment. So comments are read from the text between the other nodes.
"""

import re
import time
from collections.abc import Iterator, Sequence
from dataclasses import replace

from tree_sitter import Language, Node, Parser

from codeconvoy.workers.merge.structural.classify import classify
from codeconvoy.workers.merge.structural.items import Item, ItemKind, ItemList, Unmergeable
from codeconvoy.workers.merge.structural.languages import Syntax

MAX_ITEMS = 20_000
MAX_PARSE_SECONDS = 2
"""Limit on CPU time. Valid code of the largest size takes a fraction of it."""
ATTRIBUTE = re.compile(rb"^\s*(?:#!?\[|@|//go:|// \+build)", re.MULTILINE)
"""Matches the lines among an item's comments that a compiler reads."""

_SMALL_BYTES = 64 * 1024
_CHUNK_BYTES = 4096
_LITERAL = re.compile(r"^(?:template_)?string$|string_literal$|_scalar$|^(?:quoted_key|regex)$|comment$")
_OPENERS = frozenset({"(", "[", "{", "import", "const"})
_TOML_TABLES = frozenset({"table", "table_array_element"})
_TAIL = re.compile(rb"[ \t]*(?:(?:#(?!\[)|//)[^\r\n]*|/\*[^\r\n]*\*/(?=[ \t]*\r?\n))")
_PARAGRAPHS = re.compile(rb".*\S(?=[ \t\r]*\n[ \t\r]*\n)", re.DOTALL)


def parse(syntax: Syntax, source: bytes) -> Node | None:
    parser = Parser(Language(syntax.load()))
    deadline = time.thread_time() + MAX_PARSE_SECONDS

    def read(offset: int, _: object) -> bytes:
        if time.thread_time() < deadline:
            return source[offset : offset + _CHUNK_BYTES]
        return b""

    # Error recovery can be very slow, so a large file is first tried with input that ends at the deadline.
    if len(source) > _SMALL_BYTES and (parser.parse(read).root_node.has_error or not read(0, None)):
        return None
    root = parser.parse(source).root_node
    if root.has_error:
        return None
    return root


def is_leaf(node: Node) -> bool:
    """Return whether a node is a token or a literal, which no rule looks into."""
    return node.parent is not None and (not node.child_count or bool(_LITERAL.search(node.type)))


def split(syntax: Syntax, source: bytes, parent: Item) -> ItemList:
    """Return the items of a node.

    Raises:
        Unmergeable: there are too many.
    """
    node = parent.node
    end = parent.start + len(parent.text)
    assert node is not None, "prose has no syntax"
    if node.named_child_count > MAX_ITEMS:
        raise Unmergeable(f"a list has more than {MAX_ITEMS} members")
    children = [child for child in node.children if _is_code(child)]
    is_list = node.type in syntax.lists or node.type in syntax.comma_lists
    at = parent.start
    if is_list:
        if opened := _head_length(node, children):
            at = _after_tail(source, children[opened - 1].end_byte, end)
        children = [child for child in children[opened:] if child.type not in syntax.attributes]
        if children and children[-1].type in (")", "]", "}"):
            end = children.pop().start_byte
    head = source[parent.start : at]
    items = list[Item]()
    for child in children:
        if is_list and items and child.type in (",", ";"):
            item = items[-1]
            stop = child.end_byte
            item.separator += item.tail + source[at:stop]
        else:
            stop = _end(syntax, source, child)
            items += _items(syntax, source, child, at, stop)
            item = items[-1]
        at = _after_tail(source, stop, end)
        item.tail = source[stop:at]
    if rest := source[at:end].rstrip():
        items.append(_comment(rest, at))
    classify(syntax, node, items)
    return ItemList(head, items, parent.text[at + len(rest) - parent.start :])


def detach_moved_comments(versions: Sequence[ItemList]) -> list[ItemList]:
    """Make an item of each comment that is above different items in the versions: it heads a section."""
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
    return not (before.node and after.node) or _shape(syntax, before.node) == _shape(syntax, after.node)


def _shape(syntax: Syntax, node: Node) -> object:
    if is_leaf(node):
        return node.type, re.sub(rb"\A'([^'\"\\]*)'\Z", rb'"\1"', node.text or b"")
    children = node.children
    if node.type in syntax.comma_lists and len(children) > 2 and children[-2].type == ",":
        children = [*children[:-2], children[-1]]
    return node.type, [_shape(syntax, child) for child in children]


def _is_code(node: Node) -> bool:
    return not node.type.endswith("comment") and node.type != "\n" and node.end_byte > node.start_byte


def _head_length(node: Node, children: Sequence[Node]) -> int:
    """Return how many children precede the members of a list."""
    if node.type in _TOML_TABLES:
        return 3
    return max((count for count, child in enumerate(children, 1) if child.type in _OPENERS), default=0)


def _after_tail(source: bytes, at: int, end: int) -> int:
    tail = _TAIL.match(source, at, end)
    if tail:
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
        return _after_tail(source, end, len(source))
    return end


def _items(syntax: Syntax, source: bytes, node: Node, at: int, end: int) -> Iterator[Item]:
    """Yield the item of a node, after one for the comments that a blank line separates from it."""
    while node.type in syntax.wrappers and len(inner := list(filter(_is_code, node.children))) == 1:
        node = inner[0]
    start = node.start_byte
    if node.type in syntax.blocks:
        start -= len(source[at:start].lstrip())
    elif match := _PARAGRAPHS.match(source, at, start):
        text = match[0]
        if text.rfind(b"/*") <= text.rfind(b"*/") and not ATTRIBUTE.search(text):
            yield _comment(text, at)
            at = match.end()
    comments = source[at:start].lstrip()
    yield Item(
        ItemKind.PART, source[at : start - len(comments)], source[start:end], start, comments, node=node
    )


def _comment(text: bytes, at: int) -> Item:
    gap = len(text) - len(text.lstrip())
    return Item(ItemKind.PROSE, text[:gap], text[gap:], at + gap)
