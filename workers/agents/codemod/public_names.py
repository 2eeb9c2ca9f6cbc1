"""The public names of a Python module, found without importing it.

A name that is bound conditionally, or more than once, is listed without details: `PublicName.certain` is
false. Branches that Python 3 never takes (`if sys.version_info < (3,):`) are ignored, so that deleting them
removes no public name.
"""

import ast
import builtins
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum

from codeconvoy.workers.source_code.python_names import Block, assigned_names, bindings


class Kind(StrEnum):
    """The kind of object that a name is bound to."""

    FUNCTION = "function"
    CLASSMETHOD = "classmethod"
    STATICMETHOD = "staticmethod"
    PROPERTY = "property"
    CLASS = "class"
    CONSTANT = "constant"
    """A name bound to a literal."""
    IMPORT = "import"
    """A name imported with `from ... import`."""
    OTHER = "other"
    """A decorated function, a name bound to a computed value, ..."""


COMPUTED = "?"
"""Stands for a default value that is not a literal."""
NOT_LITERAL = object()


@dataclass(frozen=True, slots=True)
class PublicName:
    """The facts about one name that follow from the source."""

    kind: Kind
    line: int
    certain: bool = True
    """The name is bound exactly once, on every path through the module."""
    signature: str | None = None
    """Parameters with literal defaults by `repr` and others as `?`; None where it can't be known."""
    value: object = None
    """The value of a constant, or the module from which a name is imported."""
    bases: tuple[str, ...] | None = None
    """The `__name__` of each base of a class, except `object`; None if it is unknown."""
    members: Mapping[str, PublicName] = field(default_factory=dict)
    """The methods and attributes of a class."""


@dataclass(frozen=True, slots=True)
class Surface:
    """The public names of a module, as its source defines them."""

    names: Mapping[str, PublicName]
    exported: tuple[str, ...] | None
    """The value of `__all__` if it is a single literal; else None."""

    def public(self, path: str) -> Mapping[str, PublicName]:
        """Return the names that others may use.

        Imported names are private, unless `__all__` lists them or a package's `__init__` imports them from
        that package.
        """
        exported = set(self.exported or ())
        return {
            name: definition
            for name, definition in self.names.items()
            if name in exported
            or (
                not name.startswith("_") and (definition.kind is not Kind.IMPORT or _offers(path, definition))
            )
        }


def _offers(path: str, definition: PublicName) -> bool:
    """Return whether a name is exported. An import counts only if `__init__` has it from its own package."""
    if definition.kind is not Kind.IMPORT:
        return True
    *folders, file = path.split("/")
    source = str(definition.value)
    return file == "__init__.py" and (source.startswith(".") or source.split(".")[0] in folders)


def surface(tree: ast.Module) -> Surface:
    names = _definitions(tree.body, _Scope(tree))
    exported = names.get("__all__")
    listed: tuple[str, ...] | None = None
    if exported and exported.certain and isinstance(exported.value, list | tuple):
        listed = tuple(name for name in exported.value if isinstance(name, str))
    return Surface(names, listed)


class _Scope:
    """The facts about a whole module that are needed to classify one of its names."""

    def __init__(self, tree: ast.Module) -> None:
        self.shared: set[str] = set()
        """Names that functions rebind, and attributes that are set from outside."""
        self.touched: set[str] = set()
        """Names whose value something may change in place."""
        self.aliases: dict[str, str] = {}
        """The original name of each imported name."""
        assigned = set(assigned_names(tree))
        self.classes = {node.name for node in ast.walk(tree) if isinstance(node, ast.ClassDef)} - assigned
        for node in ast.walk(tree):
            match node:
                case ast.Global(names=names):
                    self.shared.update(names)
                case ast.Attribute(attr=attr, ctx=ast.Store() | ast.Del()):
                    self.shared.add(attr)
                case (
                    ast.Attribute(value=ast.Name(id=name))
                    | ast.Subscript(value=ast.Name(id=name), ctx=ast.Store() | ast.Del())
                ):
                    self.touched.add(name)
                case ast.Call(args=args, keywords=keywords):
                    values = [*args, *(keyword.value for keyword in keywords)]
                    self.touched.update(value.id for value in values if isinstance(value, ast.Name))
                case ast.ImportFrom(names=imported):
                    self.aliases.update((alias.asname or alias.name, alias.name) for alias in imported)


def _definitions(body: Sequence[ast.stmt], scope: _Scope) -> dict[str, PublicName]:
    """Return the names that a module or class binds, in the order of their first binding."""
    definitions: dict[str, PublicName] = {}
    for name, statement, blocks in bindings(body):
        runs = [_runs(block) for block in blocks]
        if False in runs:
            continue
        if isinstance(statement, ast.Delete):
            definitions.pop(name, None)
        elif definition := _describe(name, statement, scope):
            once = all(runs) and name not in definitions and name not in scope.shared
            definitions[name] = replace(definition, certain=once)
    return definitions


def _runs(block: Block) -> bool | None:
    """Return whether a block runs when its statement does; None if that is unknown."""
    if isinstance(block.statement, ast.If):
        taken = _known(block.statement.test)
        if taken is None:
            return None
        return taken == (block.branch == "body")
    is_certain = isinstance(block.statement, ast.With | ast.AsyncWith) or block.branch == "finalbody"
    if is_certain:
        return True
    return None


def _known(test: ast.expr) -> bool | None:
    """Return whether a condition on `sys.version_info` holds on every Python from 3.9 on."""
    match test:
        case ast.UnaryOp(op=ast.Not(), operand=operand):
            known = _known(operand)
            if known is None:
                return None
            return not known
        case ast.Compare(left=left, ops=[operator], comparators=[right]):
            version = ast.unparse(left).removeprefix("sys.")
            try:
                than = ast.literal_eval(right)
            except ValueError:
                return None
            if version in ("version_info[0]", "version_info.major") and isinstance(than, int):
                return _compare((3, 9), operator, (than,), exact=True)
            if version == "version_info" and isinstance(than, tuple) and than[:1] != (3,):
                return _compare((3, 9), operator, than, exact=False)
            if version == "version_info" and isinstance(than, tuple) and than <= (3, 9):
                return _compare((3, 9, 0), operator, than, exact=False)
    return None


def _compare(
    ours: tuple[int, ...], operator: ast.cmpop, than: tuple[object, ...], *, exact: bool
) -> bool | None:
    """Compare our version with another; by the major number alone if `exact`."""
    if not all(isinstance(part, int) for part in than):
        return None
    mine = ours[:1] if exact else ours
    match operator:
        case ast.Lt() | ast.LtE():
            return mine < than or (isinstance(operator, ast.LtE) and mine == than)
        case ast.Gt() | ast.GtE():
            return mine > than or (isinstance(operator, ast.GtE) and mine == than)
        case ast.Eq() if exact:
            return mine == than
        case ast.NotEq() if exact:
            return mine != than
    return None


def _describe(name: str, statement: ast.stmt, scope: _Scope) -> PublicName | None:
    """Describe a name that a statement binds. Return None if the module can't offer it."""
    line = statement.lineno
    match statement:
        case ast.FunctionDef() | ast.AsyncFunctionDef():
            return _function(statement)
        case ast.ClassDef():
            return _class(statement, scope)
        case ast.ImportFrom(module=module, level=level) if module != "__future__" and name != "*":
            return PublicName(Kind.IMPORT, line, value="." * level + (module or ""))
        case ast.Assign(targets=targets, value=value):
            whole = any(isinstance(target, ast.Name) and target.id == name for target in targets)
            return _assigned(name, value, line, scope, whole=whole)
        case ast.AnnAssign(value=ast.expr()) | ast.AugAssign():
            return PublicName(Kind.OTHER, line)
    return None


def _assigned(name: str, value: ast.expr, line: int, scope: _Scope, *, whole: bool) -> PublicName:
    """Return a name that is bound to a value: a constant if that is a literal which nothing changes."""
    literal = _literal(value) if whole else NOT_LITERAL
    if literal is NOT_LITERAL or (isinstance(literal, list | dict) and name in scope.touched):
        return PublicName(Kind.OTHER, line)
    return PublicName(Kind.CONSTANT, line, value=literal)


def _literal(value: ast.expr) -> object:
    """Return the value of a literal that is written the same in every process, which a set is not."""
    if any(isinstance(node, ast.Set | ast.Call) for node in ast.walk(value)):
        return NOT_LITERAL
    try:
        return ast.literal_eval(value)
    except ValueError, TypeError, SyntaxError, RecursionError, MemoryError:
        return NOT_LITERAL


_WRAPPERS = {"classmethod": Kind.CLASSMETHOD, "staticmethod": Kind.STATICMETHOD, "property": Kind.PROPERTY}


def _function(node: ast.FunctionDef | ast.AsyncFunctionDef) -> PublicName:
    match node.decorator_list:
        case []:
            return PublicName(Kind.FUNCTION, node.lineno, signature=signature(node.args))
        case [ast.Name(id=name)] if name in _WRAPPERS:
            kind = _WRAPPERS[name]
            shown = None if kind is Kind.PROPERTY else signature(node.args)
            return PublicName(kind, node.lineno, signature=shown)
    return PublicName(Kind.OTHER, node.lineno)


def signature(arguments: ast.arguments) -> str | None:
    """Return a function's parameters as text, without annotations, such as `(a, b=1, *, c)`.

    Return None if a name begins with `__`. Python mangles such a name in a class, which its text does not
    show.
    """
    positional = [*arguments.posonlyargs, *arguments.args]
    defaults: list[ast.expr | None] = [None] * (len(positional) - len(arguments.defaults))
    shown = [
        argument.arg + _default(default)
        for argument, default in zip(positional, [*defaults, *arguments.defaults], strict=True)
    ]
    if arguments.posonlyargs:
        shown.insert(len(arguments.posonlyargs), "/")
    if arguments.vararg:
        shown.append(f"*{arguments.vararg.arg}")
    elif arguments.kwonlyargs:
        shown.append("*")
    shown += [
        argument.arg + _default(default)
        for argument, default in zip(arguments.kwonlyargs, arguments.kw_defaults, strict=True)
    ]
    if arguments.kwarg:
        shown.append(f"**{arguments.kwarg.arg}")
    mangled = any(parameter.lstrip("*").startswith("__") for parameter in shown)
    if mangled:
        return None
    return f"({', '.join(shown)})"


def _default(value: ast.expr | None) -> str:
    if value is None:
        return ""
    literal = _literal(value)
    if literal is NOT_LITERAL:
        return f"={COMPUTED}"
    return f"={literal!r}"


def _class(node: ast.ClassDef, scope: _Scope) -> PublicName:
    names = [_base(base, scope) for base in node.bases]
    known = not node.keywords and not node.decorator_list
    bases = tuple(name for name in names if name and name != "object")
    certain = known and None not in names
    members = _definitions(node.body, scope)
    known_bases = bases if certain else None
    return PublicName(Kind.CLASS, node.lineno, bases=known_bases, members=members)


def _base(base: ast.expr, scope: _Scope) -> str | None:
    """Return the `__name__` of a base class; None for aliases and computed bases."""
    match base:
        case ast.Attribute(attr=attr):
            return attr
        case ast.Name(id=name) if name in scope.classes:
            return name
        case ast.Name(id=name) if name in scope.aliases:
            return scope.aliases[name]
        case ast.Name(id=name) if isinstance(builtin := getattr(builtins, name, None), type):
            return builtin.__name__  # IOError is OSError
    return None
