"""The units of a structural merge: the children of a syntax node, or the sentences of a text."""

import re
from collections import Counter
from dataclasses import dataclass
from enum import Enum, auto
from functools import cached_property
from typing import NamedTuple

from tree_sitter import Node

BASE, OURS, THEIRS = range(3)


class Unmergeable(Exception):
    """No rule resolves the conflict. The message gives the reason."""

    def added_to(self, reason: str) -> str:
        """Return the reason of git's conflict, followed by this one."""
        if self.args:
            return f"{reason}: {self}"
        return reason


class ItemKind(Enum):
    """The kind of an item, which selects the rules for it."""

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


@dataclass(eq=False)
class Item:
    """One unit in one version of a file. Its bytes are `gap`, `comments`, `text`, `separator` and `tail`."""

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

    @property
    def type(self) -> str:
        """The type of its syntax node; empty for prose."""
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
    """A place in the merged list, with the item that each version has for it."""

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
    """Return the side that has changed, or None if both have changed in different ways."""
    if ours == base:
        return theirs
    if theirs in (base, ours):
        return ours
    return None
