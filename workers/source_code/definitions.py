"""The names that a Python file defines, and those that an edit drops.

A definition is a function, a class, a method of a class, or a name that the module assigns. Names with a
leading underscore are private, and ignored. Other languages are not checked.
"""

import ast
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from codeconvoy.workers.source_code.python_names import Block, assigned_names, bindings
from codeconvoy.workers.source_code.python_tree import NOT_PYTHON, python_tree

SUFFIXES = (".py", ".pyi")
_NOUNS = (
    "code|functions?|methods?|class(?:es)?|definitions?|names?|constants?|variables?|helpers?|alias(?:es)?|"
    "apis?|shims?|tests?"
)
_IN_GENERAL = re.compile(
    r"(?<!not )(?<!n.t )(?<!never )(?<!without )\b(?:"
    rf"(?:remov|delet|drop|prun|eliminat)\w*\b[^.!?\n]{{0,60}}\b(?:{_NOUNS})\b|renam\w*\b)",
    re.IGNORECASE,
)
"""Words that ask for definitions to go without naming one: remove dead code, rename the methods."""

_BLANKED = (
    r"(?<!not )(?<!n.t )(?<!never )\b(?:empty|clear|blank|truncate|wipe|erase)(?: out)?\s+"
    r"(?:(?:the|this|that|all|its|of|whole|entire|contents?|files?)\s+)*{what}"
    r"|(?<!not )(?<!n.t )(?<!never )\b(?:make|leave|turn|be|become|keep|is|stays?)\b(?:[^.!?\n]|\.\b){{0,60}}"
    r"\b(?:empty|blank)(?:\s+(?:file|again|now|then)\b|\s*(?:[].,;:!?()[]|$))"
    r"|\b(?:an|as|with|by) empty\s+(?:(?:one|file)\b|{what})"
)
"""Words that ask for a file to have no content."""


@dataclass(slots=True)
class _Names:
    definitions: dict[str, bool] = field(default_factory=dict)
    """Whether each public definition is only an assignment, in file order. A method is `Class.method`."""
    bound: set[str] = field(default_factory=set)
    """All names that the module or one of its classes binds, imports too."""
    stored: set[str] = field(default_factory=set)
    """All names that are assigned anywhere."""
    star: bool = False
    """The file has `from x import *`, so it may bind any name."""


def dropped(before: Mapping[str, bytes | None], after: Mapping[str, bytes | None]) -> Mapping[str, list[str]]:
    """Return, by path, the public Python definitions that an edit removes.

    A definition that moves to another of the changed files does not count.

    Args:
        before: the content of each file before the edit.
        after: the new content of each changed file; None if it is deleted.
    """
    now = [names for path, content in after.items() if (names := _names(path, content or b""))]
    if any(names.star for names in now):
        return {}
    bound = set[str]().union(*(names.bound for names in now))
    stored = set[str]().union(*(names.stored for names in now))
    by_path: dict[str, list[str]] = {}
    for path, content in after.items():
        was = _names(path, before.get(path) or b"")
        become = _names(path, content or b"")
        if was is None or become is None:
            continue
        removed: list[str] = []
        for name, is_assigned in was.definitions.items():
            own, _, last = name.rpartition(".")
            kept = name in become.definitions or last in bound or (is_assigned and last in stored)
            if not kept and own not in removed:
                removed.append(name)
        if removed:
            by_path[path] = removed
    return by_path


def mentioned(name: str, path: str, texts: Sequence[str]) -> bool:
    """Return whether one of `texts` names a definition or its file, or asks to remove or rename code."""
    last = name.rpartition(".")[2]
    file = path.rpartition("/")[2]
    words = "|".join(re.escape(word) for word in (last, file))
    return any(re.search(rf"(?<!\w)(?:{words})(?!\w)", text) or _IN_GENERAL.search(text) for text in texts)


def asks_for_blank(path: str, text: str) -> bool:
    name = re.escape(path.rpartition("/")[2])
    what = rf"(?:[`'\"]?(?:[\w.-]+/)*{name}(?!\w)|files?\b|contents?\b|everything\b)"
    return re.search(_BLANKED.format(what=what), text, re.IGNORECASE | re.MULTILINE) is not None


def _names(path: str, content: bytes) -> _Names | None:
    if not path.endswith(SUFFIXES):
        return None
    try:
        tree = python_tree(content)
    except NOT_PYTHON:
        return None
    names = _Names()
    _collect(tree.body, "", names)
    names.stored = set(assigned_names(tree))
    return names


def _collect(body: Sequence[ast.stmt], inside: str, names: _Names) -> None:
    """Collect the names that a module or class binds, and those of its classes."""
    for name, statement, blocks in bindings(body):
        if not all(map(_holds_definitions, blocks)):
            continue
        match statement:
            case ast.FunctionDef() | ast.AsyncFunctionDef():
                _note(name, inside, names, is_assigned=False)
            case ast.ClassDef():
                _note(name, inside, names, is_assigned=False)
                _collect(statement.body, f"{inside}{name}.", names)
            case ast.Assign() | ast.AnnAssign():
                _note(name, inside, names, is_assigned=True)
            case ast.Import() | ast.ImportFrom():
                if name == "*":
                    names.star = True
                names.bound.add(name)


def _holds_definitions(block: Block) -> bool:
    """Return whether a block selects among definitions. Loops and a script's main block only compute."""
    if isinstance(block.statement, ast.If):
        return "__name__" not in ast.dump(block.statement.test)
    return isinstance(block.statement, ast.Try | ast.TryStar)


def _note(name: str, inside: str, names: _Names, *, is_assigned: bool) -> None:
    names.bound.add(name)
    is_public = not any(part.startswith("_") for part in (*inside.split("."), name))
    if is_public and not (is_assigned and inside):
        whole = f"{inside}{name}"
        names.definitions[whole] = is_assigned and names.definitions.get(whole, True)
