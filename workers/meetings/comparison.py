"""Decides whether two versions of a function differ enough that an agent has to look at the other. Pure.

These differences don't count:

    comments, docstrings, formatting     they are not part of a `Code`
    the functions inside                 each is compared on its own
    a new entry of a list or a map       `[a]` becomes `[a, b]`
    a new registration                   `app.get("/a", a)` gets the neighbour `app.post("/b", b)`
    a new field in a constructor         `self.a = 1` gets the neighbour `self.b = 2`
    a rename                             of the function itself, or of a name in all its uses
"""

import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

from tree_sitter import Node

from codeconvoy.workers.merge.languages.functions import list_decorators, name_function
from codeconvoy.workers.merge.languages.labels import name_of
from codeconvoy.workers.merge.languages.table import Syntax, types

_FORMATTING = types(""", ; " ' ` string_start string_end line_continuation visibility_modifier""")
"""Formatters add and change the signs. Code that moves to another module often becomes public."""
_COLLECTIONS = types("""list set tuple dictionary array object hash literal_value initializer_list
    initializer_expression collection_expression array_initializer collection_literal array_expression
    array_creation_expression string_array symbol_array array_literal dictionary_literal""")
_STATEMENTS = types("expression_statement call call_expression assignment assignment_statement")
_CALL = re.compile(
    rb"(?P<callee>(?P<receiver>(?:[\w$@]+(?:\.|->|::))*)\w+)(?:<[^(\n]*>)?"
    rb"(?:[(\[]\s*| (?=[\"':]))(?P<key>[\"':])?"
)
"""Matches the start of `app.get("/", …)`, `services.Add<T>()`, `table["a"] = …` and Ruby's `get "/"`."""

_CONSTRUCTORS = ("__init__", "constructor", "initialize", "__construct")
_FIELD = re.compile(rb"(?:self\.|\$?this(?:\.|->)|@)\w+\s*(?::[^=\n]+)?=(?!=)")

type IsRename = Callable[[bytes, bytes], bool]
"""Returns whether an old name has become a new one, judged by all files of the change."""


class Code(NamedTuple):
    """A syntax tree without the parts that can't change what it does."""

    kind: str
    text: bytes = b""
    parts: tuple[Code, ...] = ()
    is_entry: bool = False
    """It is an entry of a list or a map, a registration, or a constructor's field."""


def read_code(syntax: Syntax, function: Node) -> Code:
    """Return a function's syntax tree to compare: without its name, comments, docstring and formatting."""
    name = function.child_by_field_name("name")
    children = (*list_decorators(syntax, function), *(one for one in function.children if one != name))
    return Code("function", parts=tuple(filter(None, (_read(syntax, child) for child in children))))


def _read(syntax: Syntax, node: Node) -> Code | None:
    if "comment" in node.type or node.type in _FORMATTING or is_docstring(node):
        return None
    if node.type in syntax.functions:
        return None if name_function(syntax, node) else Code("function")
    named = [child for child in node.named_children if "comment" not in child.type]
    if node.type == "parenthesized_expression" and len(named) == 1:
        return _read(syntax, named[0])
    is_holder = node.type in syntax.wrappers or node.type in syntax.assignments
    if is_holder and named and _ends_with_named_function(syntax, named[-1]):
        return None
    if not node.children or node.type == "string_content":
        return Code(node.type, node.text or b"")
    parts = []
    for child in node.children:
        if part := _read(syntax, child):
            parts.append(part._replace(is_entry=_is_entry(syntax, node, child)))
    return Code(node.type, parts=tuple(parts))


def is_docstring(node: Node) -> bool:
    if node.type == "expression_statement" and node.named_child_count == 1:
        return node.named_children[0].type == "string"
    return False


def _ends_with_named_function(syntax: Syntax, node: Node) -> bool:
    while node.named_children and (node.type in syntax.wrappers or node.type in syntax.assignments):
        node = node.named_children[-1]
    return node.type in syntax.functions and bool(name_function(syntax, node))


def _is_entry(syntax: Syntax, parent: Node, node: Node) -> bool:
    is_vector = parent.type == "token_tree" and parent.children[0].type == "["  # Rust's `vec![…]`
    if parent.type in _COLLECTIONS or is_vector or syntax.refine(node) in ("element", "map_entry"):
        return True
    return parent.type in syntax.lists and (_is_registration(node) or _sets_field(parent, node))


def _sets_field(body: Node, statement: Node) -> bool:
    """Return whether a statement is a constructor's own, and gives a field its first value."""
    function = body.parent
    if function is None or not ("constructor" in function.type or name_of(function) in _CONSTRUCTORS):
        return False
    return statement.type in _STATEMENTS and _FIELD.match(statement.text or b"") is not None


def _is_registration(statement: Node) -> bool:
    """Return whether a statement calls the same as its neighbour, or the same object with another key."""
    if (own := _match_call(statement)) is None:
        return False
    for other in filter(None, map(_match_call, _list_neighbours(statement))):
        is_same_table = own["receiver"] and own["receiver"] == other["receiver"]
        if own["callee"] == other["callee"] or (is_same_table and own["key"] and other["key"]):
            return True
    return False


def _list_neighbours(statement: Node) -> Iterator[Node]:
    for direction in ("prev_named_sibling", "next_named_sibling"):
        node = getattr(statement, direction)
        while node and "comment" in node.type:
            node = getattr(node, direction)
        if node:
            yield node


def _match_call(node: Node) -> re.Match[bytes] | None:
    return _CALL.match(node.text or b"") if node.type in _STATEMENTS else None


def has_news(new: Code, old: Code, is_rename: IsRename) -> bool:
    """Return whether `new` differs from `old` by more than renames or added entries, as of a list."""
    return not (_only_adds_entries(new, old) or _only_renames(new, old, is_rename))


class VersionIndex:
    """Earlier versions of some functions, indexed so that a new function is compared with only a few.

    A function without news still has every token of its earlier version, apart from renamed ones. So each
    version is filed under the rarest token that it must keep, such as the `7` in one of 60 similar handlers.
    """

    def __init__(self, codes: Iterable[Code], may_be_renamed: Callable[[bytes], bool]) -> None:
        tokens = {code: _list_tokens(code) for code in codes}
        uses = Counter(token for own in tokens.values() for token in own)
        self._by_token: dict[bytes, list[Code]] = {}
        for code, own in tokens.items():
            lasting = (token for token in own if not may_be_renamed(token))
            self._by_token.setdefault(min(lasting, key=uses.__getitem__), []).append(code)

    def has(self, new: Code, is_rename: IsRename) -> bool:
        """Return whether `new` equals an indexed version, apart from differences that don't count."""
        candidates = (old for token in _list_tokens(new) for old in self._by_token.get(token, ()))
        return any(not has_news(new, old, is_rename) for old in candidates)


def _list_tokens(code: Code) -> set[bytes]:
    """Return the texts in a function. They include the empty text of its root, which nothing renames."""
    return {part.text for part in _flatten(code)}


def _only_adds_entries(new: Code, old: Code) -> bool:
    if (new.kind, new.text) != (old.kind, old.text):
        return False
    matched = 0
    for part in new.parts:
        if matched < len(old.parts) and _only_adds_entries(part, old.parts[matched]):
            matched += 1
        elif not part.is_entry:
            return False
    return matched == len(old.parts)


def _only_renames(new: Code, old: Code, is_rename: IsRename) -> bool:
    before, after = [*_flatten(old)], [*_flatten(new)]
    if [(one.kind, len(one.parts)) for one in before] != [(one.kind, len(one.parts)) for one in after]:
        return False
    pairs = {(was.text, now.text) for was, now in zip(before, after, strict=True)}
    successors = Counter(was for was, _ in pairs)
    # If a name is replaced in only some of its uses, the other side may have added one of the old name.
    return all(was == now or (successors[was] == 1 and is_rename(was, now)) for was, now in pairs)


def _flatten(code: Code) -> Iterator[Code]:
    pending = [code]
    while pending:
        yield (code := pending.pop())
        pending += code.parts
