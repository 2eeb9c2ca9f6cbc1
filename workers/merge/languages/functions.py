"""Finds the functions of a source file."""

from typing import NamedTuple

from codeconvoy.workers.merge.languages import detect_language, load_syntax
from codeconvoy.workers.merge.languages.parsing import parse


class Function(NamedTuple):
    """A function or a method that is not inside another one."""

    name: str
    """Empty for an anonymous function."""
    lines: range
    """Numbered from 0."""


def list_functions(path: str, content: bytes) -> list[Function]:
    """Return the functions of a file; none if its language has no table, or it does not parse."""
    if not (language := detect_language(path)):
        return []
    syntax = load_syntax(language)
    root = parse(syntax, content)
    pending = [root] if root else []
    functions = []
    while pending:
        node = pending.pop()
        if node.type not in syntax.functions:
            pending += reversed(node.named_children)
            continue
        name = node.child_by_field_name("name")
        text = name.text if name and name.text else b""
        lines = range(node.start_point.row, node.end_point.row + 1)
        functions.append(Function(text.decode(errors="replace"), lines))
    return functions
