"""How the source names things: one name has one meaning, and first lines say what is there."""

import ast
from collections import defaultdict

import pytest

from tests.support.source_trees import parse_source


@pytest.mark.extended
def test_no_two_public_classes_have_one_name() -> None:
    found = defaultdict(list)
    for name, tree in parse_source().items():
        for node in tree.body:
            if isinstance(node, ast.ClassDef) and not node.name.startswith("_"):
                found[node.name].append(name)
    assert {name: places for name, places in found.items() if len(places) > 1} == {}


@pytest.mark.extended
def test_first_lines_say_what_a_thing_is() -> None:
    """And not what it isn't, or where else to look."""
    empty = [
        (name, getattr(node, "name", ""))
        for name, tree in parse_source().items()
        for node in ast.walk(tree)
        if isinstance(node, ast.Module | ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef)
        and (ast.get_docstring(node) or "").startswith(("Reads nothing", "Writes nothing", "See `"))
    ]
    assert empty == []


@pytest.mark.extended
def test_no_reason_or_remedy_is_taken_apart() -> None:
    """Pass a code or a field instead. This finds only the direct form, such as `error.reason.split(…)`."""
    parsers = {"startswith", "endswith", "removeprefix", "removesuffix", "replace"}
    parsers |= {"split", "rsplit", "partition", "rpartition"}
    calls = [
        (name, ast.unparse(node))
        for name, tree in parse_source().items()
        for node in ast.walk(tree)
        if isinstance(node, ast.Call)
        and isinstance(method := node.func, ast.Attribute)
        and method.attr in parsers
        and isinstance(method.value, ast.Attribute)
        and method.value.attr in ("reason", "remedy", "cause")
        and [ast.unparse(argument) for argument in node.args] not in ([], [repr("\n")])  # words and lines
    ]
    assert calls == []
