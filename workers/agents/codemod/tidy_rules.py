"""The rules of `tidy` as a rule set.

libcst, which applies them, takes half a second and 20 MB to load. It is loaded for the first file in which
a rule may find something. Python's own parser decides that in a tenth of the time, with false positives but
without false negatives.
"""

import ast
import asyncio
from collections.abc import Collection, Iterator, Sequence

from codeconvoy.workers.agents.codemod.parsed_source import Rewrite, Unparsable, parse
lazy from codeconvoy.workers.agents.codemod.tidy import RULES, tidy

_OPERANDS = {
    ast.If: "test",
    ast.While: "test",
    ast.Return: "value",
    ast.Assert: "test",
    ast.For: "iter",
    ast.AsyncFor: "iter",
    ast.ExceptHandler: "type",
}
"""The operand of each keyword that may have needless parentheses."""
_DEFINITIONS = (ast.ClassDef, ast.FunctionDef, ast.AsyncFunctionDef)


class TidyRules:
    """Applies the libcst rules of the module `tidy` to a file, on a thread: some 200 ms for 1,000 lines."""

    async def rewrite(self, path: str, content: bytes, rules: Collection[str] = ()) -> Rewrite:
        """Return the text with these rules (all of them if none is named) applied.

        Raises:
            AgentError: the text can't be read.
        """
        return await asyncio.to_thread(_rewrite, content, rules)


def _rewrite(content: bytes, rules: Collection[str]) -> Rewrite:
    if not may_be_tidied(content):
        return Rewrite(content, {})
    changed, done = tidy(content, rules or RULES)
    return Rewrite(changed, done)


def may_be_tidied(content: bytes) -> bool:
    """Return whether a rule of `tidy` may change this Python source. Only False is certain."""
    tree = parse(content)
    if isinstance(tree, Unparsable):
        return True
    try:
        content.decode()
    except UnicodeDecodeError:  # columns count the bytes of UTF-8
        return True
    lines = content.replace(b"\r\n", b"\n").replace(b"\r", b"\n").split(b"\n")
    return any(_is_candidate(node, lines) for node in ast.walk(tree))


def _is_candidate(node: ast.AST, lines: Sequence[bytes]) -> bool:
    match node:
        case ast.UnaryOp(op=ast.Not(), operand=ast.Compare(ops=[ast.In() | ast.Is()])):
            return True
        case ast.While(test=ast.Constant(value=int(value))) if value is not True:
            return True
    operand: ast.expr | None = getattr(node, _OPERANDS.get(type(node), ""), None)
    # Parentheses that hold several lines together are not needless.
    on_one_line = operand is not None and operand.lineno == operand.end_lineno
    if operand is not None and on_one_line and _before(operand, lines).endswith(b"("):
        return True
    return any(_suite_is_candidate(node, suite, lines) for suite in _suites(node))


def _suites(node: ast.AST) -> Iterator[list[ast.stmt]]:
    for name in ("body", "orelse", "finalbody"):
        suite = getattr(node, name, None)
        if isinstance(suite, list) and suite:
            yield suite


def _suite_is_candidate(node: ast.AST, suite: list[ast.stmt], lines: Sequence[bytes]) -> bool:
    """Look for a needless `pass`, a semicolon, or a body on the line of its keyword."""
    if len(suite) > 1 and any(isinstance(statement, ast.Pass) for statement in suite):
        return True
    own = suite[1:] if isinstance(node, _DEFINITIONS) else suite
    return any(_before(statement, lines) for statement in own) or any(
        _after(statement, lines).startswith(b";") for statement in suite
    )


def _before(node: ast.stmt | ast.expr, lines: Sequence[bytes]) -> bytes:
    return lines[node.lineno - 1][: node.col_offset].strip()


def _after(node: ast.stmt, lines: Sequence[bytes]) -> bytes:
    end = node.end_lineno or node.lineno
    return lines[end - 1][node.end_col_offset :].strip()
