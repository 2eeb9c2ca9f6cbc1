"""Lists the one-line faults of logic in a source file, and plants one in the running process."""

import ast
import itertools
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from types import CodeType, FunctionType

_OPERATORS = {
    ast.Eq: ("==", "!="),
    ast.NotEq: ("!=", "=="),
    ast.Lt: ("<", "<="),
    ast.LtE: ("<=", "<"),
    ast.Gt: (">", ">="),
    ast.GtE: (">=", ">"),
    ast.Is: ("is", "is not"),
    ast.IsNot: ("is not", "is"),
    ast.In: ("in", "not in"),
    ast.NotIn: ("not in", "in"),
    ast.And: ("and", "or"),
    ast.Or: ("or", "and"),
    ast.Add: ("+", "-"),
    ast.Sub: ("-", "+"),
    ast.Mult: ("*", "/"),
    ast.Div: ("/", "*"),
}
_OPPOSITES = {"min": "max", "max": "min", "any": "all", "all": "any"}
_LOGGERS = ("log", "logger", "logging", "warnings")
_LEVELS = ("debug", "info", "warn", "warning", "error", "exception", "critical", "log")
_LARGEST_NUMBER = 10

Edit = tuple[int, int, str]
"""The first byte to replace, the byte after the last, and the new text."""


@dataclass(frozen=True, slots=True)
class Mutant:
    """A source file with one fault."""

    path: str
    line: int
    traced_line: int
    """The line that a tracer reports. It is an earlier one if `line` has no instruction of its own."""
    function: str
    before: str
    after: str
    edit: Edit

    @property
    def name(self) -> str:
        """A name that stays the same if lines move."""
        return f"{self.path} {self.function}: {self.before} -> {self.after}"


def list_mutants(path: str, source: bytes) -> list[Mutant]:
    """Return all mutants of a file, in the order of their lines."""
    tree = ast.parse(source)
    editor = _Editor(source)
    lines = source.split(b"\n")
    traced = {line for code in _walk_code(compile(tree, path, "exec")) for *_, line in code.co_lines()}
    mutants = []
    for function, node in _walk_logic(tree, None):
        for edit in editor.list_edits(node, function):
            line = source.count(b"\n", 0, edit[0]) + 1
            traced_line = next(number for number in range(line, 0, -1) if number in traced)
            before = lines[line - 1].decode().strip()
            after = apply_edit(source, edit).split(b"\n")[line - 1].decode().strip()
            mutants.append(Mutant(path, line, traced_line, function.name, before, after, edit))
    return sorted(mutants, key=lambda mutant: mutant.edit)


def apply_edit(source: bytes, edit: Edit) -> bytes:
    """Return the source with a fault. Each line keeps its number."""
    start, end, text = edit
    return source[:start] + text.encode() + source[end:]


def plant(mutant: Mutant, source: bytes, functions: list[FunctionType]) -> None:
    """Replace the code of a file's loaded functions, so that each reference to them has the fault."""
    module = compile(apply_edit(source, mutant.edit), functions[0].__code__.co_filename, "exec")
    codes = {(code.co_qualname, code.co_firstlineno): code for code in _walk_code(module)}
    is_planted = False
    for function in functions:
        old = function.__code__
        new = codes.get((old.co_qualname, old.co_firstlineno), old)
        if new != old and old.co_name != "<lambda>":  # two lambdas can have the same name and line
            function.__code__ = new
            is_planted = True
    if not is_planted:
        raise LookupError(f"no loaded function has {mutant.path}:{mutant.line}")


def _walk_code(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _walk_code(constant)


def _walk_logic(node: ast.AST, function: ast.AST | None) -> Iterator[tuple[ast.AST, ast.AST]]:
    """Yield each node in the body of a function, after that function."""
    children: Iterable[ast.AST] = ast.iter_child_nodes(node)
    match node:
        case ast.FunctionDef() | ast.AsyncFunctionDef():
            function = node
            children = node.body
        case ast.AnnAssign(value=value):
            children = [value] if value else []
        case ast.JoinedStr() | ast.Assert() | ast.Expr(ast.Constant() | ast.Call(ast.Name("assert_never"))):
            return
        case ast.keyword("strict"):  # an assertion of `zip`
            return
        case ast.Expr(ast.Call(ast.Attribute(ast.Name(name), level))):
            if name.strip("_").lower() in _LOGGERS and level in _LEVELS:
                return
    if function:
        yield function, node
    for child in children:
        yield from _walk_logic(child, function)


def _is_droppable(node: ast.AST, function: ast.AST) -> bool:
    """Without a first assignment or a result, any test would crash, which would flatter the score."""
    match node:
        case ast.Assign([ast.Name(name)]):
            return _is_reassigned(name, node, function)
        case ast.Assign([ast.Attribute() | ast.Subscript()]):
            return function.name != "__init__"
        case ast.Return(None):
            return True
    return isinstance(node, ast.Expr | ast.AugAssign | ast.Raise | ast.Delete | ast.Break | ast.Continue)


def _is_reassigned(name: str, assignment: ast.Assign, function: ast.AST) -> bool:
    """Return whether a name is a parameter, is read for its new value, or was set in an outer block."""
    if any(isinstance(node, ast.arg) and node.arg == name for node in ast.walk(function.args)):
        return True
    outer = [
        node
        for node in ast.walk(function)
        if isinstance(node, ast.Name)
        and node.lineno < assignment.lineno
        and node.col_offset < assignment.col_offset
    ]
    return any(
        isinstance(node, ast.Name) and node.id == name for node in (*outer, *ast.walk(assignment.value))
    )


def _is_no_number(node: ast.AST) -> bool:
    if isinstance(node, ast.Constant):
        return isinstance(node.value, str | bytes)
    return isinstance(node, ast.JoinedStr | ast.List | ast.Tuple)


class _Editor:
    def __init__(self, source: bytes) -> None:
        self._source = source
        self._line_starts = [0, *itertools.accumulate(map(len, source.splitlines(keepends=True)))]

    def list_edits(self, node: ast.AST, function: ast.AST) -> Iterator[Edit]:
        if _is_droppable(node, function):
            yield self._rewrite(node, "if False: {}")
        yield from self._change_operators(node)
        match node:
            case ast.If(test) | ast.IfExp(test) | ast.comprehension(ifs=[test]):
                yield from self._negate(test)
            case ast.UnaryOp(ast.Not()):
                start, _ = self._locate(node)
                yield start, start + len("not "), ""
            case ast.Constant(bool(value)):
                yield self._rewrite(node, str(not value))
            case ast.Constant(int(value) | float(value)) if value <= _LARGEST_NUMBER:
                yield self._rewrite(node, str(value + 1))
            case ast.Call(ast.Name(name)) if name in _OPPOSITES:
                yield self._rewrite(node.func, _OPPOSITES[name])
            case ast.Call(ast.Name("replace") | ast.Attribute(attr="replace"), keywords=fields):
                # A fold assigns to an immutable record in this way.
                yield from (self._rewrite(one, "**{{}}") for one in fields if one.lineno == one.end_lineno)

    def _negate(self, test: ast.expr) -> Iterator[Edit]:
        match test:
            case ast.UnaryOp(ast.Not()):
                return
            case ast.Compare(ops=[ast.Eq() | ast.NotEq() | ast.Is() | ast.IsNot() | ast.In() | ast.NotIn()]):
                return  # changing the operator negates it already
        yield self._rewrite(test, "not ({})")

    def _change_operators(self, node: ast.AST) -> Iterator[Edit]:
        match node:
            case ast.Compare(left, operators, others):
                operands = [left, *others]
            case ast.BoolOp(operator, operands):
                operators = [operator] * (len(operands) - 1)
            case ast.BinOp(left, operator, right) | ast.AugAssign(left, operator, right):
                operands = [left, right]
                operators = [operator]
                if any(map(_is_no_number, operands)):
                    return
            case _:
                return
        for operator, left in zip(operators, operands[:-1], strict=True):
            if type(operator) in _OPERATORS:
                old, new = _OPERATORS[type(operator)]
                start = re.compile(rb"([\s)]|#.*)*").match(self._source, self._locate(left)[1]).end()
                yield start, start + len(old), new

    def _rewrite(self, node: ast.AST, template: str) -> Edit:
        start, end = self._locate(node)
        return start, end, template.format(self._source[start:end].decode())

    def _locate(self, node: ast.AST) -> tuple[int, int]:
        starts = self._line_starts
        return starts[node.lineno - 1] + node.col_offset, starts[node.end_lineno - 1] + node.end_col_offset
