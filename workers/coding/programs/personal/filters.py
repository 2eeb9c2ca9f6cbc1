"""Keeps credentials out of the files and settings that an agent gets."""

import ast
import os
import re
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

_LEFT_OUT = re.compile(
    r"\..*|node_modules|venv|__pycache__|id_(rsa|ecdsa|ed25519)|.*\.(env|pem|key|p12)"
    r"|(.*[_-])?(credentials?|secrets?|tokens?|auth|keys?)\.(json|ya?ml|toml|txt)|credentials",
    re.IGNORECASE,
)
"""Names that usually hold credentials or installed packages."""
_REFUSING = ("forbidden", "prompt")
_DOCUMENTS = (".md", ".mdc", ".mdx", ".markdown", ".txt", ".rst", ".adoc")


def shareable_files(
    path: Path, parents: tuple[Path, ...] = (), is_refused: Callable[[Path], bool] = lambda path: False
) -> Iterator[Path]:
    """Yield a file, or the files of a folder, unless their names suggest credentials or installed packages.

    Symlinks are followed, since dotfile managers make them.
    """
    real = Path(os.path.realpath(path))
    if _LEFT_OUT.fullmatch(path.name) or _LEFT_OUT.fullmatch(real.name) or not os.access(real, os.R_OK):
        return
    if is_refused(path):
        return
    if real.is_file():
        yield path
    elif real.is_dir() and not any(parent.is_relative_to(real) for parent in parents):
        for child in path.iterdir():
            yield from shareable_files(child, (*parents, real), is_refused)


def chosen_settings(settings: Mapping[str, Any], keys: tuple[str, ...]) -> dict[str, Any]:
    """Return only the entries of `settings` that `keys` names. `table.key` names one entry of a table."""
    chosen: dict[str, Any] = {}
    for name, _, inner in (key.partition(".") for key in keys):
        if inner and isinstance(settings.get(name), dict):
            chosen.setdefault(name, {}).update(chosen_settings(settings[name], (inner,)))
        elif not inner and name in settings:
            chosen[name] = settings[name]
    return chosen


def is_document(file: Path) -> bool:
    """Return whether a file is prose by its name. Any other imported file may be settings with a secret."""
    real = Path(os.path.realpath(file))
    is_prose = real.suffix.lower() in _DOCUMENTS and not _LEFT_OUT.fullmatch(real.name.lstrip("."))
    return is_prose and os.access(real, os.R_OK)


def forbidding_rules(source: bytes) -> tuple[bytes, bool]:
    """Return the rules of a Starlark file that forbid a command, and whether all others only allow one.

    Codex saves each approved command as a rule, with any token among its arguments. A rule that asks
    for approval forbids its command here, since nobody could answer.
    """
    try:
        rules = [(_decision_of(rule), rule) for rule in ast.parse(source).body]
    except SyntaxError, ValueError:
        return b"", False
    kept = "".join(f"{_as_forbidding(rule)}\n" for decision, rule in rules if decision in _REFUSING)
    return kept.encode(), all(decision in ("allow", *_REFUSING) for decision, _ in rules)


def _as_forbidding(rule: ast.stmt) -> str:
    for node in ast.walk(rule):
        if isinstance(node, ast.keyword) and node.arg == "decision":
            node.value = ast.Constant("forbidden")
    return ast.unparse(rule)


def _decision_of(rule: ast.stmt) -> object:
    """Return the decision of a rule that consists of literals; None for any other statement."""
    match rule:
        case ast.Expr(ast.Call(ast.Name("prefix_rule"), [], keywords)):
            try:
                return {word.arg: ast.literal_eval(word.value) for word in keywords}.get("decision", "allow")
            except ValueError:
                return None
    return None
