"""Refuses a merge in which both sides give one value, tag, route or label to different members of a list.

For example, one side adds `NOT_FOUND = 4` to an enum, and the other adds `TIMEOUT = 4`. Such a value, which
only one member may have, is called a *claim*.
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import NamedTuple

from tree_sitter import Node

from codeconvoy.workers.merge.languages.table import Syntax
from codeconvoy.workers.merge.structural.annotations import annotations_of
from codeconvoy.workers.merge.structural.classify import class_header, core, field, is_dependency, values_of
from codeconvoy.workers.merge.structural.items import OURS, THEIRS, Item, ItemKind, Slot, Unmergeable

_LITERAL = rb"""(?:"[^"]+"|'[^']+'|`[^`]+`|:\w+|-?\d\w*)"""
_FIRST_ARGUMENT = re.compile(rb"\s*(?:(?:value|path)\s*=\s*)?\{?(%s)\s*(?:[,}]|\Z)" % _LITERAL)
_NAMED_ARGUMENT = re.compile(
    rb"\b(tag|name|rename|alias|id|key|index|number|path|url|short|long|db_column)\s*[=:]\s*(%s)" % _LITERAL
)
_CALL = re.compile(rb"([\w.]+)\(([^()]*)\)")
_NEUTRAL = re.compile(
    rb"""none|null|nullptr|nil|undefined|true|false|~|""|\[\]|\{\}|.*\biota\b.*""", re.IGNORECASE
)
"""Values that identify nothing."""
_NUMBER = re.compile(rb"\(?(\d\w{0,40}?)(?:\.0+|_?[iu](?:\d+|size)|[lLn])?(?:(<<|\*\*)(\d\d?))?\)?")
_CODE = re.compile(rb'"?(?:[A-Z]*[-_]?\d+|\w+(?:\+\w+)+|/[\w/:-]*)"?')
"""A value that identifies something: a port, an error code, a keyboard shortcut or a route."""
_PACKAGE_VERSION = re.compile(rb':\d+\.[\w.+-]+(?="$)')
_TOKEN = re.compile(rb'"[^"]*"|\S')
_LABEL = re.compile(rb"(\[[^\]]+\]):|(\.\. [_|\[][^:]+):|(\d+\.) |(\|[^|]*\w[^|]*\|)")
"""The start of a link definition or footnote, an entry of a numbered list, or a table's row."""


class _Claim(NamedTuple):
    """Something that only one member of a list can have."""

    kind: bytes
    value: bytes

    def __str__(self) -> str:
        kind, value = (part[:60].decode(errors="replace") for part in self)
        return f"the {kind} {value!r}"


def check_claims(syntax: Syntax | None, base: Sequence[Item], slots: Sequence[Slot]) -> None:
    """Raise `Unmergeable` if the two sides give one value, tag, route or label to different members.

    Args:
        syntax: None for prose.
        base: the members before.
        slots: the merged members.
    """
    ours, theirs = (
        {claim: slot for slot in slots for claim in _new_claims(syntax, slot.base, slot[side])}
        for side in (OURS, THEIRS)
    )
    doubled = sorted(claim for claim in ours.keys() & theirs.keys() if ours[claim] is not theirs[claim])
    # A claim that the base has already is not exclusive. But constants of many series share one list.
    shared = {claim for item in base for claim in _claims(syntax, item)} if doubled else set()
    for claim in doubled:
        left = ours[claim].item
        right = theirs[claim].theirs
        if claim not in shared or (claim.kind == b"value" and left.kind is ItemKind.FIELD):
            raise Unmergeable(f"both sides use {claim}, for {left} and {right}")


def _new_claims(syntax: Syntax | None, before: Item | None, after: Item | None) -> set[_Claim]:
    if after is None or (before is not None and before.content == after.content):
        return set()
    earlier = _claims(syntax, before) if before else ()
    return set(_claims(syntax, after)).difference(earlier)


def _claims(syntax: Syntax | None, item: Item) -> Iterator[_Claim]:
    if syntax is None:
        if label := _LABEL.match(item.text):
            yield _Claim(b"label", b" ".join(label[label.lastindex or 0].lower().split()))
        return
    if item.node is None or item.kind in (ItemKind.PART, ItemKind.IMPORT) or is_dependency(syntax, item):
        return
    if item.text.startswith(b"export default "):
        yield _Claim(b"export", b"default")
    for annotation in annotations_of(syntax, item.node):
        if not annotation.is_inert and annotation.arguments not in (b"", b'""', b'"-"'):
            yield _Claim(annotation.name + b" argument", _normal(annotation.arguments))
            yield from _argument_claims(annotation.name, annotation.arguments)
    node = core(syntax, item.node)
    if item.kind is ItemKind.STATEMENT:
        yield from _call_claims(node)
    elif item.kind in (ItemKind.FIELD, ItemKind.KEYWORD, ItemKind.ENTRY, ItemKind.PARAMETER):
        yield from _value_claims(syntax, item, item.node.parent or node)


def _value_claims(syntax: Syntax, item: Item, parent: Node) -> Iterator[_Claim]:
    is_parameter = item.node is not None and item.node.type == "parameter"
    if is_parameter or "parameter" in parent.type:  # a default identifies nothing
        return
    is_enum = parent.type.startswith(("enum", "const_")) or re.search(
        rb"Enum|Flag|Choices", class_header(parent)
    )
    for value in values_of(syntax, item):
        text = _normal(value.text or b"")
        if _may_repeat(item, text):
            continue
        if value.type in ("argument_list", "value_arguments"):  # of a member of an enumeration
            yield from _argument_claims(b"constructor", (value.text or b"")[1:-1])
        if value.child_by_field_name("arguments") and not (is_enum and not text.endswith(b"()")):
            yield from _call_claims(value)
        elif not _NEUTRAL.fullmatch(text) and (text != b"0" or is_enum or item.name.isupper()):
            yield _Claim(b"value", text)


def _may_repeat(item: Item, value: bytes) -> bool:
    """Return whether a value is mere data, such as a translation."""
    is_text = item.kind is ItemKind.KEYWORD and value.startswith(b'"')
    return (is_text or item.kind is ItemKind.ENTRY) and not _CODE.fullmatch(value)


def _call_claims(node: Node) -> Iterator[_Claim]:
    """Yield the claims of a call such as `router.get("/up", up)` or `Column("email")`."""
    if arguments := field(node, "arguments"):
        callee = field(node, "function", "name", "constructor", "type", "method")
        yield from _argument_claims(callee, arguments.removeprefix(b"(").removesuffix(b")"))
    elif node.type == "call_expression" and (call := _CALL.match(node.text or b"")):  # it has no fields
        yield from _argument_claims(*call.groups())


def _argument_claims(callee: bytes, arguments: bytes) -> Iterator[_Claim]:
    if first := _FIRST_ARGUMENT.match(arguments):
        yield _Claim(callee + b" argument", _PACKAGE_VERSION.sub(b"", _normal(first[1])))
    for name, value in _NAMED_ARGUMENT.findall(arguments):
        yield _Claim(b"%s %s" % (callee, name), _normal(value))


def _normal(text: bytes) -> bytes:
    """Return one spelling of a value, so that `8`, `0x8` and `1 << 3` are equal, as are `'a'` and `"a"`."""
    text = b"".join(_TOKEN.findall(text.replace(b"'", b'"').replace(b"`", b'"')))
    if match := _NUMBER.fullmatch(text):
        with suppress(ValueError):
            number = int(match[1], 0)
            count = int(match[3] or 0)
            return b"%d" % (number**count if match[2] == b"**" else number << count)
    return text
