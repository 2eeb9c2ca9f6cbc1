"""Lists the names that the statements of a Python module or class bind, without running them."""

import ast
from collections.abc import Iterator, Sequence
from typing import NamedTuple


class Block(NamedTuple):
    """One branch of a compound statement, such as the `else` of an `if`."""

    statement: ast.stmt
    branch: str
    """The field of the statement: `body`, `handlers`, `cases`, `orelse` or `finalbody`."""


class Binding(NamedTuple):
    """A name that a statement defines, assigns, annotates, imports or deletes."""

    name: str
    """The name, or `*` for a star import."""
    statement: ast.stmt
    blocks: tuple[Block, ...]
    """The blocks around the statement, the outermost first."""


def bindings(body: Sequence[ast.stmt], blocks: tuple[Block, ...] = ()) -> Iterator[Binding]:
    """Yield the bindings of one scope in source order. Functions and classes are not entered."""
    for statement in body:
        yield from (Binding(name, statement, blocks) for name in _names(statement))
        for branch, inner in _branches(statement):
            yield from bindings(inner, (*blocks, Block(statement, branch)))


def assigned_names(node: ast.AST) -> list[str]:
    """Return the names that are assigned anywhere below a node, in any scope."""
    return [
        child.id
        for child in ast.walk(node)
        if isinstance(child, ast.Name) and isinstance(child.ctx, ast.Store)
    ]


def _names(statement: ast.stmt) -> list[str]:
    match statement:
        case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.ClassDef():
            return [statement.name]
        case ast.Import() | ast.ImportFrom():
            return [(alias.asname or alias.name).partition(".")[0] for alias in statement.names]
        case ast.Assign():
            return [name for target in statement.targets for name in assigned_names(target)]
        case ast.AnnAssign(target=ast.Name(id=name)) | ast.AugAssign(target=ast.Name(id=name)):
            return [name]
        case ast.Delete():
            return [target.id for target in statement.targets if isinstance(target, ast.Name)]
    return []


def _branches(statement: ast.stmt) -> Iterator[tuple[str, list[ast.stmt]]]:
    if isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
        return
    for branch in ("body", "handlers", "cases", "orelse", "finalbody"):
        parts = getattr(statement, branch, [])
        is_nested = branch in ("handlers", "cases")
        yield branch, [inner for part in parts for inner in part.body] if is_nested else parts
