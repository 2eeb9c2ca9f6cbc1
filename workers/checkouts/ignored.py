"""Decides which new files of a checkout git would ignore, by its `.gitignore` files."""

import os
import re
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pygit2

MAX_RULES_BYTES = 1024**2
"""Bytes that are read of a `.gitignore` or `.gitattributes`."""
REPORT_FILE = ".convoy-junit.xml"
"""A name for the report of a check that is never proposed, if an agent runs the check itself."""
_GENERATED = f"""__pycache__/
.venv/
/venv/
node_modules/
*.egg-info/
.pytest_cache/
.mypy_cache/
.ruff_cache/
.tox/
.aider.chat.history.md
.aider.input.history
.aider.llm.history
.aider.tags.cache*
.DS_Store
{REPORT_FILE}
"""
"""Rules that hold in every checkout. Not every repository ignores what tools and agents leave behind."""
_OF_PEOPLE = re.compile(r"(?:^venv|(?<![^/])node_modules)(?=/)")
"""Folders of those rules in which a repository may also track files, such as fixtures."""
_SPECIAL = re.compile(r"([\\*?\[])")
_LITERAL_NEGATION = re.compile(rb"(?m)^(![^*?\[\n]*?)(?<!\\)([\w.\x80-\xff])")
"""Up to the first character that may as well be in brackets."""


def generated_rules(tracked: Iterable[str]) -> str:
    """Rules for what tools and agents leave behind: not every repository ignores it.

    Args:
        tracked: files of the repository. New files beside them are ignored only if its own rules say so.
    """
    kept = {path[: found.end()] for path in tracked for found in _OF_PEOPLE.finditer(path)}
    literal = (_SPECIAL.sub(r"\\\1", folder) for folder in sorted(kept))
    return _GENERATED + "".join(f"!/{folder}/\n" for folder in literal)


def _with_wildcards(rules: bytes) -> bytes:
    """The same rules, with a wildcard in each negation: after `dir/*` libgit2 drops those that have none."""
    return _LITERAL_NEGATION.sub(rb"\1[\2]", rules)


def _as_text(path: str) -> str:
    """pygit2 takes no path that is not UTF-8."""
    return path.encode(errors="replace").decode()


class IgnoreRules:
    """libgit2's rules, on a tree that holds nothing but the `.gitignore` files. Made by `ignore_rules()`."""

    def __init__(self, tree: Path) -> None:
        self._tree, self._repository = tree, pygit2.Repository(tree)
        self._folders = {"": False}
        """Whether each directory is ignored that was asked about."""

    def add(self, folder: str, rules: bytes) -> None:
        """Add the content of a directory's `.gitignore`."""
        folder = _as_text(folder)
        (self._tree / folder).mkdir(parents=True, exist_ok=True)
        (self._tree / folder / ".gitignore").write_bytes(_with_wildcards(rules))

    def is_ignored(self, path: str, *, is_folder: bool = False) -> bool:
        """Whether git would ignore a file or directory. In an ignored directory nothing can be exempt."""
        parent = path.rpartition("/")[0]
        if parent not in self._folders:
            self._folders[parent] = self.is_ignored(parent, is_folder=True)
        path = _as_text(path)
        if is_folder:  # libgit2 looks whether it is one
            (self._tree / path).mkdir(parents=True, exist_ok=True)
        return self._folders[parent] or self._repository.path_is_ignored(path)


@contextmanager
def ignore_rules(tracked: Iterable[str]) -> Iterator[IgnoreRules]:
    """Begin with `generated_rules`, and with none of this machine or the user."""
    with tempfile.TemporaryDirectory(prefix="convoy-ignored-") as name:
        repository = Path(name, ".git")
        for part in ("objects", "refs", "info"):
            (repository / part).mkdir(parents=True)
        (repository / "HEAD").write_text("ref: refs/heads/main\n")
        (repository / "config").write_text(f"[core]\n\texcludesFile = {os.devnull}\n")
        generated = os.fsencode(generated_rules(tracked))
        (repository / "info" / "exclude").write_bytes(_with_wildcards(generated))
        yield IgnoreRules(Path(name))
