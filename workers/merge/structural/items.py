"""The units of a structural merge: the children of a syntax node, or the sentences of a text."""

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

from tree_sitter import Node

from codeconvoy.workers.merge.languages.table import ItemKind as ItemKind

BASE, OURS, THEIRS = range(3)
OWN_ATTRIBUTE = re.compile(rb"(?:self\.|this\.|\$?this->|@)#?\w+")


class Unmergeable(Exception):
    """No rule resolves the conflict. The message gives the reason."""

    def added_to(self, reason: str) -> str:
        """Return `reason`, which describes git's conflict, followed by this error's message if it has one."""
        if self.args:
            return f"{reason}: {self}"
        return reason


@dataclass(eq=False)
class Item:
    """A child of a syntax node, or a sentence, in one version of a file, with its white space and comments.

    Its bytes in the file are `gap`, `comments`, `text`, `separator` and `tail`, in this order.
    """

    kind: ItemKind
    gap: bytes
    text: bytes
    start: int
    """The offset of `text` in its file."""
    comments: bytes = b""
    """The comments and attributes directly above it."""
    separator: bytes = b""
    tail: bytes = b""
    """The comment at the end of its line."""
    node: Node | None = None
    name: bytes = b""
    rank: int = 0
    """Among insertions at one place, lower ranks come first. An item owns the lower ones that follow it."""
    parts: Sequence[Node] = ()
    """Its nodes, if the grammar has no single one for it. `node` is then the one with its name."""
    is_overload: bool = False
    """Other members may have its name."""
    is_section: bool = False

    @property
    def type(self) -> str:
        """The type of its syntax node; empty for prose."""
        if self.parts:
            return "parameters" if self.parts[0].type == "(" else "group"
        if self.node:
            return self.node.type
        return ""

    @property
    def content(self) -> bytes:
        return self.comments + self.text + self.tail

    @cached_property
    def compact(self) -> bytes:
        return b"".join(self.text.split())

    @cached_property
    def words(self) -> Counter[bytes]:
        return count_words(self.text)

    def __str__(self) -> str:
        return repr((self.name or self.text).partition(b"\n")[0][:60].decode(errors="replace"))


class Slot(NamedTuple):
    """One member of a merged list, with its item in the base, in ours and in theirs; None if one lacks it."""

    base: Item | None
    ours: Item | None
    theirs: Item | None

    @property
    def item(self) -> Item:
        item = self.ours or self.theirs
        assert item is not None, "a deleted item gets no slot"
        return item


class ItemList(NamedTuple):
    """The items of one version of a node, and the text around them, such as brackets."""

    head: bytes
    items: list[Item]
    foot: bytes


def count_words(text: bytes) -> Counter[bytes]:
    return Counter(re.findall(rb"[\w\x80-\xff]+", text))


def pick(base: bytes, ours: bytes, theirs: bytes) -> bytes | None:
    """Merge a value as a whole: return the side that differs from the base, or None if the sides conflict."""
    if ours == base:
        return theirs
    if theirs in (base, ours):
        return ours
    return None


def quote_code(code: bytes) -> str:
    return repr(code[:60].decode(errors="replace"))
