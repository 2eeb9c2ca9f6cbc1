"""Reads what is attached to a declaration: decorators, attributes, annotations and struct tags."""

import re
from collections.abc import Iterator
from typing import NamedTuple

from tree_sitter import Node

from codeconvoy.workers.merge.languages.table import Syntax
from codeconvoy.workers.merge.structural.classify import core, field

_GROUPS = frozenset({"modifiers", "attribute_list", "attribute_group"})
_PARTS = re.compile(rb"(?:@|#\[)?\s*([\w.:$\\]*)\s*[(=]?(.*?)\)?\]?", re.DOTALL)
_TAG = re.compile(rb'(\w+):"([^"]*)"')
_INERT = re.compile(
    rb"""(?:functools\.|typing\.|abc\.|contextlib\.|dataclasses\.)?
        (?:property|cached_property|staticmethod|classmethod|abstractmethod|override|final|cache|lru_cache
        |wraps|dataclass|(?:async)?contextmanager)
    | (?:pytest\.)?mark\.\w+ | (?:unittest\.)?(?:skip\w*|(?:mock\.)?patch(?:\.\w+)?) | given | settings
    | (?:\w+::)?test | cfg | derive | inline | must_use | allow | expect | doc | should_panic | ignore
    | Test | ParameterizedTest | ValueSource | Override | Deprecated | SuppressWarnings | Nullable | NonNull
    | Fact | Theory | InlineData | TestCase | TestMethod | Obsolete | DataProvider | Suppress | JvmStatic
    | available | discardableResult | testable | MainActor
    """,
    re.VERBOSE,
)


class Annotation(NamedTuple):
    """An annotation's name and arguments, such as `app.get` and `"/up"`, or `json` and `"email"`."""

    name: bytes
    arguments: bytes

    @property
    def is_inert(self) -> bool:
        """Whether the annotation is known to affect only its own declaration, as `@property` does.

        Any other one, such as `@app.get`, may register the declaration somewhere.
        """
        return bool(_INERT.fullmatch(self.name))


def annotations_of(syntax: Syntax, node: Node) -> Iterator[Annotation]:
    for name, value in _TAG.findall(field(node, "tag").replace(b'\\"', b'"')):
        parts = value.split(b",")
        identifier = parts[1] if name == b"protobuf" and len(parts) > 1 else parts[0]
        yield Annotation(name, b'"%s"' % identifier)
    for attached in _attached(syntax, node):
        if attached.type in syntax.annotations and (match := _PARTS.fullmatch(attached.text or b"")):
            yield Annotation(match[1], match[2].strip())


def _attached(syntax: Syntax, node: Node) -> Iterator[Node]:
    before = node.prev_named_sibling
    while before is not None and (before.type in syntax.attributes or before.type.endswith("comment")):
        yield before
        before = before.prev_named_sibling
    pending = list({node, core(syntax, node)})
    while pending:
        children = pending.pop().named_children
        yield from children
        pending += (child for child in children if child.type in _GROUPS)
